// Sends the request for a route from each proxy to the tasks, and then through each proxy. Connections that fail are traced.

import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { lastRouteRedirect } from "#diagnosis/paths/causes/routes/redirects.ts";
import { type Budget, charging, createBudget } from "#diagnosis/paths/gather/budget.ts";
import type { Examination } from "#diagnosis/paths/gather/examination.ts";
import { startExamination } from "#diagnosis/paths/gather/examination.ts";
import type { ExplainOptions } from "#diagnosis/paths/gather/paths.ts";
import { BULK_DEADLINE_MS, DEADLINE_MS, extraRequestMs, gatherPaths } from "#diagnosis/paths/gather/paths.ts";
import { examineServer, followRedirects, isStuck } from "#diagnosis/paths/gather/server.ts";
import { floatingOn } from "#diagnosis/paths/model/cluster-view.ts";
import type { Evidence, RouteEvidence } from "#diagnosis/paths/model/evidence.ts";
import { emptyEvidence, type ProxyAnswer, seenAt, type TaskAnswer, wasTried } from "#diagnosis/paths/model/evidence.ts";
import { holdsRequest } from "#diagnosis/paths/model/noticed.ts";
import type { Server } from "#diagnosis/paths/model/parties.ts";
import { type Path, pathOf, spread, taskParty } from "#diagnosis/paths/model/path.ts";
import { TEST_REQUEST_MS, upgradeOf } from "#diagnosis/paths/model/probes.ts";
import {
  backendAddress,
  type Entry,
  pathFromProxy,
  pathToProxy,
  proxyErrorOf,
  proxyProtocolRange,
} from "#diagnosis/paths/model/proxies.ts";
import {
  hostOf,
  isBroken,
  isElsewhere,
  isRedirected,
  isSecure,
  portOf,
  type RouteRequest,
  routeRequestOf,
  speaksHttp1,
  withoutPrefix,
  wrongAnswer,
} from "#diagnosis/paths/model/route-request.ts";
import { contains, familyOf, isLoopback } from "#net/model/cidr.ts";
import { FAR_AWAY } from "#net/model/outside-client.ts";
import { type Probe, ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import { Dialogue } from "#proto/gen/ends.ts";
import type { Node, Task } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { proxyIdOf } from "#proto/model/route.ts";
import { isRunning } from "#proto/model/task.ts";
import { advertisedAddress } from "#proto/model/tunnel.ts";

const MOST = { proxies: 24, fromOutside: 4, direct: 96, addresses: 4 } as const;

/** Shorter than that of other requests, because a task that does not answer is examined only afterwards. */
const REQUEST_MS = 3_000;

type Request = RouteRequest & { readonly timeoutMs: number; readonly budget: Budget };

const requestTo = (
  { path, url, localCaPem, timeoutMs }: Request,
  target: string,
  port = portOf(url),
  tls = isSecure(url),
): Partial<Probe> => ({
  kind: ProbeKind.PROBE_TCP,
  target,
  port,
  httpPath: url.pathname + url.search,
  timeoutMs,
  dialogue: Dialogue.fromPartial({
    host: hostOf(url),
    websocket: upgradeOf(path),
    ...(tls && { httpsCaPem: localCaPem }),
  }),
});

/** For a client outside, a node asks its own proxy. Another one asks a floating address, to which the way may be broken. */
const senderAt = ({ cluster, client }: RouteRequest, { node, address }: Entry): Partial<Probe> => {
  if (client.outside === undefined) return client.sender;
  const other = floatingOn(node).includes(address) && cluster.nodes.find((each) => each !== node && isReady(each));
  return { nodeId: (other || node).id };
};

/** A node that stands in for a client outside must use the PROXY protocol if it is among the trusted proxies. */
const requestToProxy = (request: Request, entry: Entry): Partial<Probe> => {
  const probe = { ...senderAt(request, entry), ...requestTo(request, entry.address) };
  const sender = request.client.outside !== undefined && request.cluster.nodes.find(({ id }) => id === probe.nodeId);
  const isTrusted = sender && proxyProtocolRange(request.cluster, sender);
  return isTrusted ? { ...probe, dialogue: { ...probe.dialogue!, proxyHeader: true } } : probe;
};

const ownEntry = (node: Node): Entry => ({ node, address: node.status?.addr ?? "" });
const floatingEntries = (node: Node): Entry[] => floatingOn(node).map((address) => ({ node, address }));

const forwardedBy = (
  { url, host, route, client, localCaPem }: RouteRequest,
  node: Node,
): NonNullable<Path["forwards"]> => ({
  scheme: url.protocol.slice(0, -1),
  client: client.outside === undefined ? ownEntry(client.node ?? node).address : client.outside || FAR_AWAY[0],
  host,
  prefix: route.stripPath ? "" : route.path,
  ...(route.backend === "https" && { caPem: localCaPem }),
});

const pageForTasks = ({ url, route }: RouteRequest): string =>
  withoutPrefix(url.pathname + url.search, route.stripPath ? route.path : "");

/** A client outside with an address needs one of its family. */
const addressFor = ({ client }: RouteRequest, node: Node): string | undefined =>
  [advertisedAddress(node), ...(node.description?.addresses ?? [])]
    .map((prefix) => prefix.split("/")[0]!)
    .filter((address) => address !== node.tunnel?.address)
    .find(
      (address) =>
        !client.outside ||
        (familyOf(address) === familyOf(client.outside) && !isLoopback(address) && !contains("fe80::/10", address)),
    );

const pathToTask = (request: Request, node: Node, task: Task): Path => {
  const { cluster, route, path, timeoutMs } = request;
  const page = { httpPath: pageForTasks(request), forwards: forwardedBy(request, node), isWebSocket: path.isWebSocket };
  return pathOf({
    ...pathFromProxy(cluster, node, route, task),
    ...(speaksHttp1(route) && page),
    requestMs: timeoutMs,
  });
};

/** The tasks to which the proxies can pass a request. */
const serversBehind = ({ cluster, route }: Request, direct: readonly TaskAnswer[]): Server[] => {
  const tasks = direct.flatMap(({ task, result }) => (result.outcome === "answered" ? task : []));
  return [...new Set(tasks)].map((task) => ({ ...taskParty(cluster, task), port: route.port }));
};

/** Sends a request that passes the proxies, after the direct ones. Undefined if the tasks still owe an answer to those. */
type AskProxy = (probe: Partial<Probe>, way?: string) => Promise<ProbeResult | undefined>;

const askingProxies =
  (exam: Examination, request: Request, asking: Promise<readonly TaskAnswer[]>): AskProxy =>
  async (probe, way = "proxy") => {
    const { route, client, budget } = request;
    // No task notices this connection. A request to a closed port would keep the others waiting.
    const opened = await exam.ask({ ...probe, httpPath: "", dialogue: undefined, timeoutMs: 0 });
    if (wasTried(opened) && opened.outcome !== "answered") return opened;
    const direct = await asking;
    const isOwed = direct.some((each) => isBroken(route, each) && each.result.reply === "silent");
    // Only its own request shows whether `allow_from` admits a client.
    const isGuarded = route.allowFrom.length > 0 && client.outside === undefined;
    if (isOwed && !isGuarded) return undefined;
    return budget.send(exam.ask, serversBehind(request, direct), probe, isGuarded ? `${way} ${client.name}` : way);
  };

const lookUp = async (
  exam: Examination,
  request: Request,
  node: Node,
  askProxy: AskProxy,
): Promise<[ProbeResult, Record<string, ProbeResult>]> => {
  const sender = senderAt(request, ownEntry(node));
  const lookup = await exam.ask({ ...sender, kind: ProbeKind.PROBE_RESOLVE, target: hostOf(request.url) });
  const addresses = lookup.addresses
    .filter((address) => isElsewhere(request.cluster, address))
    .slice(0, MOST.addresses);
  const results = await Promise.all(
    addresses.map((address) => askProxy({ ...sender, ...requestTo(request, address) }, address)),
  );
  return [lookup, Object.fromEntries(results.flatMap((result, i) => (result ? [[addresses[i], result]] : [])))];
};

/** If there are too many pairs, each proxy tries other tasks. */
const askTasks = (exam: Examination, request: Request, nodes: readonly Node[]): Promise<TaskAnswer[]> => {
  const { cluster, route, budget } = request;
  const backends = cluster.tasks.filter(
    (task) => task.serviceId === route.serviceId && isRunning(task) && backendAddress(cluster, task),
  );
  const tasks = isRedirected(request) ? [] : spread(backends, ({ nodeId }) => nodeId);
  const length = Math.min(tasks.length, Math.floor(MOST.direct / nodes.length));
  const usesTls = route.scheme === "tls" || route.backend === "https";
  const httpPath = route.backend === "h2c" ? "" : pageForTasks(request);
  const send = async (node: Node, index: number): Promise<TaskAnswer> => {
    const task = tasks[index % tasks.length]!;
    const evidence = emptyEvidence(pathToTask(request, node, task));
    const [{ ask }, [server]] = [charging(exam, budget, evidence.path), evidence.path.servers];
    if (server) await examineServer({ ask, budget }, evidence, server, false);
    const { greeting } = seenAt(evidence, { task });
    if (greeting && wasTried(greeting) && greeting.outcome !== "answered") return { node, task, result: greeting };
    if (greeting && speaksHttp1(route) && isStuck(evidence, server!))
      return { node, task, result: { ...greeting, reply: "silent" } };
    const probe = requestTo(request, backendAddress(cluster, task)!, route.port, usesTls);
    const dialogue = { ...probe.dialogue!, forwarded: speaksHttp1(route) ? forwardedBy(request, node) : undefined };
    return { node, task, result: await ask({ taskId: proxyIdOf(node.id), ...probe, httpPath, dialogue }) };
  };
  return Promise.all(nodes.flatMap((node, i) => Array.from({ length }, (_, j) => send(node, i * length + j))));
};

/** A node that stands in for a client outside can't tell which other servers that client reaches, so it only looks them up. */
const followThroughProxy = (
  exam: Examination,
  request: Request,
  answers: readonly ProxyAnswer[],
  servers: readonly Server[],
): Promise<ProbeResult[]> =>
  followRedirects(
    (probe) => request.budget.send(exam.ask, probe.httpPath ? servers : [], probe, "redirect"),
    (redirects) => lastRouteRedirect(request, { answers, redirects }),
    ({ url, isForeign }, host) => {
      const isOther = isForeign && hostOf(url) !== request.host;
      const sender = senderAt(request, answers[0]!);
      if (isOther && request.client.outside !== undefined)
        return { ...sender, kind: ProbeKind.PROBE_RESOLVE, target: host };
      const next = { ...request, url };
      return isOther ? { ...sender, ...requestTo(next, host) } : requestToProxy(next, answers[0]!);
    },
  );

/** `thorough` also examines the name, redirects, errors of the tasks, and the way in for a client outside. Otherwise no packet leaves the cluster. */
const examineRoute = async (exam: Examination, request: Request, thorough: boolean): Promise<Evidence> => {
  const { cluster, client, route, url, budget } = request;
  const ready = cluster.nodes.filter(isReady);
  const nodes = ready.slice(0, MOST.proxies);
  const serving = nodes.filter((node) => !proxyErrorOf(node));
  const notes =
    nodes.length < ready.length ? [`Requests were sent to ${nodes.length} of the ${ready.length} proxies`] : [];

  const ofTasks = askTasks(exam, request, serving.length > 0 ? serving : nodes);
  const askProxy = askingProxies(exam, request, ofTasks);

  const gatherOne = async (path: Path, isOfProgram = false): Promise<Evidence[]> => {
    try {
      return await gatherPaths(exam.control, [path], {
        thorough,
        isOfProgram,
        budget,
        deadlineMs: exam.remainingMs(),
        signal: exam.signal,
      });
    } catch (error) {
      if (!(error instanceof TswarmError) || error.code !== "unsupported") throw error;
      notes.push(error.issues[0]?.reason ?? error.message);
      return [];
    }
  };
  const examineEntry = (entry: Entry): Promise<Evidence[]> =>
    gatherOne(pathToProxy(cluster, client, entry, portOf(url)));

  const enterFromOutside = async (): Promise<Evidence[]> => {
    if (ready.length > MOST.fromOutside)
      notes.push(
        `The way in was traced on ${MOST.fromOutside} nodes. For another, run \`tsctl net why outside NODE:${portOf(url)}\``,
      );
    const entering = serving.slice(0, MOST.fromOutside).map((node) => {
      const address = addressFor(request, node);
      if (address !== undefined) return examineEntry({ node, address });
      notes.push(`${nodeName(node)} has no address of the client's family`);
      return [];
    });
    const floating = serving
      .flatMap(floatingEntries)
      .filter(({ address }) => !client.outside || familyOf(address) === familyOf(client.outside));
    return (await Promise.all([...entering, ...floating.slice(0, MOST.addresses).map(examineEntry)])).flat();
  };

  const examineFront = async (): Promise<Pick<RouteEvidence, "answers" | "front" | "redirects">> => {
    const ask = async (entry: Entry): Promise<ProxyAnswer[]> => {
      const result = await askProxy(requestToProxy(request, entry));
      return result ? [{ ...entry, result, isBorrowed: budget.isBorrowed(result) }] : [];
    };
    const follow = async (answers: readonly ProxyAnswer[]): Promise<ProbeResult[]> =>
      followThroughProxy(exam, request, answers, serversBehind(request, await ofTasks));
    // Other clients may lack the family of a floating address.
    const floating = nodes
      .flatMap(floatingEntries)
      .filter(({ node, address }) => thorough && familyOf(address) === familyOf(ownEntry(node).address));
    const asking = Promise.all([...nodes.map(ownEntry), ...floating].map(ask)).then((all) => all.flat());
    const [answers, redirects, entered] = await Promise.all([
      asking,
      thorough ? asking.then(follow) : undefined,
      thorough && client.outside !== undefined && enterFromOutside(),
    ]);
    const closed = answers.find(({ result }) => result.outcome !== "answered");
    return { answers, redirects, front: entered || (closed ? await examineEntry(closed) : []) };
  };

  const examineBack = async (): Promise<Pick<RouteEvidence, "direct" | "back">> => {
    const direct = await ofTasks;
    const tried = new Set(direct.map(({ task }) => task)).size;
    if (tried > 0 && tried < route.backends) notes.push(`${tried} of the ${route.backends} backends were tried`);
    const failing =
      direct.find((each) => isBroken(route, each)) ??
      (thorough && speaksHttp1(route) ? wrongAnswer(direct) : undefined);
    // Only the examination of the whole service reads the log of a task that has crashed.
    if (thorough && direct.length === 0 && nodes[0] && !isRedirected(request))
      return { direct, back: (await gatherOne(pathFromProxy(cluster, nodes[0], route)))[0] };
    if (failing === undefined || route.denial) return { direct };
    const toTask = pathToTask(request, failing.node, failing.task);
    const isHeld = toTask.servers.some((server) => holdsRequest(budget.overdueAt(server)));
    const [back] = await gatherOne(toTask, isHeld || failing.result.httpStatus >= 400);
    return { direct, back };
  };

  const [[lookup, elsewhere = {}], front, back] = await Promise.all([
    thorough && nodes[0] ? lookUp(exam, request, nodes[0], askProxy) : [],
    examineFront(),
    examineBack(),
  ]);
  return {
    ...emptyEvidence(request.path),
    client: { addresses: {}, lookup: front.answers.length > 0 ? lookup : undefined },
    route: { ...front, ...back, elsewhere },
    notes: [...notes, ...budget.notesOn(serversBehind(request, back.direct))],
    isCutShort: exam.signal.aborted,
  };
};

/** Sends nothing for a URL that no route serves. All paths must have the same `cluster`. */
export const gatherRoutes = (
  control: Control,
  paths: readonly Path[],
  options: ExplainOptions,
): Promise<Evidence[]> => {
  const { thorough = false, signal, deadlineMs = thorough ? DEADLINE_MS : BULK_DEADLINE_MS } = options;
  const { budget = createBudget(deadlineMs) } = options;
  const exam = startExamination(control, paths[0]!.cluster, deadlineMs, signal);
  const timeoutMs = thorough ? REQUEST_MS + extraRequestMs(deadlineMs) : TEST_REQUEST_MS;
  const gatherOne = (path: Path) => {
    const request = routeRequestOf(path);
    return request ? examineRoute(exam, { ...request, timeoutMs, budget }, thorough) : emptyEvidence(path);
  };
  return Promise.all(paths.map(gatherOne)).finally(exam.close);
};
