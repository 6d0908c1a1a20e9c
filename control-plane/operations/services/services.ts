import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { checkPins } from "#control-plane/allocator/pins.ts";
import { addressWarnings, allocateServicePorts, listenersIn, needsIngress } from "#control-plane/allocator/ports.ts";
import { allocateVips } from "#control-plane/allocator/vips.ts";
import { generatedName } from "#control-plane/operations/container/generated-name.ts";
import { imageWarnings, type RegistryAnswers } from "#control-plane/operations/images/images.ts";
import { type PinnedSpec, pinImages } from "#control-plane/operations/images/service-images.ts";
import { checkServiceEnforceable, enforcementWarnings } from "#control-plane/operations/policy/enforceable.ts";
import { withFullPeers } from "#control-plane/operations/policy/peers.ts";
import { policyWarnings } from "#control-plane/operations/policy/warnings.ts";
import { checkVersion, resolveNetwork, resolveService, store } from "#control-plane/operations/references.ts";
import type { Restored } from "#control-plane/operations/releases/restore.ts";
import { checkWildcards } from "#control-plane/operations/routes/acme.ts";
import { resolveCertificates } from "#control-plane/operations/routes/certificates.ts";
import { checkRoutable, refuseRouteConflicts, routeWarnings } from "#control-plane/operations/routes/checks.ts";
import { movedPortsAfter } from "#control-plane/operations/routes/moved-ports.ts";
import { resolveUsers } from "#control-plane/operations/routes/users.ts";
import { resolveReferences } from "#control-plane/operations/secrets/files.ts";
import { checkData, checkRollbackData } from "#control-plane/operations/volumes/data-checks.ts";
import { dataOfNewService } from "#control-plane/operations/volumes/data-names.ts";
import { recordRemoval } from "#control-plane/operations/volumes/removed-services.ts";
import { keepDeclarations } from "#control-plane/operations/volumes/stack-volumes.ts";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import { rescheduled } from "#control-plane/orchestrator/jobs/job-runs.ts";
import { discountEarlierRuns } from "#control-plane/orchestrator/jobs/retry-failed.ts";
import { newWaits, waitsAfter } from "#control-plane/orchestrator/rollout/awaited-changes.ts";
import { afterRollback, hasRunningTask } from "#control-plane/orchestrator/rollout/migrations.ts";
import { mayCompleteAfter, mayCompleteWith } from "#control-plane/orchestrator/rollout/one-shot.ts";
import { withSharedCertificates } from "#control-plane/orchestrator/rollout/route-conflicts.ts";
import { passwordObstacle } from "#control-plane/orchestrator/rollout/shared-passwords.ts";
import { missesRoutes, slotsOf } from "#control-plane/orchestrator/slot.ts";
import { withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { checkServiceUsers } from "#control-plane/scheduler/user-namespaces.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { contains, familyOf } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import {
  type Network,
  NetworkAttachmentConfig,
  type PortConfig,
  PortMode,
  PullPolicy,
  Resources,
  Service,
  type ServiceSpec,
  type Task,
  type TaskSpec,
  TaskState,
  UpdateState,
  type UpdateStatus,
} from "#proto/gen/types.ts";
import { nodeNameOr, specName } from "#proto/model/object-names.ts";
import { coded, nameTaken } from "#proto/model/reasons.ts";
import { hasCandidate } from "#proto/model/revision.ts";
import { routedPorts } from "#proto/model/route.ts";
import { isJob } from "#proto/model/service.ts";
import { isLive, observed } from "#proto/model/task.ts";
import { withPlainName } from "#proto/model/used-images.ts";
import { checkSysctlsOnDrivers } from "#specs/container/container.ts";
import { usesLanAddresses } from "#specs/network/network.ts";
import { checkPortsOnDrivers, hostPorts, ingressPorts, samePorts } from "#specs/network/ports.ts";
import { liveSettings, withoutLiveSettings } from "#specs/policy/live-settings.ts";
import { checkServiceSpec } from "#specs/service.ts";
import { insistsOnStartFirst } from "#specs/update-policy.ts";
import { avoidWarnings } from "./avoid-warnings.ts";
import { openPortWarnings, withHostBinding } from "./host-binding.ts";
import { refusePrivileged } from "./privileged.ts";
import { updateWarnings } from "./replacement-warnings.ts";
import { begin, formerSpec, rotationAfter, specToRestore, statusAfter } from "./rollback.ts";
import { silenceWarnings } from "./silence-warnings.ts";
import { canaryWarnings, refuseUnsharedTraffic, withinAutoscale } from "./traffic.ts";

const DEFAULT_NETWORK = "bridge";

/**
 * Throws unless users can attach services or containers to this network.
 * @param at the field to name in the error
 * @param node the node of the container; empty for services, and for containers that may run on any node
 */
export const checkTarget = (tx: ReadTx, at: string, { spec, pendingDelete }: Network, node: string): void => {
  const name = specName(spec);
  if (spec !== undefined && spec.node !== "" && spec.node !== node) {
    const owner = nodeNameOr(tx.get("node", spec.node), spec.node);
    throw fieldError(
      "invalid",
      at,
      `network ${name} belongs to node ${owner}, so only containers there can use it`,
      `Run a container on that node (tsctl run --node ${owner}), or use a network of the cluster`,
    );
  }
  if (pendingDelete)
    throw fieldError(
      "conflict",
      at,
      `network ${name} is being removed`,
      "Create it again when its last tasks have ended",
    );
  if (spec?.ingress)
    throw fieldError(
      "invalid",
      at,
      `network ${name} is reserved for published ports`,
      "Omit it: services that publish ports are attached to it automatically",
    );
  if (spec?.configOnly)
    throw fieldError(
      "invalid",
      at,
      `network ${name} is config-only: nothing can be attached to it`,
      `Use a network that was created from it (tsctl network create --config-from ${name})`,
    );
};

/** Throws unless pinned addresses are in a subnet of the network. `checkPins` checks whether they are free. */
export const checkPinned = (at: string, config: NetworkAttachmentConfig, { spec, subnets }: Network): void => {
  for (const family of ["ipv4", "ipv6"] as const)
    for (const address of config[family]) {
      if (usesLanAddresses(spec))
        throw fieldError(
          "invalid",
          `${at}.${family}`,
          `the addresses of network ${specName(spec)} come from the LAN`,
          "Leave it out. To get a certain address, set a MAC and reserve the address for it on the DHCP server",
        );
      if (!subnets.some((s) => contains(s.subnet, address)))
        throw fieldError(
          "invalid",
          `${at}.${family}`,
          coded("outside_subnets", { address, network: specName(spec) }),
          `Use an address of ${subnets.map((s) => s.subnet).join(" or ") || "a network that has subnets"}`,
        );
    }
};

/**
 * Checks the networks and replaces their names by ids. Returns the default network if none is given. Throws
 * TswarmError: invalid, not_found, conflict (being removed).
 * @param node id of the only node that may run the tasks, if there is one
 */
export const resolveNetworks = (
  tx: ReadTx,
  networks: readonly NetworkAttachmentConfig[],
  ports: readonly PortConfig[],
  node = "",
): NetworkAttachmentConfig[] => {
  // As in Docker, the default bridge gives containers without networks access to the outside. The ingress network does
  // so too.
  if (networks.length === 0 && ingressPorts(ports).length > 0) return [];
  if (networks.length === 0)
    return [NetworkAttachmentConfig.fromPartial({ target: resolveNetwork(tx, DEFAULT_NETWORK).id })];
  const seen = new Set<string>();
  return networks.map((config, i) => {
    const at = `task.networks[${i}]`;
    const network = resolveNetwork(tx, config.target, at, node);
    const { id, spec } = network;
    checkTarget(tx, at, network, node);
    checkPinned(at, config, network);
    if (seen.has(id)) throw fieldError("invalid", at, `network ${config.target} is named twice`, "Name it once");
    seen.add(id);
    if (networks.length > 1 && driverProperties(spec?.driver).interfaces !== "own")
      throw fieldError(
        "invalid",
        at,
        coded("exclusive_network", { name: config.target, driver: spec!.driver }),
        "Use it alone, or omit it",
      );
    return { ...config, target: id };
  });
};

/** A port that is published on one host address needs a network with the same address family. */
const checkHostIps = (spec: ServiceSpec, networks: readonly Network[], ingress: Network | undefined): void => {
  const bridges = networks.filter((network) => driverProperties(network.spec?.driver).takesHostPorts);
  for (const [i, { hostIp, mode }] of spec.ports.entries()) {
    if (hostIp === "" || networks.some((network) => driverProperties(network.spec?.driver).interfaces === "node"))
      continue;
    const ingressNetworks = ingress === undefined ? [] : [ingress];
    const candidates = mode === PortMode.HOST && bridges.length > 0 ? bridges : ingressNetworks;
    const family = familyOf(hostIp);
    if (candidates.some((network) => (family === 4 ? network.spec?.ipv4 : network.spec?.ipv6))) continue;
    const names = candidates.map((network) => specName(network.spec)).join(", ");
    throw fieldError(
      "invalid",
      `ports[${i}].hostIp`,
      `${hostIp} is IPv${family}, but network ${names} has no IPv${family}`,
      `Use an IPv${family === 4 ? 6 : 4} address, or omit it`,
    );
  }
};

/**
 * Checks that the spec's published ports and sysctls are possible on its networks. Throws TswarmError: invalid,
 * not_found (no ingress network).
 */
export const checkOnNetworks = (tx: ReadTx, spec: ServiceSpec): void => {
  const networks = (spec.task?.networks ?? []).map(({ target }) => resolveNetwork(tx, target));
  const drivers = networks.map((network) => network.spec?.driver ?? "");
  checkPortsOnDrivers(spec.ports, drivers);
  checkSysctlsOnDrivers(spec.task?.container, drivers);
  const ingress = tx.ingressNetwork();
  if (needsIngress(tx, spec.task, spec.ports) && ingress === undefined)
    throw fieldError(
      "not_found",
      "ports",
      "there is no ingress network for published ports",
      "Create one with `tsctl network create --ingress ingress`",
    );
  checkHostIps(spec, networks, ingress);
};

/**
 * The spec of tasks without what does not concern running containers: how their image was pulled, the labels of new
 * volumes, the order of mounts, and aliases, which the nodes take from the service.
 */
const concerningRunning = (task: TaskSpec | undefined): TaskSpec | undefined => {
  if (task?.container === undefined) return task;
  // `docker service update` sorts the mounts, and `docker stack deploy` does not.
  const sorted = task.container.mounts.toSorted((a, b) => (a.target < b.target ? -1 : 1));
  const mounts = sorted.map((mount) => ({ ...mount, labels: {} }));
  const container = {
    ...withPlainName(task.container),
    mounts,
    pullPolicy: PullPolicy.PULL_MISSING,
    registryAuth: undefined,
  };
  // Docker's clients send empty resources where tsctl sends none.
  const [limits, reservations] = [task.limits, task.reservations].map((given) => Resources.fromPartial(given ?? {}));
  return {
    ...task,
    container,
    limits,
    reservations,
    networks: task.networks.map((network) => ({ ...network, aliases: [] })),
  };
};

/** Each slot has had a container of the current version. Otherwise its tasks may wait for other credentials. */
const isPrepared = (tx: ReadTx, service: Service): boolean => {
  const hadContainer = (task: Task): boolean =>
    observed(task) >= TaskState.TASK_READY && observed(task) !== TaskState.TASK_REJECTED;
  const slots = [...slotsOf({ tx, service }, tx.tasksOfService(service.id)).values()];
  return slots.every(({ current }) => current.some(hadContainer));
};

/**
 * Whether the change requires new tasks. Routes and ports in mode ingress can change without: they are configured on the nodes,
 * and tasks only need an attachment to the ingress network.
 */
const needsNewTasks = (tx: ReadTx, service: Service, spec: ServiceSpec): boolean => {
  const before = service.spec;
  const [task, taskBefore] = [spec.task, before?.task].map(withoutLiveSettings);
  const former = routedPorts(before?.routes ?? []);
  const hasMoved = former.length > 0 && !routedPorts(spec.routes).some((port) => former.includes(port));
  return (
    (hasMoved && tx.tasksOfService(service.id).some((each) => isLive(each) && missesRoutes(each, spec.routes))) ||
    !sameData(concerningRunning(task), concerningRunning(taskBefore)) ||
    !samePorts(hostPorts(spec.ports), hostPorts(before?.ports ?? [])) ||
    needsIngress(tx, spec.task, spec.ports, spec.routes) !==
      needsIngress(tx, before?.task, before?.ports ?? [], before?.routes) ||
    (!sameData(task?.container, taskBefore?.container) && !isPrepared(tx, service))
  );
};

/** The spec as it is stored: validated, with defaults, networks as ids and the image pinned to a digest. */
const storedSpec = (
  tx: ReadTx,
  given: ServiceSpec | undefined,
  before: Service | undefined,
  { answers, restored }: Pick<ServiceInput, "answers" | "restored">,
  now: number,
): PinnedSpec => {
  const checked = withFullPeers(tx, withinAutoscale(checkServiceSpec(given), before?.spec));
  refusePrivileged(tx, checked.task!);
  const kept = restored?.imagePlatforms.get(specName(checked));
  const { spec, imagePlatforms } = kept
    ? { spec: checked, imagePlatforms: kept }
    : pinImages(tx, checked, before, answers);
  const task = spec.task!;
  const container = task.container!;
  const hasOnlyIngress = task.networks.length === 0 && spec.routes.length > 0;
  const networks = hasOnlyIngress ? [] : resolveNetworks(tx, task.networks, spec.ports);
  const routes = resolveUsers(tx, resolveCertificates(tx, spec.routes, before?.spec?.routes ?? [], now), before);
  const files = {
    secrets: resolveReferences(tx, "secret", container.secrets),
    configs: resolveReferences(tx, "config", container.configs),
  };
  const named = { ...task, networks, container: { ...container, ...files } };
  // Scaling replaces no tasks.
  const isScaled = before !== undefined && spec.replicas !== before.spec?.replicas;
  const resolved = { ...spec, routes, task: isScaled ? named : withPresentSecrets(tx, named) };
  const stored = withHostBinding(tx, resolved);
  checkOnNetworks(tx, stored);
  checkRoutable(tx, stored);
  checkWildcards(tx, stored.routes, before?.spec?.routes ?? []);
  checkServiceUsers(tx, stored.task!, before?.spec?.task);
  return { spec: stored, imagePlatforms };
};

/**
 * Warns if an update with order start-first can block: the new task needs a node where the old task does not occupy its
 * port or its place.
 */
const startFirstWarnings = (tx: ReadTx, service: Service): string[] => {
  if (!insistsOnStartFirst(service)) return [];
  const spec = service.spec!;
  const warnings: string[] = [];
  const fixed = hostPorts(spec.ports).filter(({ published }) => published !== 0);
  if (fixed.length > 0)
    warnings.push(
      `port ${fixed[0]!.published} is published in mode host with update order start-first: updates wait for a node ` +
        "without a task of the service. Use stop-first if every node has one",
    );
  const mostOnNode = spec.task?.placement?.maxReplicasPerNode ?? 0;
  if (mostOnNode > 0 && spec.replicas >= mostOnNode * tx.count("node"))
    warnings.push(
      `${spec.replicas} replicas, at most ${mostOnNode} on each node, with update order start-first: no node has ` +
        "room for a new task, so updates wait for another node. Use stop-first",
    );
  return warnings;
};

/** Warnings about a service that was accepted. */
export const serviceWarnings = (tx: ReadTx, service: Service, answers?: RegistryAnswers): string[] => {
  const { id, spec, ports } = service;
  const listening = ingressPorts(ports).flatMap(listenersIn(tx));
  return [
    ...imageWarnings(tx, spec!.task!.container!, answers),
    ...enforcementWarnings(tx, spec!.task),
    ...startFirstWarnings(tx, service),
    ...volumeWarnings(tx, spec!),
    ...avoidWarnings(tx, spec!),
    ...canaryWarnings(tx, service),
    ...updateWarnings(tx, service),
    ...silenceWarnings(tx, [spec]),
    ...policyWarnings(tx, [{ id, spec, ports }]),
    ...openPortWarnings(tx, spec!),
    ...addressWarnings(tx, ports),
    ...routeWarnings(tx, [spec]),
    ...listening.map(({ text }) => `${text}, so that node accepts no connections for the service`),
  ];
};

export type ServiceInput = {
  readonly spec: ServiceSpec | undefined;
  readonly answers?: RegistryAnswers;
  /** See `allocateVips`. */
  readonly lastAddresses?: Map<string, string>;
  /**
   * The ids of existing services that change in this transaction, and may exchange routes. The caller must then call
   * `refuseRouteConflicts` when it has written all.
   */
  readonly together?: ReadonlySet<string>;
  readonly isDeployment?: boolean;
  readonly restored?: Restored;
};

/**
 * Creates a service. Throws TswarmError: invalid, name_conflict, not_found (network, image), conflict (published port
 * in use), exhausted (no address for a VIP, no port), forbidden (privileged).
 */
export const createService = (tx: Tx, ctx: WriteContext, input: ServiceInput): Service => {
  const id = ctx.newId();
  const checked = checkServiceSpec(input.spec && withName(input.spec, id));
  const name = checked.annotations!.name;
  const existing = tx.serviceByName(name);
  if (existing?.pendingDelete) giveUpName(tx, existing);
  else if (existing !== undefined)
    throw fieldError(
      "name_conflict",
      "annotations.name",
      nameTaken("service", specName(existing.spec), existing.id),
      "Choose another name, or update that service",
    );
  const { spec, imagePlatforms } = storedSpec(tx, checked, undefined, input, ctx.now);
  if (input.together === undefined) refuseRouteConflicts(tx, { id, spec });
  checkPins(tx, spec, "");
  const vips = allocateVips(tx, spec, [], input.lastAddresses);
  const allocated = allocateServicePorts(tx, spec, [], id);
  const created = Service.fromPartial({
    id,
    spec,
    ...newWaits(spec),
    mayComplete: isJob(spec) ? undefined : mayCompleteWith(input.spec!),
    imagePlatforms,
    specVersion: 1,
    data: dataOfNewService(tx, spec),
    vips,
    ...allocated,
  });
  if (!input.restored) checkData(tx, undefined, created);
  checkServiceEnforceable(tx, created);
  return store(tx, "service", rescheduled(undefined, created, ctx.now));
};

const withName = (spec: ServiceSpec, id: string): ServiceSpec => {
  if (specName(spec) !== "") return spec;
  const name = generatedName(spec.task?.container?.image ?? "", id);
  return { ...spec, annotations: { labels: {}, ...spec.annotations, name } };
};

/**
 * Frees the name of a service that is being removed for a new service. The removal can take days if one of its tasks is
 * on a node that is down.
 */
const giveUpName = (tx: Tx, service: Service): void =>
  tx.put("service", {
    ...service,
    spec: { ...service.spec!, annotations: { ...service.spec!.annotations!, name: "" } },
  });

/**
 * Gives a service a new spec, or its previous one with `rollback`. Tasks are only replaced if the change requires it;
 * spec_version counts these changes. VIPs on unchanged networks and published ports are kept.
 */
export const updateService = (
  tx: Tx,
  ctx: WriteContext,
  input: ServiceInput & { readonly id: string; readonly version: number; readonly rollback: boolean },
): Service => {
  const service = resolveService(tx, input.id);
  if (service.pendingDelete)
    throw fieldError("conflict", "service", `${specName(service.spec)} is being removed`, "Create it again");
  checkVersion("service", service.meta?.version ?? 0, input.version);
  const { spec, imagePlatforms } = input.rollback
    ? {
        ...service,
        spec: withSharedCertificates(tx, specToRestore(tx, service), input.together ?? new Set([service.id])),
      }
    : storedSpec(tx, input.spec, service, input, ctx.now);
  const obstacle =
    input.rollback && !input.together && hasCandidate(service) ? passwordObstacle(tx, service, spec) : undefined;
  if (obstacle !== undefined) throw fieldError("conflict", "rollback", obstacle.reason, obstacle.remedy);
  const name = specName(service.spec);
  if (specName(spec) !== name)
    throw fieldError("invalid", "annotations.name", coded("no_rename", { kind: "service" }), `Keep the name ${name}`);
  if (spec.serviceMode !== service.spec?.serviceMode)
    throw fieldError("invalid", "serviceMode", coded("immutable", {}), "Remove the service and create it again");
  if (input.together === undefined) refuseRouteConflicts(tx, { id: service.id, spec });
  checkPins(tx, spec, service.id);
  const changed = needsNewTasks(tx, service, spec);
  const options = {
    changed,
    now: ctx.now,
    isDeployment: input.isDeployment,
    restoresRelease: input.restored !== undefined,
  };
  const status = (): UpdateStatus | undefined => {
    // All tasks of a job run again at once. No updater reports the progress.
    if (isJob(spec)) return undefined;
    if (input.rollback) return begin(UpdateState.UPDATE_ROLLBACK_STARTED, ctx.now);
    return statusAfter(tx, service, spec, options);
  };
  const isServer = (changed || spec.replicas !== service.spec!.replicas) && hasRunningTask(tx, service.id);
  const asked =
    input.rollback || input.restored
      ? service.mayComplete
      : mayCompleteAfter(service, input.spec!, input.isDeployment === true);
  const mayComplete = isServer ? undefined : asked;
  const updated: Service = {
    ...service,
    spec,
    imagePlatforms,
    previousSpec: input.rollback ? undefined : formerSpec(service, spec, changed),
    mayComplete,
    movedPorts: movedPortsAfter(service, spec),
    rotation: input.rollback ? service.rotation : rotationAfter(tx, service, spec, options),
    lostData: changed || (spec.replicas === 0 && service.spec?.replicas !== 0) ? undefined : service.lostData,
    specVersion: service.specVersion + (changed ? 1 : 0),
    vips: allocateVips(tx, spec, service.vips, input.lastAddresses),
    ...allocateServicePorts(tx, spec, service.ports, service.id),
    updateStatus: status(),
  };
  if (!input.rollback && !input.restored) {
    refuseUnsharedTraffic(service, updated);
    checkData(tx, service, updated);
  } else checkRollbackData(tx, service, updated);
  // A rollback must be possible whatever the tasks are like that it replaces.
  const enforced = (of: Service): unknown => [liveSettings(of), of.spec?.task?.networks];
  checkServiceEnforceable(
    tx,
    updated,
    !((input.rollback || input.restored) && changed) && !sameData(enforced(updated), enforced(service)),
  );
  if (changed && !input.rollback && !input.restored) discountEarlierRuns(tx, updated);
  const waits = waitsAfter(service, updated, input.isDeployment === true);
  const written = input.rollback ? afterRollback(tx, service, updated) : { ...updated, ...waits };
  return store(tx, "service", rescheduled(service, written, ctx.now));
};

/**
 * Begins the removal of a service. Lists don't show it any more. The orchestrator deletes it when its tasks have ended.
 */
export const removeService = (tx: Tx, ctx: WriteContext, input: { readonly ref: string }): Service => {
  const service = resolveService(tx, input.ref);
  if (service.pendingDelete) return service;
  keepDeclarations(tx, service);
  recordRemoval(tx, service, ctx.now);
  return store(tx, "service", { ...service, pendingDelete: true });
};
