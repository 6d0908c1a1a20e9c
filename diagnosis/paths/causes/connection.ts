// Judges the connections of a path by their traces.

import { causesIn, reworded } from "#diagnosis/paths/causes/cause.ts";
import { changedSysctl } from "#diagnosis/paths/causes/cluster/changed-sysctl.ts";
import { faultOn } from "#diagnosis/paths/causes/cluster/injected-fault.ts";
import { isBetweenNodes, settingBehind } from "#diagnosis/paths/causes/cluster/settings.ts";
import { subnetOverlap } from "#diagnosis/paths/causes/packets/lan.ts";
import { injectedFault } from "#diagnosis/paths/causes/packets/own-rules.ts";
import {
  attemptAt,
  type Evidence,
  type Failure,
  isAnswered,
  seenAt,
  type TraceResult,
} from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { milliseconds, named, outcomeText } from "#diagnosis/paths/model/words.ts";
import type { Task } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

const MOST_NAMED = 3;
export const NO_CAUSE = "No cause was observed";

/** The problem that a trace shows. An injected fault is described by what the managers know of it. */
export const tracedProblem = (evidence: Evidence, trace: TraceResult | undefined): Problem | undefined => {
  const found = trace?.problem;
  const mayBeFault = injectedFault.is(found) || (found?.code === undefined && !trace?.isComplete);
  const fault = mayBeFault ? faultOn(evidence) : undefined;
  return fault ? { ...found, ...fault } : found;
};

/** Says which backends fail, unless all do. */
export const withBackends = (
  { backends }: Pick<Path, "backends">,
  failing: readonly Task[],
  found: Problem,
): Problem => {
  if (failing.length === 0 || failing.length >= backends.length) return found;
  const names = named(failing.slice(0, MOST_NAMED + 1).map(({ name }, i) => (i < MOST_NAMED ? name : "…")));
  const share = `${failing.length} of ${backends.length} backends ${failing.length === 1 ? "fails" : "fail"}`;
  return { ...found, reason: `${share} (${names}): ${found.reason}` };
};

const firewalls = ({ drift = [] }: Evidence) => drift.filter((each) => each.drift.traffic !== undefined);

const openingText = ({ node, drift }: ReturnType<typeof firewalls>[number]): string =>
  `To open ${drift.object} on ${nodeName(node)}, ${drift.action}`;

const hostFirewall = causesIn("Firewalls and address translation")({
  code: "host_firewall",
  meaning: "No trace was possible, but a firewall of the node drops the test packets of the [doctor](net-doctor.md).",
  find(evidence: Evidence, { trace }: Failure, symptom: Problem) {
    const [tested] = firewalls(evidence);
    if (tested === undefined || symptom.code !== undefined || trace?.isComplete) return undefined;
    const node = nodeName(tested.node);
    const reason = `${symptom.reason}. A firewall on ${node} drops the doctor's test packets (${tested.drift.found})`;
    return { place: { node }, subject: tested.drift.object, reason, remedy: openingText(tested) };
  },
});

/** No cause was seen on the way to a target outside. The node's own attempt tells whether containers are the difference. */
const beyondCluster = (
  { path: { client, to, text }, connect, fromNode }: Evidence,
  seen: Problem | undefined,
): Problem => {
  const [{ node }, { outcome, addresses }, ofNode] = [client.place, connect!, fromNode?.addresses[0]];
  const [fails, far, remedy] = [outcomeText(connect!), seen ? `: ${seen.reason}` : "", seen?.remedy ?? NO_CAUSE];
  if (addresses[0] && ofNode && !addresses.includes(ofNode)) {
    const reason = `${to.host} is ${addresses[0]} for ${client.name}, but ${ofNode} for ${node}. At ${addresses[0]} it ${fails}${far}`;
    return { reason, remedy: `If ${addresses[0]} is wrong, correct the name's record. Otherwise: ${remedy}` };
  }
  if (fromNode?.outcome === "answered")
    return { reason: `${node} reaches ${text}, but for ${client.name} it ${fails}${far}`, remedy };
  return {
    reason: `${text} ${fails}${fromNode?.outcome === outcome ? `, also for ${node} itself` : ""}${far}`,
    remedy,
  };
};

const problemOf = (evidence: Evidence, failure: Failure): Problem => {
  const seen = settingBehind(evidence, failure) ?? tracedProblem(evidence, failure.trace);
  if (seen?.code === undefined && evidence.path.end.kind === "outside") return beyondCluster(evidence, seen);
  if (seen !== undefined) return seen;
  const result = attemptAt(evidence, failure.to).connect!;
  const fails = isAnswered(result) ? "does not answer" : outcomeText(result);
  return { reason: `${failure.to.task?.name ?? evidence.path.text} ${fails}`, remedy: NO_CAUSE };
};

/** The check under whose name a failure is reported. */
const checkFor = ({ end, client, loopback }: Path, { trace }: Failure, problem: Problem): string => {
  if (trace?.rule !== undefined || hostFirewall.is(problem)) return "firewall";
  if (isBetweenNodes(problem)) return "nodes";
  const isInContainer = problem.code !== undefined && !subnetOverlap.is(problem) && problem.place?.task === client.name;
  return end.kind === "outside" && !loopback && !isInContainer ? "outside" : "connection";
};

/** The path's failure, if it belongs to the check with this name. */
export const failureAt = (check: string, evidence: Evidence): Problem | undefined => {
  const { path, failure } = evidence;
  if (failure === undefined) return undefined;
  const seen = problemOf(evidence, failure);
  // The doctor knows the command for each firewall.
  const isOnHost = failure.trace?.rule !== undefined && seen.place?.task === undefined;
  const tested = firewalls(evidence).find(({ node }) => isOnHost && nodeName(node) === seen.place?.node);
  const found = hostFirewall(evidence, failure, seen) ?? (tested ? { ...seen, remedy: openingText(tested) } : seen);
  return checkFor(path, failure, found) === check ? withBackends(path, failure.backends ?? [], found) : undefined;
};

export const nodes = (evidence: Evidence): Problem | string | false => {
  const { backends, client } = evidence.path;
  const remote = backends.flatMap((task) => (task.nodeId === client.node?.id ? [] : seenAt(evidence, { task })));
  return (
    failureAt("nodes", evidence) ??
    (remote.length > 0 && remote.every(({ connect }) => connect?.outcome === "answered") && "reach each other")
  );
};

export const connection = (evidence: Evidence): Problem | string | undefined => {
  const { path, connect, failure, interruption, loss, blackHole, passed } = evidence;
  const failed = failureAt("connection", evidence);
  const repaired = failed || loss ? changedSysctl(evidence, failed) : undefined;
  if (failure !== undefined || repaired !== undefined) return repaired ?? failed;
  // Loss and limits of size also hit the data of a connection.
  const cut = interruption && !loss && !blackHole ? tracedProblem(evidence, interruption) : undefined;
  if (cut) return reworded(cut, (why) => `the connection opens, but its data is lost: ${why}`);
  if (connect === undefined || (loss && !isAnswered(connect))) return undefined;
  if (!isAnswered(connect)) return { reason: `${path.text} ${outcomeText(connect)}`, remedy: NO_CAUSE };
  if (connect.outcome === "silent") return passed?.isDelivered ? "delivered, without an answer" : "sent";
  return connect.rttUs > 0 ? milliseconds(connect.rttUs) : "answered";
};
