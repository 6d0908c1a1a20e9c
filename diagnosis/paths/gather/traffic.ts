// Reads what real traffic has left behind. It sends no packet, and uses the calls of `logs`, `route logs` and `net flows` with their rights.

import { TswarmError } from "#base/errors.ts";
import { inTime } from "#base/node/in-time.ts";
import { findingsIn } from "#diagnosis/findings/known-objects.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { readLines } from "#diagnosis/paths/gather/log.ts";
import type { Evidence, LoggedLine, Traffic } from "#diagnosis/paths/model/evidence.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { routeRequestOf } from "#diagnosis/paths/model/route-request.ts";
import { neighboursOf, servingTasks } from "#diagnosis/paths/model/traffic.ts";
import { type Flow, FlowsRequest, NodeView } from "#proto/gen/control.ts";
import { RequestLogsRequest } from "#proto/gen/traffic.ts";
import type { Task } from "#proto/gen/types.ts";
import { flowKey } from "#proto/model/flow-sums.ts";
import { isProxyId } from "#proto/model/route.ts";
import { isStarted } from "#proto/model/task.ts";

const RECENT_MS = 300_000;
/** The probes wait no longer. Later answers still count, as far as they are about the time before. */
const READ_MS = 400;
const MOST = { servers: 8, clients: 4, neighbours: 8, requests: 500, flows: 16 } as const;

/** A source that fails becomes a note, unless the log driver keeps no log. */
const noting = (exam: Examination, { gaps }: Traffic, what: string, reading: Promise<unknown>): Promise<unknown> =>
  reading.catch((thrown) => {
    const { code, message } = TswarmError.from(thrown);
    if (!exam.signal.aborted && code !== "unsupported") gaps.push(`${what} could not be read: ${message}`);
  });

/**
 * Reports each connection or lookup that has just failed for the tasks, or fails while the examination lasts.
 * Resolves when one of their nodes counts, or can't.
 * @param tasks of one service, or one container
 */
export const followFailures = (
  exam: Examination,
  traffic: Traffic,
  tasks: readonly Task[],
  onFailure: (flow: Flow, task: Task) => void,
): Promise<void> => {
  const [first] = tasks;
  if (first === undefined) return Promise.resolve();
  const started = Promise.withResolvers<void>();
  const request = FlowsRequest.fromPartial({ from: first.serviceId || first.name, failed: true });
  const reported = new Set<string>();
  const follow = async (): Promise<void> => {
    for await (const { nodeId, error, flows, recent } of exam.control.flows(request, { signal: exam.signal })) {
      const task = tasks.find((each) => each.nodeId === nodeId);
      if (task === undefined) continue;
      started.resolve();
      if (error) traffic.gaps.push(`The connections of ${task.name} itself could not be read: ${error}`);
      for (const flow of [...flows, ...recent]) {
        if (reported.has(flowKey(flow)) || reported.size === MOST.flows) continue;
        reported.add(flowKey(flow));
        onFailure(flow, task);
      }
    }
  };
  void noting(exam, traffic, `The connections of ${first.name} itself`, follow()).then(() => started.resolve());
  return started.promise;
};

const readFindings = async (exam: Examination, { cluster }: Path, tasks: readonly Task[], traffic: Traffic) => {
  const { services } = await exam.control.listServices({ filters: [] }, { signal: exam.signal });
  const nodes = cluster.nodes.map((node) => ({ ...NodeView.fromPartial({}), node }));
  const known = { nodes, services, tasks: cluster.tasks.filter(({ id }) => !isProxyId(id)) };
  for (const { kind, title, text } of findingsIn(known, [tasks[0]!.serviceId || tasks[0]!.id], traffic.at))
    if (kind !== "advice") traffic.findings.push(text ? `${title}. ${text}` : title);
};

/** All paths have the same target. */
export const readTraffic = async (exam: Examination, paths: readonly Path[]): Promise<Traffic> => {
  const [path, at, { control, signal }] = [paths[0]!, Date.now(), exam];
  const traffic: Traffic = {
    at,
    serverLines: [],
    clientLines: [],
    requests: [],
    clientFailures: [],
    findings: [],
    gaps: [],
  };
  const times = { since: at - RECENT_MS, until: at + READ_MS };
  const [servers, host] = [servingTasks(path), routeRequestOf(path)?.host];
  const clients = paths
    .flatMap(({ client }) => client.task ?? [])
    .filter((task) => isStarted(task) && !isProxyId(task.id));
  const readLog = (task: Task, into: LoggedLine[]): Promise<unknown> => {
    const reading = readLines(control, task, times, signal).then((lines) => into.push(...lines));
    return noting(exam, traffic, `The log of ${task.name}`, reading);
  };
  const readRequests = async (host: string): Promise<void> => {
    const request = RequestLogsRequest.fromPartial({ host, tail: MOST.requests });
    for await (const { requests, hostname, error } of control.requestLogs(request, { signal })) {
      if (error) traffic.gaps.push(`The requests of ${hostname} could not be read: ${error}`);
      traffic.requests.push(...requests.filter((each) => each.at >= times.since && each.at <= times.until));
    }
  };
  void followFailures(exam, traffic, clients, (flow) => traffic.clientFailures.push(flow));
  const readings = [
    ...servers.slice(0, MOST.servers).map((task) => readLog(task, traffic.serverLines)),
    ...clients.slice(0, MOST.clients).map((task) => readLog(task, traffic.clientLines)),
    host && noting(exam, traffic, "The requests of the proxies", readRequests(host)),
    servers.length > 0 && noting(exam, traffic, "The state of the servers", readFindings(exam, path, servers, traffic)),
  ];
  await inTime(READ_MS, Promise.all(readings));
  return traffic;
};

/** A proxy in a container only knows that the server behind it has failed. The reason is in the log of that server. */
export const readNeighbours = async (
  exam: Examination,
  { path, log = [] }: Evidence,
  traffic: Traffic,
): Promise<LoggedLine[]> => {
  const tasks = neighboursOf(path, [...log, ...traffic.serverLines.map(({ text }) => text)]).slice(0, MOST.neighbours);
  const lines: LoggedLine[] = [];
  const read = async (task: Task): Promise<unknown> =>
    lines.push(...(await readLines(exam.control, task, { since: traffic.at - RECENT_MS }, exam.signal)));
  await inTime(
    exam.patienceMs,
    Promise.all(tasks.map((task) => noting(exam, traffic, `The log of ${task.name}`, read(task)))),
  );
  return lines;
};
