import { MANAGER_PORT } from "#base/manager-port.ts";
import { someOf } from "#base/text/some-of.ts";
import type { Cluster, Node } from "#diagnosis/records/cluster.ts";
import { isWithoutNode } from "#diagnosis/records/slots.ts";
import { driftSentence } from "#proto/model/drift-sentence.ts";
import { pressureText } from "#proto/model/pressure.ts";
import { commandLine } from "../command-line.ts";
import { collected, declareKind, type Fault, groupsOf, type Kind, merged } from "../kind.ts";
import { restoresFor, restoresText } from "../stranded-volumes.ts";

const waitingText = (names: readonly string[]): string =>
  names.length === 0 ? "" : `. No other node can run its tasks of ${someOf(names)}`;

export const warningsText = (warnings: readonly string[]): string =>
  warnings.map((text) => text.replace(/\.$/, "")).join("; ");

const isDown = ({ isReady, problem }: Node): boolean => !isReady && problem !== "";

/** The id of the node whose loss explains the warnings of the managers, or "". */
const lostManager = ({ about, nodes }: Cluster): string => {
  const missing = nodes.filter(({ manager }) => manager?.isReachable === false);
  return about?.hasQuorum && missing.every(isDown) ? (missing[0]?.id ?? "") : "";
};

/** The services with tasks that replace those on this node, and that no other node can run: for example, their volume is there. */
const waitingFor = ({ id }: Node, { services }: Cluster): string[] =>
  services
    .filter(({ tasks }) => tasks.some((task) => isWithoutNode(task) && task.formerNode === id))
    .map(({ name }) => name);

export const NODE = { node: "node2", nodeRef: "node2", address: "192.0.2.2", ssh: "root@192.0.2.2" };

/** Where the user is, the address of a node behind NAT may lead to another machine. */
const sshOf = ({ ssh, ref, address, tunnel, translation }: Node): string => {
  const isBehindNat = address === tunnel?.address || translation?.isForwarded === false;
  return ssh ?? `root@${isBehindNat ? ref : address || ref}`;
};

export const onNode = <A>(node: Node, since: number, args: A): Fault<typeof NODE & A> => ({
  args: {
    node: node.name,
    nodeRef: node.ref,
    address: node.tunnel?.lanAddr ?? node.address,
    ssh: sshOf(node),
    ...args,
  },
  since,
  about: ["nodes", node.name],
  concerns: [node.id],
});

/** The key of the finding about this node's firewall, which that about silent nodes includes. */
export const managerPortOf = (nodeId: string): string => `manager port ${nodeId}`;

/** The leader's node, if its doctor has found that a firewall closes the managers' port. */
const closedPortOf = ({
  records,
  nodes,
}: Cluster): { id: string; args: { firewall: string; manager: string } } | undefined => {
  const [id = ""] = [...records.manager].find(([, { isLeader }]) => isLeader) ?? [];
  const drift = records.drift.get(id)?.differences.find(({ traffic }) => traffic === "manager");
  const [sentence, leader] = [drift && driftSentence(drift), drift && nodes.find((node) => node.id === id)];
  return sentence && leader
    ? { id, args: { firewall: `${leader.name} reports: ${sentence}`, manager: leader.ref } }
    : undefined;
};

const silenceText = (silence: string, firewall: string, isOne: boolean): string => {
  const [their, hosts] = isOne ? ["Its", "the host is"] : ["Their", "the hosts are"];
  if (silence === "") return "";
  if (silence === "unproven")
    return `. The leader may be cut off itself, so jobs and tasks with data are not replaced. If ${hosts} lost for good, use tsctl node rm. That gives up ${their.toLowerCase()} volumes, and their services start with empty ones`;
  return `. ${their} containers go on, but get no changes. ${firewall || `Check the agent, and that it reaches TCP port ${MANAGER_PORT} of the managers`}`;
};

export const nodeDown = declareKind({
  code: "node_down",
  severity: "wrong",
  example: {
    ...NODE,
    nodes: ["node2"],
    state: "down",
    silence: "",
    firewall: "",
    manager: "",
    reason: "no heartbeat",
    waiting: ["db"],
    restores: [] as string[],
    warnings: ["no other manager may fail"],
  },
  title({ node, nodes, state, silence }) {
    const answers = silence === "host answers";
    if (nodes.length > 1)
      return `${nodes.length} nodes ${answers ? "answer pings, but reach no manager" : "went down at once"}`;
    const title = `${node} is ${state === "down" || state === "disconnected" ? state : "not ready"}`;
    return answers ? `${title}, but its host answers pings` : title;
  },
  text: ({ nodes, silence, firewall, reason, waiting, restores, warnings }) =>
    [
      nodes.length > 1 ? `no heartbeat from ${someOf(nodes)}` : reason,
      silenceText(silence, firewall, nodes.length === 1),
      waitingText(waiting),
      restoresText(restores),
      warnings.length === 0 ? "" : `. ${nodes.length > 1 ? "One" : "It"} is a manager: ${warningsText(warnings)}`,
    ].join(""),
  remedy: ({ ssh, manager }) =>
    manager === ""
      ? commandLine`ssh ${ssh} systemctl status tswarm-agent`
      : commandLine`tsctl net doctor --node ${manager}`,
  find: (cluster) =>
    cluster.nodes.filter(isDown).map((node) => {
      const { id, name, state, silence = "", problem, since, tasks } = node;
      const warnings = id === lostManager(cluster) ? [...cluster.about!.warnings] : [];
      const args = { nodes: [name], state, silence, reason: problem, waiting: waitingFor(node, cluster), warnings };
      const closed = silence === "host answers" ? closedPortOf(cluster) : undefined;
      const restores = restoresFor(node, args.waiting, cluster);
      const fault = onNode(node, since, { ...args, restores, firewall: "", manager: "", ...closed?.args });
      const concerns = [id, ...tasks.flatMap((task) => [task.id, task.service])];
      return { ...fault, concerns, breaks: closed ? [id, managerPortOf(closed.id)] : [id] };
    }),
  join: (faults) =>
    groupsOf(faults, ({ node, silence }) => silence || `node ${node}`).map((group) => {
      const all = (field: "nodes" | "waiting" | "restores" | "warnings"): string[] => collected(group, field);
      const fault = merged(group, {
        nodes: all("nodes"),
        waiting: all("waiting"),
        restores: all("restores"),
        warnings: all("warnings"),
      });
      return group.length === 1 ? fault : { ...fault, about: ["nodes"] };
    }),
});

export const journal = ({ ssh }: typeof NODE): string => commandLine`ssh ${ssh} journalctl -u tswarm-agent -n 50`;

const nodeDegraded = declareKind({
  code: "node_degraded",
  severity: "wrong",
  example: { ...NODE, errors: "networking: too many open files" },
  title: ({ node }) => `${node} gets no new tasks`,
  text: ({ errors }) => errors,
  remedy: journal,
  find: ({ nodes }) =>
    nodes.flatMap((node) => (node.isReady && node.problem ? onNode(node, 0, { errors: node.problem }) : [])),
});

/** A new leader gives the agents time to find it. Until then, their nodes count as ready. */
export const nodesConnecting = declareKind({
  code: "nodes_connecting",
  severity: "change",
  example: { nodes: ["node2"] },
  title: ({ nodes }) => `The new leader waits for ${someOf(nodes)}`,
  text: () => "Until an agent connects or counts as down, its node and its tasks are shown as they last were",
  remedy: () => "tsctl node ls",
  find({ about, nodes }) {
    const ids = new Set(about?.awaitedNodes);
    const awaited = nodes.filter(({ id, isReady }) => isReady && ids.has(id));
    if (awaited.length === 0) return [];
    const args = { nodes: awaited.map(({ name }) => name) };
    return [{ args, since: 0, about: ["nodes"], concerns: awaited.map(({ id }) => id) }];
  },
});

const diskFilling = declareKind({
  code: "disk_filling",
  severity: "wrong",
  example: { ...NODE, usage: "93% of the space for /var/lib/tswarm is in use" },
  title: ({ node }) => `The disk of ${node} is filling up`,
  text: ({ usage }) => usage,
  remedy: ({ nodeRef }) => commandLine`tsctl system df --node ${nodeRef}`,
  find: ({ nodes }) =>
    nodes.flatMap((node) => {
      const warning = node.diskWarning;
      // The agent may have been restarted meanwhile.
      return warning ? { ...onNode(node, warning.since, { usage: warning.text }), mayBeOlder: true } : [];
    }),
});

const nodeOverloaded = declareKind({
  code: "node_overloaded",
  severity: "wrong",
  example: { ...NODE, resource: "cpu", consumer: "web.1", isContainer: true as boolean },
  title: ({ node, resource }) => `${node} is overloaded (${resource})`,
  text: pressureText,
  remedy({ resource, consumer, isContainer, ssh }) {
    if (resource === "connections") return commandLine`ssh ${ssh} sysctl net.netfilter.nf_conntrack_max`;
    if (!isContainer) return commandLine`ssh -t ${ssh} top`;
    return resource === "logs" ? commandLine`tsctl logs --tail 20 ${consumer}` : commandLine`tsctl stats ${consumer}`;
  },
  find: ({ nodes }) =>
    nodes.flatMap((node) =>
      (node.pressures ?? []).map(({ resource, consumer, taskId, since }) => ({
        ...onNode(node, since, { resource, consumer, isContainer: taskId !== "" }),
        mayBeOlder: true,
      })),
    ),
});

const drainStuck = declareKind({
  code: "drain_stuck",
  severity: "wrong",
  example: { node: "node3", task: "web.1", error: "node2 can't get the image web:42" },
  title: ({ node, task }) => `${task} can't leave ${node}`,
  text: ({ error }) => `${error.replace(/\.$/, "")}. A deadline stops it although no other task has taken over`,
  remedy: ({ node }) => commandLine`tsctl node update --availability drain --deadline 0s ${node}`,
  find: ({ nodes }) =>
    nodes.flatMap(({ id: nodeId, name, ref, tasks }) =>
      tasks.flatMap(({ id, service, task }) => {
        const args = { node: ref, task: task.name, error: task.drainError ?? "" };
        return task.drainError ? { args, since: 0, about: ["nodes", name], concerns: [nodeId, service, id] } : [];
      }),
    ),
});

/** The problems of the managers have one cause most of the time, and one command that helps. */
const managersImpaired = declareKind({
  code: "managers_impaired",
  severity: "wrong",
  example: { hasQuorum: false as boolean, warnings: ["1 of 3 managers can be reached"] },
  explainedBy: [nodeDown],
  title: ({ hasQuorum }) => (hasQuorum ? "The managers need attention" : "The managers have no quorum"),
  text: ({ warnings }) => warningsText(warnings),
  remedy: () => "tsctl cluster status",
  find(cluster) {
    if (!cluster.about?.warnings.length) return [];
    const { hasQuorum, warnings, missingSince: since } = cluster.about;
    return [{ args: { hasQuorum, warnings: [...warnings] }, since, about: ["nodes"], needs: [lostManager(cluster)] }];
  },
});

const busFailing = declareKind({
  code: "event_bus_failing",
  severity: "wrong",
  example: { error: "connection refused" },
  title: () => "Events don't reach the event bus",
  text: ({ error }) => error,
  remedy: () => "tsctl cluster status",
  find({ about }) {
    if (!about?.busError) return [];
    // The error can have begun under another leader.
    return [{ args: { error: about.busError }, since: about.busFailingSince, mayBeOlder: true, about: ["events"] }];
  },
});

export const MANAGER_KINDS: readonly Kind[] = [managersImpaired, busFailing];
export const NODE_KINDS: readonly Kind[] = [
  nodeDown,
  nodeDegraded,
  diskFilling,
  nodeOverloaded,
  drainStuck,
  nodesConnecting,
];
