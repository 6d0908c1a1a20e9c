// The view of format 1 has no checksum. Its leader has sent the backends inside of the services, endpoints without their service,
// published ports without their network, and no endpoint for the node itself. Later agents have saved such items too, while they had
// that leader.
import { readReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import { messageIn, withChecksum } from "#node-agent/cluster/session/view.ts";
import { viewPath } from "#node-agent/cluster/session/view-store.ts";
import { type Assignment, Assignments, type Backend, Endpoint } from "#proto/gen/dispatcher.ts";
import { addressesListedIn } from "#proto/model/earlier-shapes.ts";
import { endpointKey, fullKey, publishKey } from "#proto/node-view/keys.ts";
import { completeItem } from "#proto/node-view/network-items.ts";
import type { Step } from "./step.ts";

/** The kind COMPLETE, and the tag of the sequence number. */
const FORMAT_1_START = Buffer.from([0x08, 0x01, 0x18]);

const withoutChecksum = (file: Buffer): Buffer | undefined =>
  file.subarray(0, FORMAT_1_START.length).equals(FORMAT_1_START) ? file : undefined;

const isOld = ({ item }: Assignment): boolean =>
  (item?.$case === "service" && item.value.backends.length > 0) ||
  (item?.$case === "publish" && item.value.networkId === "");

const ingressIdIn = (put: readonly Assignment[]): string | undefined => {
  const networks = put.flatMap(({ item }) => (item?.$case === "network" ? [item.value] : []));
  return networks.find(({ spec }) => spec?.ingress)?.id;
};

const withBackendsAsEndpoints = (put: readonly Assignment[]): Assignment[] => {
  const items = new Map(put.map(({ key, item }) => [key, item]));
  const ingressId = ingressIdIn(put);
  const addBackend = (networkId: string, serviceId: string, { taskId, slot, taskName, ipv4, ipv6 }: Backend): void => {
    const key = fullKey(networkId, endpointKey(taskId));
    const known = items.get(key);
    // Only networks that span nodes had endpoints.
    const endpoint =
      known?.$case === "endpoint" ? known.value : Endpoint.fromPartial({ networkId, taskId, ipv4, ipv6 });
    items.set(key, { $case: "endpoint", value: { ...endpoint, serviceId, slot, taskName } });
  };
  for (const { key, item } of put.filter(isOld)) {
    if (item?.$case === "service") {
      const { networkId, serviceId, backends } = item.value;
      for (const backend of backends) addBackend(networkId, serviceId, backend);
      items.set(key, { $case: "service", value: { ...item.value, backends: [] } });
    } else if (item?.$case === "publish" && ingressId !== undefined) {
      const { serviceId, backends } = item.value;
      for (const backend of backends) addBackend(ingressId, serviceId, backend);
      items.delete(key);
      const value = { ...item.value, networkId: ingressId, backends: [] };
      items.set(fullKey(ingressId, publishKey(serviceId)), { $case: "publish", value });
    }
  }
  return [...items].map(([key, item]) => ({ key, item }));
};

/**
 * Without its own endpoint, a node keeps its published ports closed until a leader sends a view. These have no VTEP, so only the
 * node that one belongs to uses it.
 */
const listedEndpoints = ({ item }: Assignment): Assignment[] => {
  if (item?.$case !== "network") return [];
  return addressesListedIn(item.value).map((address) =>
    completeItem(item.value.id, { key: "", item: { $case: "endpoint", value: Endpoint.fromPartial(address) } }),
  );
};

export const savedView: Step = {
  name: "004-saved-view",
  canWait: false,
  items: ({ dataDir }) => [viewPath(dataDir)],
  migrate(path) {
    const file = readReplacedFile(path);
    const bytes = file && (messageIn(file) ?? withoutChecksum(file));
    if (bytes === undefined) return;
    const message = Assignments.decode(bytes);
    const hasChecksum = bytes !== file;
    const keys = new Set(message.put.map(({ key }) => key));
    const missing = message.put.flatMap(listedEndpoints).filter(({ key }) => !keys.has(key));
    if (hasChecksum && missing.length === 0 && !message.put.some(isOld)) return;
    const migrated = { ...message, put: [...withBackendsAsEndpoints(message.put), ...missing] };
    replaceFile(path, withChecksum(Assignments.encode(migrated).finish()));
  },
};
