// Limits the calls that read: lists lose what belongs to other stacks, and references find only the user's own objects.

import { resolveNetwork, resolveService, resolveTask, resolveWriter } from "#control-plane/operations/references.ts";
import { resolveFile, withoutData } from "#control-plane/operations/secrets/files.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { ControlDefinition, DoctorResponse, Flow, ServiceView, WatchEvent } from "#proto/gen/control.ts";
import type { QuorumDefinition } from "#proto/gen/quorum.ts";
import type { Service, StoreObject, Task } from "#proto/gen/types.ts";
import { stackOf } from "#proto/model/object-names.ts";
import { needsRole, refusal } from "./refusal.ts";
import { type Asking, type Limits, resolveOwn } from "./rules.ts";
import { seenOf, type View } from "./view.ts";

export const ownService = (asking: Asking, ref: string): Service =>
  resolveOwn(asking, "service", ref, (state) => resolveService(state, ref));

export const ownTask = (asking: Asking, ref: string): Task =>
  resolveOwn(asking, "task", ref, (state) => resolveTask(state, ref));

export const ownWriter = (asking: Asking, ref: string): Service | Task => {
  const find = (state: ReadTx): Service | Task => {
    const writer = resolveWriter(state, ref);
    return "service" in writer ? writer.service : writer.task;
  };
  return resolveOwn(asking, "service or task", ref, find);
};

const seenObject = (view: View, { object }: StoreObject): StoreObject | undefined => {
  const value = object && view.tables[object.$case](object.value as never);
  return value && ({ object: { $case: object!.$case, value } } as StoreObject);
};

/** An admin may have moved an object to another stack, or from one. */
const seenChange = (view: View, change: WatchEvent): WatchEvent | undefined => {
  const [object, previous] = [change.object, change.previous].map((one) => one && seenObject(view, one));
  if (object === undefined) return previous && { action: "remove", object: previous, previous };
  return { action: previous === undefined && change.action === "update" ? "create" : change.action, object, previous };
};

const seenDrift = ({ view, scope, state }: Asking, answer: DoctorResponse): DoctorResponse => {
  if (scope.seesAll) return answer;
  const isOwn = (name: string | undefined): boolean => {
    const network = name === undefined ? undefined : state.networkByName(name, answer.nodeId);
    return network !== undefined && scope.hasStack(stackOf(network));
  };
  return {
    ...answer,
    findings: answer.findings.filter(({ network }) => isOwn(network)),
    notices: [],
    encrypted: [],
    tunnels: [],
    mtus: Object.fromEntries(Object.entries(answer.mtus).filter(([id]) => view.state.get("network", id))),
    failingRequests: answer.failingRequests.filter(({ serviceId }) => view.hasEnd(serviceId)),
  };
};

export const OBJECTS = {
  listNodes: async (request, next, { view }) => ({
    nodes: (await next(request)).nodes.map((each) => ({ ...each, node: view.node(each.node!) })),
  }),
  async getNode(request, next, { view }) {
    const found = (await next(request)).node!;
    return { node: { ...found, node: view.node(found.node!) } };
  },
  async getCluster(request, next, { view }) {
    const found = (await next(request)).view!;
    return { view: { ...found, cluster: found.cluster && view.cluster(found.cluster) } };
  },
  listNetworks: async (request, next, { view }) => ({ networks: seenOf((await next(request)).networks, view.network) }),
  async getNetwork({ ref }, next, asking) {
    const { id } = resolveOwn(asking, "network", ref, (state) => resolveNetwork(state, ref));
    const found = (await next({ ref: id })).view!;
    const { task, service } = asking.view;
    return { view: { ...found, tasks: seenOf(found.tasks, task), services: seenOf(found.services, service) } };
  },
  async listServices(request, next, { view }) {
    view.checkFilters(request.filters);
    const seen = (each: ServiceView): ServiceView | undefined => {
      const service = view.service(each.service!);
      return service && { ...each, service };
    };
    return { services: seenOf((await next(request)).services, seen) };
  },
  getService: async ({ ref }, next, asking) => ({
    service: asking.view.service((await next({ ref: ownService(asking, ref).id })).service!),
  }),
  // For a service that is gone, the handler reports just that.
  followService: ({ id, ...accepted }, next, asking) =>
    next({ ...accepted, id: asking.state.get("service", id) ? ownService(asking, id).id : id }),
  async listTasks(request, next, { view }) {
    view.checkFilters(request.filters);
    return { tasks: seenOf((await next(request)).tasks, view.task) };
  },
  getTask: async ({ ref }, next, asking) => ({
    task: asking.view.task((await next({ ref: ownTask(asking, ref).id })).task!),
  }),
  listFiles: async (request, next, { view }) => ({ files: seenOf((await next(request)).files, view.file) }),
  async getFile({ secret, ref }, next, asking) {
    const kind = secret ? "secret" : "config";
    const { id } = resolveOwn(asking, kind, ref, (state) => resolveFile(state, kind, ref));
    const { file, services } = await next({ secret, ref: id });
    return {
      file: asking.isDeployer ? file : withoutData(file!),
      services: services.filter((name) => asking.view.state.serviceByName(name)),
    };
  },
  listFaults: async (request, next, { view }) => ({ faults: (await next(request)).faults.filter(view.hasFault) }),
  getRouteStats: (request, next, { scope }) => next({ ...request, stacks: scope.user.spec!.stacks }),
  async listRoutes(request, next, { view, scope }) {
    const serviceIds = request.serviceIds.map((id) => (view.hasEnd(id) ? id : ""));
    const answer = await next({ ...request, serviceIds });
    return { ...answer, routes: answer.routes.filter(({ stack }) => scope.hasStack(stack)) };
  },
} satisfies Limits<ControlDefinition>;

export const VOLUMES = {
  async listVolumes(request, next, { scope, isDeployer }) {
    // Filters would show what the labels contain.
    if (!isDeployer && (request.size || request.filters.some(({ key }) => key !== "name")))
      throw refusal("volumes", needsRole(scope, "measure volumes, or filter them except by name", "deployer"));
    const { volumes, warnings } = await next(request);
    const own = volumes.filter(({ name }) => scope.ownsVolume(name));
    return {
      // The options of a network file system can contain its password.
      volumes: isDeployer ? own : own.map((volume) => ({ ...volume, driverOpts: {}, labels: {} })),
      warnings: scope.seesAll || warnings.length === 0 ? warnings : ["some volumes could not be read"],
    };
  },
  listVolumeMoves: async (request, next, { view }) => ({
    moves: seenOf((await next(request)).moves, view.tables.move),
  }),
  async getBackupStatus(request, next, { scope }) {
    const { items } = await next(request);
    if (scope.seesAll) return { items };
    const seen = items.flatMap((item) => {
      if (item.kind === "volume") return scope.ownsVolume(item.name) ? item : [];
      const stacks = item.stacks.filter((stack) => scope.hasStack(stack));
      if (item.kind === "image" && stacks.length === 0) return [];
      // All stacks share these snapshots, so a reason may name the files or images of others.
      return { ...item, stacks, reason: item.reason && "An admin can see the reason" };
    });
    return { items: seen };
  },
  async listBackups(request, next, { view, scope }) {
    const { backups, restores, losses } = await next(request);
    return {
      backups: seenOf(backups, view.tables.backup),
      restores: seenOf(restores, view.tables.restore),
      losses: losses.filter(({ volume }) => scope.ownsVolume(volume)),
    };
  },
} satisfies Limits<ControlDefinition>;

export const STREAMS = {
  async *watch(request, next, asking) {
    for await (const response of next(request)) {
      const events = seenOf(response.events, (change) => seenChange(asking.view, change));
      if (events.length > 0 || response.events.length === 0) yield { ...response, events };
    }
  },
  async *events(request, next, asking) {
    for await (const response of next(request)) {
      const events = response.events.filter(asking.view.hasEvent);
      if (events.length > 0 || response.missingBefore > 0) yield { ...response, events };
    }
  },
  logs: (request, next, asking) => next({ ...request, ref: ownWriter(asking, request.ref).id }),
  async *requestLogs(request, next, asking) {
    const { scope, isDeployer } = asking;
    if (request.withQuery && !isDeployer) throw refusal("--query", needsRole(scope, "see query strings", "deployer"));
    // The nodes select by stack, so that the requests of others don't use up the tail.
    for await (const answer of next({ ...request, stacks: scope.user.spec!.stacks }))
      yield { ...answer, requests: answer.requests.filter(({ serviceId }) => asking.view.hasEnd(serviceId)) };
  },
  async *stats(request, next, asking) {
    const { hasEnd } = asking.view;
    for await (const answer of next({ ...request, refs: request.refs.map((ref) => ownWriter(asking, ref).id) }))
      yield {
        ...answer,
        containers: answer.containers.filter(({ taskId }) => hasEnd(taskId)),
        histories: answer.histories.filter(({ serviceId }) => serviceId === "" || hasEnd(serviceId)),
      };
  },
  async *flows(request, next, { view }) {
    // The id of a name that was not found is that name.
    const isOwn = ({ from, to }: Flow): boolean =>
      [from, to].some((end) => end?.kind !== "name" && view.hasEnd(end!.id));
    for await (const { flows, recent, earlier, ...answer } of next(request))
      yield {
        ...answer,
        flows: flows.filter(isOwn),
        recent: recent.filter(isOwn),
        earlier: earlier && { flows: earlier.flows.filter(isOwn) },
      };
  },
  async *doctor(request, next, asking) {
    if (request.repair) throw refusal("repair", needsRole(asking.scope, "repair the networking of nodes"));
    if (request.tunnels && !asking.scope.seesAll)
      throw refusal("tunnels", needsRole(asking.scope, "measure the tunnels between nodes"));
    for await (const answer of next({ ...request, notices: asking.scope.seesAll && request.notices }))
      yield seenDrift(asking, answer);
  },
} satisfies Limits<ControlDefinition>;

export const QUORUM = {
  async status(request, next, { view, scope }) {
    const status = await next(request);
    return {
      ...status,
      strandedBackups: seenOf(status.strandedBackups, view.tables.backup),
      cluster: status.cluster && view.cluster(status.cluster),
      members: status.members.map(({ own, ...member }) => ({
        ...member,
        own: own && { ...own, refusals: scope.seesAll ? own.refusals : [] },
      })),
      volumeLosses: status.volumeLosses.filter(({ volume }) => scope.ownsVolume(volume)),
      missingVolumes: status.missingVolumes.filter(({ name }) => scope.ownsVolume(name)),
      volumeTroubles: seenOf(
        status.volumeTroubles.filter(({ volumes }) => volumes.length > 0),
        view.ofVolumes,
      ),
      failingReceivers: scope.seesAll ? status.failingReceivers : [],
      volumeWaits: seenOf(status.volumeWaits, view.ofVolumes),
      troubledBackups: seenOf(status.troubledBackups, view.tables.backup),
      waitingRestores: seenOf(status.waitingRestores, view.tables.restore),
    };
  },
} satisfies Limits<QuorumDefinition>;
