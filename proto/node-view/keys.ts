// The keys of the items in a node view. Their types are branded, so a key that is spelled by hand or that belongs to another
// kind of item does not compile. Keys are sent to nodes and stored there, so their text must not change.
import type { Assignment } from "#proto/gen/dispatcher.ts";

export type ItemKind = NonNullable<Assignment["item"]>["$case"];

declare const IN_VIEW: unique symbol;
declare const IN_NETWORK: unique symbol;

/** The key of an item in a node view, such as "task/<id>" or "endpoint/<network id>/<id>". */
export type ViewKey<Kind extends ItemKind = ItemKind> = string & { readonly [IN_VIEW]: Kind };
/** The key of an item within its network, such as "endpoint/<id>". Only `NetworkItems` have this form. */
export type ShortKey<Kind extends ItemKind = ItemKind> = string & { readonly [IN_NETWORK]: Kind };

const idKey =
  <Kind extends ItemKind>(kind: Kind) =>
  (id: string) =>
    `${kind}/${id}` as ViewKey<Kind>;

export const taskKey = idKey("task");
export const faultKey = idKey("fault");
export const fileKey = idKey("file");
/** @param id of the task */
export const drainedKey = idKey("drained");
export const ENCRYPTION_KEY = "encryption" as ViewKey<"encryption">;
export const FLOATING_KEY = "floating" as ViewKey<"floating">;
export const TRUSTED_KEY = "trusted" as ViewKey<"trusted">;
export const TUNNELS_KEY = "tunnels" as ViewKey<"tunnels">;

const shortKey =
  <Kind extends ItemKind>(kind: Kind) =>
  (id: string) =>
    `${kind}/${id}` as ShortKey<Kind>;

export const NETWORK_KEY = "network" as ShortKey<"network">;
/** @param id of the task, or of the node for its own address on the ingress network */
export const endpointKey = shortKey("endpoint");
/** @param id of the service, or of a task that has a name of its own */
export const serviceKey = shortKey("service");
/** @param id of the service */
export const publishKey = shortKey("publish");
/** @param id of the node */
export const peerKey = shortKey("peer");
export const GUARDED_KEY = "guarded" as ShortKey<"guarded">;
/** @param id of the task */
export const ownerKey = shortKey("owner");
export const workloadKey = shortKey("workload");
/** @param id of the task */
export const portsKey = shortKey("ports");
/** @param id of the node */
export const tunnelKey = shortKey("tunnel");
/** @param id of the node */
export const senderKey = shortKey("sender");
export const nodeKey = shortKey("node");
/** @param id of the service */
export const routesKey = shortKey("routes");
/** @param id see `certificateIdOf` */
export const certificateKey = shortKey("certificate");

/** "endpoint/<id>" → "endpoint/<network id>/<id>". Ids are unique, so no other item has the network's id there. */
export const fullKey = <Kind extends ItemKind>(networkId: string, key: ShortKey<Kind>): ViewKey<Kind> => {
  const [kind, id] = key.split("/");
  return (id === undefined ? `${kind}/${networkId}` : `${kind}/${networkId}/${id}`) as ViewKey<Kind>;
};

/** The id of the network, if the item belongs to one. */
export const networkOfKey = (key: ViewKey): string | undefined => key.split("/")[1];

/** An item with a typed key. */
export type ViewItem = Assignment & { readonly key: ViewKey };

/** Agents group the endpoints of their view by this key. */
export const backendsKey = (networkId: string, serviceId: string): string => `${networkId}/${serviceId}`;
