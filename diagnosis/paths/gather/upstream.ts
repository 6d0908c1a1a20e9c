// Finds a connection or lookup that fails for a server while it answers with an error, as the nodes count it for `tsctl net flows`.

import { TswarmError } from "#base/errors.ts";
import { httpError } from "#diagnosis/paths/causes/server/replies.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { findEnd } from "#diagnosis/paths/model/ends.ts";
import type { Evidence } from "#diagnosis/paths/model/evidence.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import { type Path, pathOf } from "#diagnosis/paths/model/path.ts";
import { dialogueWith } from "#diagnosis/paths/model/probes.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import { type Flow, FlowsRequest } from "#proto/gen/control.ts";
import { flowProtocol } from "#proto/model/flow-sums.ts";

/** A connection counts as unanswered after a second. */
const COUNT_MS = 1_500;

const pathOfFlow = ({ cluster }: Path, { name, task, node }: Server, flow: Flow): Path | undefined => {
  const host = flow.to?.kind === "outside" ? flow.to.host : flow.to?.name;
  if (!host) return undefined;
  const protocol = flowProtocol(flow) === "udp" ? "udp" : "tcp";
  const to =
    flow.to?.kind === "name"
      ? { host, port: 0, protocol: "icmp" as const }
      : ({ host, port: flow.port, protocol } as const);
  return pathOf({ cluster, client: { name, task, node }, to, end: findEnd(cluster, host, task!.stack, task) });
};

/** Repeats the request while the server's node counts. Undefined if nothing fails, or with a note if the node can't count. */
export const failingUpstream = async (
  exam: Examination,
  evidence: Evidence,
  problem: Problem | undefined,
): Promise<Path | undefined> => {
  const { path } = evidence;
  const server = path.servers.find(({ task }) => task && task.name === problem?.place?.task);
  if (!httpError.is(problem) || server?.task === undefined) return undefined;
  const over = new AbortController();
  const timer = setTimeout(() => over.abort(), COUNT_MS);
  const request = FlowsRequest.fromPartial({ from: server.task.serviceId || server.name, failed: true });
  let isAsked = false;
  try {
    for await (const { nodeId, error, flows, recent } of exam.control.flows(request, {
      signal: AbortSignal.any([exam.signal, over.signal]),
    })) {
      if (nodeId !== server.task.nodeId) continue;
      if (error) throw new TswarmError("unavailable", error);
      // The flows say what matters, also if this probe fails.
      if (!isAsked) exam.ask(dialogueWith(path, server)).catch(() => {});
      isAsked = true;
      const found = [...flows, ...recent].flatMap((flow) => pathOfFlow(path, server, flow) ?? []);
      if (found[0]) return found[0];
    }
  } catch (error) {
    const note = `The connections of ${server.name} itself were not examined: ${TswarmError.from(error).message}`;
    if (!over.signal.aborted && !exam.signal.aborted) evidence.notes = [...(evidence.notes ?? []), note];
  } finally {
    clearTimeout(timer);
    over.abort();
  }
  return undefined;
};
