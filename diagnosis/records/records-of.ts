// Converts objects of the cluster to records for the page.

import { ownValue } from "#base/own-value.ts";
import { nodeNetworkOf } from "#diagnosis/records/node-network.ts";
import { waitsOf } from "#diagnosis/records/task-waits.ts";
import { connectsContainers, overlayOptions, protectsContainers } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { type DoctorResponse, type Event, RolloutPhase, type ServiceView } from "#proto/gen/control.ts";
import type { FaultEnd, FaultSpec } from "#proto/gen/fault.ts";
import type { QuorumManager, QuorumStatusResponse, VolumeWait } from "#proto/gen/quorum.ts";
import type { RouteStatus } from "#proto/gen/route_status.ts";
import {
  type BackupSeries,
  type BudgetWait,
  FailureAction,
  type Network,
  type Node,
  RestartCondition,
  type Service,
  type Task,
  type TaskSpec,
  TaskState,
  type UpdateConfig,
  UpdateOrder,
  type VolumeRestore,
} from "#proto/gen/types.ts";
import { isAutoscaled } from "#proto/model/autoscale.ts";
import { isFailing, isUnsaved, lateAt, seriesText } from "#proto/model/backup.ts";
import { hasFailedCheck, unsavedImages } from "#proto/model/backup-checks.ts";
import { isObserved } from "#proto/model/canary.ts";
import { CERTIFICATE_FAILURES, isLocalName } from "#proto/model/certificate.ts";
import { isAtRest } from "#proto/model/container.ts";
import { writtenByService } from "#proto/model/data.ts";
import { faultEffects, faultTarget, isAtEnd } from "#proto/model/fault.ts";
import { componentErrors, diskWarningText, isReady, nodeAvailability, nodeRole, nodeState } from "#proto/model/node.ts";
import { nodeName, objectName, specName, stackOf } from "#proto/model/object-names.ts";
import { routeUrl } from "#proto/model/route.ts";
import { secretVersionsOf } from "#proto/model/secret-versions.ts";
import {
  isBetweenRuns,
  isJob,
  isPaused,
  isRollback,
  modeName,
  replicaCounts,
  shownStatusOf,
  showsRotation,
} from "#proto/model/service.ts";
import { hasEnded, isAssigned, isRunning, isStandalone, isUnhealthy, observed, statusTime } from "#proto/model/task.ts";
import { PROGRAM_ENDED, withoutTaskPrefix } from "#proto/model/task-error.ts";
import { shownReason } from "#proto/model/task-reasons.ts";
import { authorText } from "#proto/model/user.ts";
import { volumesText } from "#proto/model/volume-move.ts";
import { protocolName } from "#specs/network/ports.ts";
import { deniesByDefault } from "#specs/policy/workload.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";

/** Why the node is not as it should be, or "". It may have left the cluster on purpose. */
const problemOf = (node: Node): string => {
  if (isReady(node)) return componentErrors(node).join("; ");
  return node.status?.left ? "" : node.status?.message || "not ready";
};

export const nodeRecord = (node: Node) => {
  const { status, description } = node;
  const warning = isReady(node) ? description?.diskWarning : undefined;
  const secondHosts = node.secondHosts.flatMap(({ addr, since, accepted }) =>
    accepted ? [] : { address: addr, since },
  );
  return {
    name: nodeName(node),
    role: nodeRole(node),
    availability: nodeAvailability(node),
    /** ms; set while its drain has a deadline */
    ...(node.drainDeadline > 0 && { drainDeadline: node.drainDeadline }),
    state: nodeState(node),
    isReady: isReady(node),
    /** Why the node is not ready, or which components of its agent fail. */
    problem: problemOf(node),
    /** Set while the node is down, but its containers may still serve. "unproven": a loss of its host is not certain. */
    ...(status?.silence && { silence: status.silence.hostAnswers ? ("host answers" as const) : ("unproven" as const) }),
    /** ms; last change of the state */
    since: status?.since ?? 0,
    address: status?.addr ?? "",
    ...nodeNetworkOf(node),
    agent: description?.engineVersion ?? "",
    kernel: description?.kernel ?? "",
    /** Set while a ready node should have a proxy. `error` is empty if it serves. */
    ...(isReady(node) && description?.proxy && { proxy: { error: description.proxy.error } }),
    /** Set while other hosts are refused because they have the node's identity. `since` is in ms. */
    ...(secondHosts.length > 0 && { secondHosts }),
    /** Set while resources of a ready node are overloaded. `since` is in ms. */
    ...(isReady(node) && description?.pressures && { pressures: description.pressures.items }),
    /** Set while a disk of a ready node is filling up. `since` is in ms. */
    ...(warning && { diskWarning: { text: diskWarningText(warning), since: warning.since } }),
  };
};

export const networkRecord = (network: Network) => {
  const { spec, subnets, vni, predefined } = network;
  return {
    name: objectName(network),
    driver: spec?.driver ?? "",
    /** The interface of the node that the containers share, for macvlan and ipvlan. */
    parent: spec?.options.parent ?? "",
    subnets: subnets.map(({ subnet }) => subnet),
    vni,
    /** Empty if packets are not encrypted. */
    cipher: overlayOptions(spec?.options ?? {}).cipher ?? "",
    /** It carries connections to published ports. */
    isIngress: spec?.ingress ?? false,
    /** Its options let containers connect to each other. */
    isConnecting: connectsContainers(spec?.options ?? {}),
    /** Its containers can't be reached from other networks. */
    isProtected: protectsContainers(spec?.options ?? {}) && !driverProperties(spec?.driver).needsParent,
    ...(deniesByDefault(network) && { deniesByDefault: true }),
    /** It exists in every cluster. */
    isPredefined: predefined,
    /** ms */
    createdAt: network.meta?.createdAt ?? 0,
  };
};

const ON_FAILURE: Readonly<Partial<Record<FailureAction, string>>> = {
  [FailureAction.FAILURE_PAUSE]: "pause after failures",
  [FailureAction.FAILURE_ROLLBACK]: "roll back after failures",
  [FailureAction.FAILURE_CONTINUE]: "continue after failures",
};

const policyText = ({ parallelism, order, failureAction }: UpdateConfig): string =>
  [
    parallelism === 0 ? "all at once" : `${parallelism} at a time`,
    order === UpdateOrder.START_FIRST ? "start-first" : "stop-first",
    ON_FAILURE[failureAction],
  ].join(", ");

export const updateRecord = (service: Service) => {
  const { spec, previousSpec } = service;
  const [updateStatus, rotated] = [shownStatusOf(service), showsRotation(service)];
  if (!updateStatus?.startedAt) return null;
  const { state, startedAt, completedAt, message } = updateStatus;
  const config = spec && withEffectivePolicies(service)[isRollback(state) ? "rollback" : "update"];
  return {
    /** Whether it restores the settings from before an update. */
    isRollback: isRollback(state),
    /** Set if it is the rotation of a secret, which a rollback does not undo. */
    ...(rotated && { isRotation: true, secret: service.rotation!.secret }),
    /** The image before the update. Empty for rollbacks. */
    from: isRollback(state) ? "" : ((rotated ? spec : previousSpec)?.task?.container?.image ?? ""),
    to: spec?.task?.container?.image ?? "",
    /** ms */
    startedAt,
    /** ms; 0 while it is in progress */
    endedAt: completedAt,
    isPaused: isPaused(state),
    /** Set if it continues by itself when its obstacle is gone. */
    ...(updateStatus.resumeMessage !== undefined && { resumes: true }),
    /** Why it was paused or rolled back. */
    message,
    policy: config === undefined ? "" : policyText(config),
  };
};

const FAILED_PHASES: readonly RolloutPhase[] = [RolloutPhase.ROLLOUT_FAILED, RolloutPhase.ROLLOUT_BLOCKED];

/** `completed`: tasks that have completed and are not started again. They count towards `desired`. */
const countsOf = (view: ServiceView) => {
  const { running, completed, total } = replicaCounts(view);
  return { running, completed, desired: total };
};

/** The directions that the network policy of a service or standalone container restricts, and its bandwidth. */
export const restrictionsOf = ({ policy, ingressBits, egressBits }: Partial<TaskSpec> = {}) => ({
  ...(Boolean(ingressBits || egressBits) && { isLimited: true }),
  ...(policy?.allowFrom && { hasAllowFrom: true }),
  ...(policy?.allowTo && { hasAllowTo: true }),
});

const runsOf = ({ spec, runs, waitsFor }: Service) => {
  const completions = spec?.dependsOn.flatMap(({ service, completed }) => (completed ? service : [])) ?? [];
  const { count = 0, since = 0, reason = "", info } = runs?.skipped ?? {};
  return {
    /** Set if its tasks are not started again after their end, as those of a migration. */
    ...((isJob(spec) || spec?.task?.restart?.condition === RestartCondition.RESTART_NONE) && { runsOnce: true }),
    /** Set while it waits for other services. `completions`: the names of those that it needs to complete. */
    ...(waitsFor !== "" && { waits: { completions } }),
    /** Set while its latest scheduled times had no run. `since` is in ms. See proto/model/event-info.ts for the code. */
    ...(count > 0 && { skipped: { count, since, reason, code: info?.code ?? "" } }),
    /** Set while each run is stopped by the next one. `since` is in ms. */
    ...(runs?.replaced && { replaced: runs.replaced }),
  };
};

const trafficOf = (service: Service) => {
  const { spec, updateStatus, autoscaleStatus } = service;
  const undecided = isObserved(service) && updateStatus!.canary!.undecided;
  const missing = isAutoscaled(spec) && autoscaleStatus?.missing;
  return {
    /** Why its canary has no verdict. */
    ...(undecided && { undecidedCanary: undecided }),
    /** What its autoscaling lacks. */
    ...(missing && { missingLoad: missing }),
  };
};

const secretsOf = (service: Service): { readonly secretVersions?: Record<string, string> } => {
  const secretVersions = secretVersionsOf(service);
  return secretVersions ? { secretVersions } : {};
};

const separatesWriters = ({ spec, data }: Service): boolean => {
  if (!spec?.task?.placement?.maxReplicasPerNode) return false;
  return writtenByService({ spec, data }).some((source) => !source.includes(".Task."));
};

export const serviceRecord = (service: Service, view: ServiceView) => ({
  name: specName(service.spec),
  /** The name of its stack. May be empty. */
  stack: stackOf(service),
  image: service.spec?.task?.container?.image ?? "",
  mode: modeName(service.spec?.serviceMode),
  /** ms */
  createdAt: service.meta?.createdAt ?? 0,
  networks: service.spec?.task?.networks.map(({ target }) => target) ?? [],
  /** Virtual IPs by network id. */
  addresses: Object.fromEntries(service.vips.map(({ networkId, ipv4, ipv6 }) => [networkId, ipv4 || ipv6])),
  ports: service.ports.map(({ published, target, protocol }) => ({
    published,
    target,
    protocol: protocolName(protocol),
  })),
  /** The latest release of its stack, if that can be rolled back. `deployedAt` is in ms. */
  ...(view.lastRelease && { release: { number: view.lastRelease.number, deployedAt: view.lastRelease.deployedAt } }),
  /** The tasks of the current settings have this version. */
  version: service.specVersion,
  ...countsOf(view),
  ...restrictionsOf(service.spec?.task),
  updated: view.rollout?.updated ?? 0,
  /** It does not change any more, and not all of its tasks run. */
  hasFailed: FAILED_PHASES.includes(view.rollout?.phase ?? RolloutPhase.ROLLOUT_WORKING),
  /** It is a job with a schedule, and waits for its next run. */
  isBetweenRuns: isBetweenRuns(service),
  ...runsOf(service),
  ...trafficOf(service),
  ...secretsOf(service),
  /** Set if only its limit of replicas for each node keeps them from writing to the same files. */
  ...(separatesWriters(service) && { separatesWriters: true }),
  /** Its update is held back, and its stable revision needs this secret. */
  ...(view.rollout?.removedSecret && { removedSecret: view.rollout.removedSecret }),
  /** Set if the rotation of a secret is paused. `since` is in ms. */
  ...(service.rotation &&
    isPaused(service.rotation.status!.state) && {
      pausedRotation: {
        error: service.rotation.status!.message,
        since: service.rotation.status!.completedAt,
        secret: service.rotation.secret,
        ...(service.rotation.status!.resumeMessage !== undefined && { resumes: true }),
      },
    }),
  /** Why its update can't be rolled back now, and what helps. */
  ...(view.rollbackRefusal && { rollbackRefusal: view.rollbackRefusal }),
  /** Set if the node with these volumes was removed. `at` is in ms. */
  ...(service.lostData && {
    lostData: { node: service.lostData.node, volumes: service.lostData.volumes, at: service.lostData.at },
  }),
  /** Bytes that each task may use. 0: no limit */
  memoryLimit: service.spec?.task?.limits?.memoryBytes ?? 0,
  /** Why tasks don't run, the most frequent reason first. */
  reasons: view.rollout?.reasons.map(({ error }) => withoutTaskPrefix(error)) ?? [],
  update: updateRecord(service),
});

/** See `RouteStatus` in proto/v1/route_status.proto. */
export const routeRecord = ({ route, certificate, ...status }: RouteStatus) => {
  const { certificate: secret, certificateId: _, basicAuthId: __, ...settings } = route!;
  // Later managers may have further codes.
  const { remedy } = ownValue(CERTIFICATE_FAILURES, certificate?.failure?.code ?? "") ?? CERTIFICATE_FAILURES.failed;
  return {
    ...settings,
    ...status,
    url: routeUrl(route!),
    /** The name of the secret with its certificate, or empty. */
    secret,
    /** No public authority signs its host. */
    isLocal: isLocalName(settings.host),
    certificate: certificate && { ...certificate, failure: certificate.failure && { ...certificate.failure, remedy } },
  };
};

const shownState = (task: Task) => {
  const state = observed(task);
  if (state === TaskState.TASK_RUNNING) return isUnhealthy(task) ? "unhealthy" : "running";
  if (!hasEnded(task)) return isAssigned(task) ? "starting" : "waiting";
  if (state === TaskState.TASK_COMPLETE) return "completed";
  return state === TaskState.TASK_SHUTDOWN || state === TaskState.TASK_REMOVE ? "stopped" : "failed";
};

const wasReplacedAfterItsEnd = ({ status, desiredState }: Task): boolean =>
  status?.state === TaskState.TASK_COMPLETE && desiredState > TaskState.TASK_COMPLETE;

/** The restart policy allows no other attempt. A container that a user has killed is not restarted either. */
const hasGivenUp = ({ spec, status }: Task): boolean =>
  status?.state === TaskState.TASK_FAILED &&
  spec?.restart?.condition === RestartCondition.RESTART_ON_FAILURE &&
  spec.restart.maxAttempts > 0 &&
  status.restarts >= spec.restart.maxAttempts;

const healthError = (task: Task): string => {
  const output = task.status?.health?.results.at(-1)?.output.trim();
  return isUnhealthy(task) && !hasEnded(task) ? `unhealthy: ${output || "the health check fails"}` : "";
};

/** How often a standalone container has ended, and why the last time. Its node restarts it, so it stays the same task. */
const restartsOf = (task: Task) => {
  const { restarts = 0, restartReason = "" } = task.status ?? {};
  if (restarts === 0) return { failures: 0, error: "" };
  if (hasEnded(task)) return { failures: hasGivenUp(task) ? restarts + 1 : 0, error: "" };
  return {
    failures: restarts,
    error: withoutTaskPrefix(restartReason) || "the program ends with exit code 0",
  };
};

/** The same for the tasks of services, which the managers replace. */
const replacementsOf = (task: Task) => ({
  failures: task.attempts,
  error: wasReplacedAfterItsEnd(task) ? PROGRAM_ENDED : "",
});

/** What keeps the task from the node that comes closest, see control-plane/scheduler/obstacle.ts. */
const obstacleOf = ({ status }: Task) => {
  const { filter, node = "", subject = "" } = status?.errorInfo?.args ?? {};
  return filter !== undefined && { obstacle: { filter, node, subject } };
};

const reasonsOf = ({ createReason, stopReason }: Task): { createReason?: string; stopReason?: string } => ({
  ...(createReason && { createReason: createReason.text }),
  ...(stopReason && { stopReason: stopReason.text }),
});

export const taskRecord = (task: Task) => {
  const { failures, error } = isStandalone(task) ? restartsOf(task) : replacementsOf(task);
  return {
    name: task.name,
    /** Empty for a standalone container. */
    service: task.serviceId,
    /** The tasks that replace each other have the same slot. */
    slot: task.slot,
    /** Empty until the scheduler has chosen a node. */
    node: task.nodeId,
    state: shownState(task),
    /** The cluster wants it to run. Otherwise it is being stopped, or kept as a record of its end. */
    // The tasks of jobs should end by themselves.
    isWanted: task.desiredState <= TaskState.TASK_COMPLETE && (failures > 0 || !isAtRest(task)),
    error: withoutTaskPrefix(task.status?.error) || healthError(task) || error,
    /** See proto/model/task-error.ts. May be empty. */
    errorCode: (task.status?.errorInfo ?? task.status?.restartInfo)?.code ?? "",
    /** Why it can't leave its drained node. */
    ...(task.drainError && isRunning(task) && { drainError: task.drainError }),
    ...(task.vpn && { isVpnClient: true }),
    ...reasonsOf(task),
    ...obstacleOf(task),
    ...waitsOf(task),
    ...restrictionsOf(task.spec),
    /** Its node could not create its container. */
    isRejected: observed(task) === TaskState.TASK_REJECTED,
    /** Its node was restarted or lost, so its program is not to blame. */
    ...((task.status?.nodeRestarted || observed(task) === TaskState.TASK_ORPHANED) && { endedWithNode: true }),
    image: task.spec?.container?.image ?? "",
    version: task.specVersion,
    /** Addresses by network id. */
    addresses: Object.fromEntries(
      task.attachments.map(({ networkId, ipv4, ipv6 }) => [networkId, (ipv4 || ipv6).split("/")[0]!]),
    ),
    /** ms; last change of the state */
    since: (shownState(task) === "unhealthy" && task.status?.health?.failingSince) || statusTime(task),
    /** ms */
    createdAt: task.meta?.createdAt ?? 0,
    /** ms; the restart policy delays the task until then */
    startAfter: task.startAfter,
    /** How many tasks of this slot have ended on their own since `failingSince`, or how often a standalone container has. */
    failures,
    /** ms; 0: unknown */
    failingSince: task.attemptsSince,
  };
};

/** `at` is in ms. `user` has caused it, and may be empty. `code` is what `reason` says, see proto/model/event-info.ts. */
export const eventRecord = (event: Event) => {
  const { at, type, action, id, name, service, node, image } = event;
  const reason = shownReason(event);
  const user = authorText(event);
  const { info } = event;
  return { at, type, action, id, name, reason, service, node, image, user, ...(info && { code: info.code }) };
};

/** When the manager was last heard of whose loss has ended the quorum. With a quorum, the first one that is missing. */
const missingSince = ({ members, voters, reachableVoters, needed }: QuorumStatusResponse): number => {
  const missing = members.filter(({ reachable }) => !reachable).sort((a, b) => a.heardAt - b.heardAt);
  if (reachableVoters < needed) return missing.filter(({ voter }) => voter)[voters - needed]?.heardAt ?? 0;
  return missing.find(({ heardAt }) => heardAt > 0)?.heardAt ?? 0;
};

const busStatus = ({ members }: QuorumStatusResponse) => members.find(({ leader }) => leader)?.own?.eventBus;

/** The ids of the nodes that have not connected to the present leader yet. */
const awaitedOf = ({ members }: QuorumStatusResponse): { awaitedNodes?: string[] } => {
  const awaitedNodes = members.find(({ leader }) => leader)?.own?.awaitedNodes ?? [];
  return awaitedNodes.length > 0 ? { awaitedNodes } : {};
};

/** A backup that fails or is late. `node` is an id, and times are in ms. */
const backupRecord = (series: BackupSeries) => ({
  volume: series.volume,
  subject: seriesText(series.id),
  node: series.nodeId,
  error: isFailing(series) ? series.failure!.reason : "",
  failingSince: series.failure?.since ?? 0,
  dueAt: series.dueAt,
  lateAt: lateAt(series),
  cleanupError: series.cleanupError,
  ...(isUnsaved(series) && { unsavedSince: series.meta?.createdAt ?? 0 }),
  ...(hasFailedCheck(series) && { verified: series.verified }),
  ...(unsavedImages(series).length > 0 && { unsavedImages: unsavedImages(series) }),
  ...(series.check && { check: series.check }),
});

const restoreRecord = ({ volume, series, message, meta }: VolumeRestore) => ({
  volume,
  subject: seriesText(series),
  reason: message,
  since: meta?.createdAt ?? 0,
});

/** The last snapshot of a volume whose node is not ready. `node` is an id, `owners` are names of services, and `at` is in ms. */
const strandedRecord = ({ volume, nodeId, last }: BackupSeries) => {
  const { id, at, owners } = last!;
  return { volume, node: nodeId, snapshot: id, at, owners: owners.map(({ service }) => service) };
};

const volumeWaitRecord = (work: VolumeWait): { subject: string; wait: BudgetWait } => ({
  subject: volumesText(work),
  wait: work.budgetWait!,
});

export const clusterRecord = (status: QuorumStatusResponse) => ({
  name: status.cluster?.spec?.name ?? "",
  term: status.term,
  index: status.commit,
  /** How many managers may fail before the quorum is lost. */
  canLose: status.canLose,
  managers: status.voters,
  hasQuorum: status.reachableVoters >= status.needed,
  /** ms; when the keys of encrypted networks were last changed. 0: never */
  keysSince: status.cluster?.encryption?.since ?? 0,
  /** Problems of the managers. */
  warnings: status.warnings.filter((text) => !status.advice.includes(text)),
  /** Their risks, while nothing has failed. */
  advice: status.advice,
  /** ms; when the quorum was lost, or else the first manager that is missing. 0: none is missing, or it is unknown */
  missingSince: missingSince(status),
  ...awaitedOf(status),
  ...(status.strandedBackups.length > 0 && { stranded: status.strandedBackups.map(strandedRecord) }),
  /** `node`: the name of the holder, or "". */
  ...(status.volumeLosses.length > 0 && {
    losses: status.volumeLosses.map(({ volume, service, node, at, snapshot }) => ({
      volume,
      service,
      node,
      at,
      snapshot,
    })),
  }),
  ...(status.missingVolumes.length > 0 && {
    missingVolumes: status.missingVolumes.map(({ name, nodeId, meta }) => ({
      name,
      nodeId,
      since: meta?.updatedAt ?? 0,
    })),
  }),
  ...(status.nodesWithUnknownVolumes.length > 0 && { nodesWithUnknownVolumes: status.nodesWithUnknownVolumes }),
  ...(status.floating.length > 0 && { floating: status.floating }),
  ...(status.troubledBackups.length > 0 && { backups: status.troubledBackups.map(backupRecord) }),
  ...(status.waitingRestores.length > 0 && { restores: status.waitingRestores.map(restoreRecord) }),
  ...(status.volumeTroubles.length > 0 && { volumeTroubles: status.volumeTroubles }),
  ...(status.volumeWaits.length > 0 && { volumeWaits: status.volumeWaits.map(volumeWaitRecord) }),
  ...(status.failingReceivers.length > 0 && { failingReceivers: status.failingReceivers }),
  /** Why the leader can't publish events on the event bus. Empty if it can, or if there is none. */
  busError: busStatus(status)?.error ?? "",
  /** ms; 0 without an error */
  busFailingSince: busStatus(status)?.failingSince ?? 0,
});

/** A connection counts as unanswered after a second, and a ping sooner. */
const NOTICED_DELAY_MS = 500;

/** A fault that a user has injected, by its id. @param since ms */
export const faultRecord = (
  spec: FaultSpec,
  since: number,
  tasks: ReadonlyMap<string, ReturnType<typeof taskRecord>>,
) => {
  /** `tasks` and `node` are ids. `node` may be empty. */
  const endOf = (end: FaultEnd | undefined, name = end?.name ?? "") => ({
    name,
    node: end?.nodeId ?? "",
    tasks: [...tasks].flatMap(([id, { service, node, slot }]) =>
      isAtEnd(end, { id, serviceId: service, nodeId: node, slot }) ? id : [],
    ),
  });
  return {
    from: endOf(spec.from),
    to: endOf(spec.to, faultTarget(spec)),
    /** `to` is a range of addresses. */
    isToPrefix: Boolean(spec.to?.prefix),
    /** 0: all */
    port: spec.port,
    /** Such as "5% loss, 80 ms delay". */
    effects: faultEffects(spec),
    /** It can make connections or pings fail. */
    isSevere: spec.partition || spec.refuse || spec.lossPpm + spec.rateBits > 0 || spec.delayMs >= NOTICED_DELAY_MS,
    since,
    endsAt: since + spec.durationMs,
  };
};

/** How a manager takes part in the quorum, by node id. */
export const managerRecord = ({ leader, reachable, lag, own }: QuorumManager) => ({
  isLeader: leader,
  isReachable: reachable,
  /** Number of log entries that it is behind. */
  lag,
  /** Median time of a disk sync; 0 if it is unknown. */
  syncMs: own?.syncP50Ms ?? 0,
});

/** How the kernel of a node differs from the cluster state, by node id. */
export const driftRecord = ({ notices, mtus, checked, findings, failingRequests }: DoctorResponse) => ({
  checked,
  /** By network id. */
  mtus,
  failingRequests,
  /** Upstream resolvers that fail. `taskId` is empty for those of the node. `since` is in ms. */
  resolvers: notices.flatMap(({ resolver, found, since }) => (resolver ? { ...resolver, found, since } : [])),
  /** The ids of tasks that can send past their `allow_to`. */
  unfiltered: notices.flatMap(({ unfilteredTaskId }) => unfilteredTaskId ?? []),
  differences: findings.filter(({ outcome }) => outcome !== "repaired"),
  /** Differences that were repaired in the last minutes. */
  repaired: findings.filter(({ outcome }) => outcome === "repaired"),
});
