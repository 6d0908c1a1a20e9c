// The compact form in which the items of a network are sent to nodes (`NetworkItems` in proto/v1/dispatcher.proto), and
// what nodes make of it.
import { inflateRawSync } from "node:zlib";
import { addressMac, meshMac } from "#net/model/mac.ts";
import { type Assignment, type Assignments, type Endpoint, NetworkItems } from "#proto/gen/dispatcher.ts";
import {
  certificateKey,
  endpointKey,
  fullKey,
  GUARDED_KEY,
  NETWORK_KEY,
  networkOfKey,
  nodeKey,
  ownerKey,
  peerKey,
  portsKey,
  publishKey,
  routesKey,
  type ShortKey,
  senderKey,
  serviceKey,
  tunnelKey,
  type ViewItem,
  type ViewKey,
  workloadKey,
} from "#proto/node-view/keys.ts";

/** The key of an item within its network. */
export const keyOf = ({ item }: Assignment): ShortKey => {
  switch (item?.$case) {
    case "endpoint":
      return endpointKey(item.value.taskId || item.value.nodeId);
    case "service":
      return serviceKey(item.value.serviceId);
    case "publish":
      return publishKey(item.value.serviceId);
    case "peer":
      return peerKey(item.value.nodeId);
    case "guarded":
      return GUARDED_KEY;
    case "owner":
      return ownerKey(item.value.taskId);
    case "workload":
      return workloadKey(item.value.id);
    case "ports":
      return portsKey(item.value.taskId);
    case "node":
      return nodeKey(item.value.nodeId);
    case "tunnel":
      return tunnelKey(item.value.nodeId);
    case "sender":
      return senderKey(item.value.nodeId);
    case "routes":
      return routesKey(item.value.serviceId);
    case "certificate":
      return certificateKey(item.value.id);
    default:
      return NETWORK_KEY;
  }
};

/** The MAC that is left out of messages. "" if there is none. */
export const usualMac = (networkId: string, { taskId, nodeId, vtep, ipv4 }: Endpoint): string => {
  if (taskId === "") return meshMac(networkId, nodeId);
  return vtep === "" || ipv4 === "" ? "" : addressMac(ipv4);
};

/** The complete form of an item: with its key, the id of its network, and its MAC. */
export const completeItem = (networkId: string, assignment: Assignment): ViewItem => {
  const { item } = assignment;
  if (item === undefined) return { key: "" as ViewKey, item };
  const key = fullKey(networkId, keyOf(assignment));
  if (item.$case === "endpoint") {
    const mac = item.value.mac || usualMac(networkId, item.value);
    return { key, item: { $case: "endpoint", value: { ...item.value, networkId, mac } } };
  }
  if (item.$case === "service") return { key, item: { $case: "service", value: { ...item.value, networkId } } };
  if (item.$case === "publish") return { key, item: { $case: "publish", value: { ...item.value, networkId } } };
  if (item.$case === "peer") return { key, item: { $case: "peer", value: { ...item.value, networkId } } };
  if (item.$case === "owner") return { key, item: { $case: "owner", value: { ...item.value, networkId } } };
  return { key, item };
};

/** Larger than any network. Protects the memory of nodes against data that expands without end. */
const MAX_UNPACKED_BYTES = 256 << 20;

const unpacked = (items: NetworkItems): NetworkItems => {
  if (items.packed.length === 0) return items;
  const { put, remove } = NetworkItems.decode(inflateRawSync(items.packed, { maxOutputLength: MAX_UNPACKED_BYTES }));
  return { ...items, put, remove };
};

/**
 * Returns what a message changes in a view, with complete items. No key is in both lists.
 * @param items the items of the view before the message, by key
 */
export const changesOf = (
  items: ReadonlyMap<ViewKey, Assignment>,
  message: Pick<Assignments, "put" | "remove" | "networks">,
): { readonly put: Iterable<ViewItem>; readonly remove: Iterable<ViewKey> } => {
  // The leader has made the keys of a message with the functions of keys.ts.
  const put = new Map((message.put as ViewItem[]).map((item) => [item.key, item]));
  const removed = new Set((message.remove as ViewKey[]).filter((key) => !put.has(key)));
  let keys: Map<string | undefined, ViewKey[]> | undefined;
  const remove = (key: ViewKey): void => {
    put.delete(key);
    removed.add(key);
  };
  const apply = ({ networkId, complete, put: next, remove: gone }: NetworkItems): void => {
    if (complete) {
      keys ??= Map.groupBy(items.keys(), networkOfKey);
      keys.get(networkId)?.forEach(remove);
    }
    for (const key of gone as ShortKey[]) remove(fullKey(networkId, key));
    for (const item of next) {
      const whole = completeItem(networkId, item);
      removed.delete(whole.key);
      put.set(whole.key, whole);
    }
  };
  for (const network of message.networks) apply(unpacked(network));
  return { put: put.values(), remove: removed };
};
