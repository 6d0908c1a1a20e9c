import { commandLine } from "../command-line.ts";
import { declareKind } from "../kind.ts";
import { NODE, onNode } from "./nodes.ts";

export const nodeDuplicated = declareKind({
  code: "node_duplicated",
  severity: "wrong",
  example: { ...NODE, second: "192.0.2.77", isReady: true as boolean },
  title: ({ node }) => `Two hosts have the identity of ${node}`,
  text({ nodeRef, address, second, isReady }) {
    const where = second === address ? "Another host behind the same address" : `The host at ${second}`;
    const fact = `The node is at ${address}. ${where} has the same key, as after a copy of the disk, and is refused`;
    const accept = commandLine`tsctl node update --accept-host ${second} ${nodeRef}`;
    return isReady ? fact : `${fact}. If the node's own host is gone for good, run \`${accept}\``;
  },
  // Behind one NAT gateway, the address could lead to the original.
  remedy: ({ nodeRef, address, second }) =>
    second === address
      ? commandLine`tsctl node inspect ${nodeRef}`
      : commandLine`ssh root@${second} systemctl stop tswarm-agent`,
  find: ({ nodes }) =>
    nodes.flatMap((node) =>
      (node.secondHosts ?? []).map(({ address, since }) =>
        onNode(node, since, { second: address, isReady: node.isReady }),
      ),
    ),
});
