// Findings about what the doctors of the nodes report.
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import type { Difference } from "#diagnosis/records/records.ts";
import { count } from "#diagnosis/records/text.ts";
import { driftSentence } from "#proto/model/drift-sentence.ts";
import { commandLine } from "../command-line.ts";
import { isFirewall } from "../ends.ts";
import { declareKind, type Fault, groupsOf, type Kind, merged } from "../kind.ts";
import { managerPortOf, NODE, nodeDown, onNode } from "./nodes.ts";

export const networkIds = ({ records }: Cluster, { network }: Difference): string[] =>
  [...records.network].flatMap(([id, { name }]) => (name === network ? id : []));

const DRIFT = {
  ...NODE,
  kind: "link",
  object: "br0",
  problem: "missing",
  expected: "",
  found: "",
  action: "will be repaired",
  others: 0,
};

const driftFault = (cluster: Cluster, node: Node, drift: Difference): Fault<typeof DRIFT> => {
  const { kind, object, problem, expected, found, action, since } = drift;
  const fault = onNode(node, since, { kind, object, problem, expected, found, action, others: 0 });
  return {
    ...fault,
    concerns: [node.id, ...networkIds(cluster, drift)],
    breaks: drift.traffic === "overlay" || drift.traffic === "tunnel" ? [node.id] : [],
    needs: drift.traffic === "manager" ? [managerPortOf(node.id)] : [],
  };
};

/** Whether a trace has found the rule of this node's firewall, so that the finding of the failing path names it. */
const isTraced = ({ records }: Cluster, node: Node, { traffic }: Difference): boolean =>
  (traffic === "overlay" || traffic === "outgoing" || traffic === "node") &&
  [...records.explanation.values()].some(
    ({ cause }) => isFirewall(cause) && cause?.place.node === node.id && !cause.place.task,
  );

export const nodeDrifted = declareKind({
  code: "node_drifted",
  severity: "wrong",
  example: DRIFT,
  explainedBy: [nodeDown],
  title: ({ node }) => `The networking of ${node} is not as it should be`,
  text(args) {
    const { kind, object, problem, action, others } = args;
    const sentence = driftSentence(args);
    if (sentence !== undefined) return others === 0 ? sentence : `${sentence} (and ${others} more)`;
    return `${kind} ${object}${others === 0 ? "" : ` and ${count(others, "other object")}`}: ${problem}, ${action}`;
  },
  remedy: ({ nodeRef }) => commandLine`tsctl net doctor --node ${nodeRef} --watch`,
  find: (cluster) =>
    cluster.nodes.flatMap((node) =>
      (node.drift?.differences ?? [])
        .filter((drift) => node.isReady && drift.path === undefined && !isTraced(cluster, node, drift))
        .map((drift) => driftFault(cluster, node, drift)),
    ),
  // A port in use, a firewall and the objects in the kernel have different causes.
  join: (faults) =>
    groupsOf(faults, (args) => `${args.node} ${driftSentence(args) === undefined ? "" : args.kind}`).map((same) =>
      merged(same, { others: same.length - 1 }),
    ),
});

/** A change and its undoing are two repairs. */
const MIN_REPAIRS = 3;
const RECENT_MS = 60_000;

const driftRecurring = declareKind({
  ...nodeDrifted,
  code: "drift_recurring",
  severity: "advice",
  explainedBy: [],
  example: { ...DRIFT, action: "repaired; changed again 3 times by others" },
  title: ({ node }) => `Another program keeps changing the networking of ${node}`,
  find: (cluster) =>
    cluster.nodes.flatMap((node) =>
      (node.drift?.repaired ?? [])
        .filter(({ repairs = 0, at = 0 }) => repairs >= MIN_REPAIRS && cluster.now - at < RECENT_MS)
        .map((drift) => driftFault(cluster, node, drift)),
    ),
});

export const DRIFT_KINDS: readonly Kind[] = [nodeDrifted, driftRecurring];
