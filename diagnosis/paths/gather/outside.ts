// Examines a port of a node as a client outside meets it. The node injects that client's packets on its link, and holds
// back the answers.

import { setTimeout as sleep } from "node:timers/promises";
import { fieldError } from "#base/errors.ts";
import { lostAnswer, routeOf } from "#diagnosis/paths/causes/packets/outside-answer.ts";
import { lostBetweenNodes } from "#diagnosis/paths/causes/packets/wire.ts";
import { type Examination, RECONNECTIONS, retrying } from "#diagnosis/paths/gather/examination.ts";
import { isRateLimit } from "#diagnosis/paths/gather/loss.ts";
import type { RunningTrace } from "#diagnosis/paths/gather/trace.ts";
import { backendIn, followTrace, ofFlow, sendWatched, watchPath } from "#diagnosis/paths/gather/tracing.ts";
import { floatingOn } from "#diagnosis/paths/model/cluster-view.ts";
import type { Destination, Measurements, TraceResult } from "#diagnosis/paths/model/evidence.ts";
import { together } from "#diagnosis/paths/model/evidence.ts";
import { namespaceOf } from "#diagnosis/paths/model/namespace.ts";
import { fromNode, type Path } from "#diagnosis/paths/model/path.ts";
import { isDenied, rulingsOf } from "#diagnosis/paths/model/policy.ts";
import { connectionTo, KINDS } from "#diagnosis/paths/model/probes.ts";
import type { Traced } from "#diagnosis/paths/model/traced-flow.ts";
import { SPREAD_MS } from "#net/model/outside-client.ts";
import { type Probe, ProbeKind } from "#proto/gen/control.ts";
import { Arrival } from "#proto/gen/series.ts";
import type { Observation } from "#proto/gen/trace.ts";
import { isReady } from "#proto/model/node.ts";

const ANSWER_MS = 300;
const PER_BACKEND = 7;
const MOST_FLOWS = 64;

/** Whether a packet for the client has passed all rules of a host. The next table holds it back. */
const isHeld = (client: string, { event, place, packet }: Observation): boolean =>
  place?.kind === "host" &&
  event?.$case === "hook" &&
  event.value.hook === "postrouting" &&
  event.value.passed &&
  !packet?.tunnel &&
  (packet?.icmpError?.receiver ?? packet?.destination) === client;

/** The trace as it would be for a real client: the answer leaves where it was held back, and no reset follows. */
const asIfReal = (client: string, traced: Traced): Traced => {
  const held = traced.observations.find((seen) => isHeld(client, seen));
  const observations = traced.observations.flatMap((seen): Observation[] => {
    const { packet, event, nodeId, order } = seen;
    if (!packet?.isAnswer && packet?.tcpFlags.includes("rst")) return [];
    // A rule is traced after the refusal that it has sent.
    const isRefusal = event?.$case === "rule" && event.value.action === "reject";
    if (nodeId === held?.nodeId && order > held.order && !isRefusal) return [];
    if (seen !== held || event?.$case !== "hook") return [seen];
    const value = { link: event.value.outLink, linkKind: "", outgoing: true, otherHost: false };
    return [seen, { ...seen, order: order + 1, event: { $case: "sighting", value } }];
  });
  return { ...traced, observations };
};

const examineWayBack = async (
  exam: Examination,
  path: Path,
  to: Destination,
  arrival: Arrival,
  { event, nodeId }: Observation,
  trace: TraceResult,
): Promise<Measurements> => {
  const { source, link } = arrival;
  const out = event?.$case === "hook" ? event.value.outLink : "";
  const query = { source: to.address, destination: source, protocol: path.to.protocol, links: [out] };
  const { station } = await exam.ask(namespaceOf(path.cluster, nodeId).query(ProbeKind.PROBE_STATION, query));
  const route = routeOf({ state: station, out });
  const leaves = `${path.client.place.node} sends the answers to ${source} out by ${out}${route ? ` (route "${route.text}")` : ""}`;
  const problem = lostAnswer({ ...arrival, path, out, leaves, state: station });
  if (problem) return { failure: { to, trace: { ...trace, problem } } };
  return {
    passed: trace,
    ...(out !== link && { otherExit: out }),
    notes: [
      out === link
        ? leaves
        : `${leaves}, although the request has arrived by ${link}. Routers and firewalls may drop them`,
    ],
  };
};

/**
 * Throws `unsupported` if the node can't inject or trace packets, because nothing at all is known then.
 * @param further measures more, and counts only if the probes pass. It begins after them, since it could use up a rate limit
 */
export const examineFromOutside = async (
  exam: Examination,
  path: Path,
  further: () => Promise<Measurements[]>,
): Promise<Measurements> => {
  const [{ client, backends, host: address, port }, { protocol }] = [path, path.to];
  const to: Destination = { address, port };
  const nodeId = client.node!.id;
  const impossible = (why: string) =>
    fieldError(
      "unsupported",
      "from",
      `${path.client.place.node} can't be probed from outside: ${why}`,
      exam.signal.aborted ? "Raise --timeout" : "Use another node as the client",
    );
  const gapIn = ({ error, nodes }: Traced): string | undefined => error ?? nodes.get(nodeId)?.error;
  const watch = async (): Promise<RunningTrace> => {
    const flows = Math.min(Math.max(backends.length, 1) * PER_BACKEND, MOST_FLOWS);
    const started = await watchPath(
      exam,
      path,
      [to],
      { flows },
      { graceMs: (id) => (id === nodeId ? exam.remainingMs() : 0) },
    );
    if (gapIn(started.current()) !== undefined) await started.finish();
    return started;
  };
  const running = await retrying(
    exam,
    RECONNECTIONS,
    watch,
    ({ current }) => current().nodes.get(nodeId)?.error !== undefined,
  );
  const unwatched = gapIn(running.current());
  if (unwatched !== undefined) throw impossible(unwatched);
  const probe = (on: string, source: string, onlyPrepare: boolean): Partial<Probe> => ({
    ...connectionTo(path, to, ANSWER_MS),
    nodeId: on,
    kind: ProbeKind.PROBE_ARRIVAL,
    sourcePort: running.ports[0],
    arrival: Arrival.fromPartial({ source, udp: protocol === "udp", more: running.ports.length - 1, onlyPrepare }),
  });
  const { arrival, error } = await exam.ask(probe(nodeId, client.outside ?? "", true));
  if (arrival === undefined) throw impossible(error);
  // A fault may let an answer leave by the backend's node.
  await exam.send(backends.map((task) => probe(task.nodeId, arrival.source, true)));
  const sending = exam.ask(probe(nodeId, arrival.source, false));
  const measured = Promise.race([sending, sleep(SPREAD_MS)]).then(further);
  // Its errors are thrown below, if it counts.
  measured.catch(() => {});
  const sent = await sending;
  if (sent.arrival === undefined) throw impossible(sent.error);
  const traced = await running.finish();
  const gap = gapIn(traced);
  if (gap !== undefined) throw impossible(gap);

  const follow = (flow: Traced, outcome = ""): Promise<TraceResult> =>
    followTrace(
      exam,
      path,
      { kind: KINDS[protocol], target: address, port },
      { outcome, isPartial: unanswered.length < flows.length },
      asIfReal(arrival.source, flow),
    );
  const isAnswer = (seen: Observation): boolean =>
    isHeld(arrival.source, seen) &&
    seen.nodeId === nodeId &&
    !seen.packet?.icmpError &&
    !seen.packet?.tcpFlags.includes("rst");
  const flows = running.ports.map((flow) => ofFlow(traced, flow));
  const unanswered = flows.filter(({ observations }) => !observations.some(isAnswer));
  const oneEach = new Map(unanswered.map((flow) => [backendIn(path, flow.observations), flow]));
  const failed = (await Promise.all([...oneEach.values()].map((flow) => follow(flow)))).filter(
    ({ problem }) => problem !== undefined || protocol === "tcp",
  );
  const notes = [
    `The probe has entered by ${arrival.link}, from ${arrival.source}${client.outside === "" ? ". To test the rules and routes for your client's address, write outside:ADDRESS" : ""}`,
    ...(arrival.noDefaultRoute
      ? [`${path.client.place.node} has no default route, so it can't answer clients on the internet`]
      : []),
    `Not covered: the client's way to ${arrival.link} with its firewalls, the link's outgoing queue, and what this node's rules do after the first answer. \`--watch\` follows a real client`,
  ];
  const { source } = arrival;
  const answered = flows.filter((flow) => !unanswered.includes(flow));
  const working = new Set(answered.map(({ observations }) => backendIn(path, observations)));
  // The probes themselves may have exceeded a generous limit.
  if (answered.length >= PER_BACKEND && failed.every(isRateLimit))
    notes.push(
      ...failed.splice(0).map(({ problem }) => `Connections in quick succession are lost: ${problem?.reason}`),
    );
  if (answered.length > 0 && failed.some(({ backend }) => backend === undefined || working.has(backend)))
    return { loss: { to, sent: flows.length, lost: unanswered.length, trace: failed[0] }, notes, source };
  if (failed.length > 0)
    return {
      failure: { to, backends: failed.flatMap(({ backend }) => backend ?? []), trace: failed[0] },
      notes,
      source,
    };
  const shown = answered[0] ?? flows[0]!;
  const answer = shown.observations.find(isAnswer);
  const trace = await follow(shown, answer && "answered");
  const found = answer ? await examineWayBack(exam, path, to, arrival, answer, trace) : { passed: trace };
  return together(found, { notes, source }, ...(found.passed ? await measured : []));
};

/** Another node is the only real client in front of the link. What stops it there may stop clients outside too. */
export const examineInFront = async (exam: Examination, outside: Path): Promise<Measurements> => {
  const { host: address, port } = outside;
  const entry = outside.client.node;
  const peer = outside.cluster.nodes.find((node) => node !== entry && isReady(node));
  if (
    peer === undefined ||
    outside.to.protocol !== "tcp" ||
    !entry ||
    ![entry.status?.addr, ...floatingOn(entry)].includes(address)
  )
    return {};
  const path = fromNode(outside, peer);
  if (rulingsOf(path).some(isDenied)) return {};
  const to: Destination = { address, port };
  const probe = connectionTo(path, to, 2 * ANSWER_MS);
  if (["answered", "failed"].includes((await exam.ask(probe)).outcome)) return {};
  const [watched] = await sendWatched(exam, path, [to], [probe]);
  const trace = await watched!.trace();
  if (!lostBetweenNodes.is(trace.problem)) return {};
  const problem = {
    reason: `${outside.client.place.node} serves port ${port}${address === entry.status?.addr ? "" : ` at ${address}`}, but the network in front of it stops a connection from ${path.client.name}: ${trace.problem!.reason}`,
    remedy: `Allow TCP port ${port} in the firewall or security group in front of ${outside.client.place.node}. If it is closed only for nodes, test your client with \`--watch\``,
  };
  return { failure: { to, trace: { ...trace, problem } } };
};
