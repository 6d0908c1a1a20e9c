// A leader of format 1 has sent no endpoint for the node itself. The node's address was in a list in the ingress network, in a
// field that `Network` no longer has. Without that endpoint, published ports would stay closed until a leader sends a view.
import { BinaryReader } from "@bufbuild/protobuf/wire";
import { readReplacedFile, replaceFile } from "#base/node/replaced-file.ts";
import { messageIn, withChecksum } from "#node-agent/cluster/session/view.ts";
import { viewPath } from "#node-agent/cluster/session/view-store.ts";
import { type Assignment, Assignments, Endpoint } from "#proto/gen/dispatcher.ts";
import { IngressAddress } from "#proto/gen/types.ts";
import { completeItem } from "#proto/node-view/network-items.ts";
import type { Step } from "./step.ts";

/** Field 7, length-delimited. */
const LIST_TAG = (7 << 3) | 2;

/** They have no VTEP, so only the node that an endpoint belongs to uses it. */
const listedEndpoints = ({ item }: Assignment): Assignment[] => {
  if (item?.$case !== "network") return [];
  const { id, _unknownFields } = item.value;
  return (_unknownFields?.[LIST_TAG] ?? []).map((entry) => {
    // An entry has the same fields, except that the first one is the id of the node.
    const { networkId: nodeId, ipv4, ipv6 } = IngressAddress.decode(new BinaryReader(entry).bytes());
    const value = Endpoint.fromPartial({ nodeId, ipv4, ipv6 });
    return completeItem(id, { key: "", item: { $case: "endpoint", value } });
  });
};

export const ownEndpoint: Step = {
  name: "100-own-endpoint",
  canWait: true,
  items: ({ dataDir }) => [viewPath(dataDir)],
  migrate(path) {
    const file = readReplacedFile(path);
    const bytes = file && messageIn(file);
    if (bytes === undefined) return;
    const message = Assignments.decode(bytes);
    const keys = new Set(message.put.map(({ key }) => key));
    const missing = message.put.flatMap(listedEndpoints).filter(({ key }) => !keys.has(key));
    if (missing.length === 0) return;
    const migrated = { ...message, put: [...message.put, ...missing] };
    replaceFile(path, withChecksum(Assignments.encode(migrated).finish()));
  },
};
