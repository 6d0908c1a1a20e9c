// The table of all kinds of events, with the state changes that cause them. docs/reference/events.md is generated from
// it. Types and actions have the names of `docker events` where Docker has the event.

import type { ErrorInfo } from "#base/coded-text.ts";
import { sameData } from "#base/same-data.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import type { TableName } from "#control-plane/state/types.ts";
import type { Event } from "#proto/gen/control.ts";
import type { CanaryStatus } from "#proto/gen/traffic.ts";
import { MovePhase, NodeState, RestorePhase, type Service, TaskState, UpdateState } from "#proto/gen/types.ts";
import { eventReason } from "#proto/model/event-info.ts";
import { isDisconnected, nodeRole, stateOf } from "#proto/model/node.ts";
import { nodeNameOr, specName, stackOf } from "#proto/model/object-names.ts";
import { isInProgress, isPaused, shownStatusOf } from "#proto/model/service.ts";
import { hasEnded, isStoppedForBackup, isUnhealthy, isWanted, observed } from "#proto/model/task.ts";
import { withoutTaskPrefix } from "#proto/model/task-error.ts";
import { checkText, failedCheck } from "#proto/model/task-progress.ts";
import type { Change } from "./command.ts";
import { faultsOnlyIn } from "./fault-changes.ts";
import { heldOnlyIn } from "./floating-changes.ts";
import { containerOpened, networkOpened, serviceOpened } from "./openings.ts";
import { evictionReason, networkUpdateText, nodeUpdateText, serviceUpdateText, stopReason } from "./reasons.ts";
import { rightsChangeText, rightsText } from "./user-events.ts";

/** An event about another object than the changed one. */
export type OtherObject = Pick<Event, "id" | "name" | "reason"> &
  Partial<Pick<Event, "serviceId" | "service" | "stack">>;

type Reason = { readonly text: string; readonly info: ErrorInfo | undefined };

export type EventKind<T extends TableName = TableName> = {
  /** The type of the object. Events of standalone containers have the type `container` instead of `task`. */
  readonly type: string;
  readonly action: string;
  /** The meaning, for the reference. */
  readonly text: string;
  /** A normal step, of which a large deployment has thousands. These events are forgotten first. */
  readonly isRoutine?: true;
  /** Returns undefined if the change is no such event, else its reason, or the objects that it happened to. */
  readonly find: (change: Change<T>) => string | Reason | undefined | OtherObject[];
};

/** The kinds of one table. Their type is its name, unless they have another one. */
const kindsOf = <T extends TableName>(
  table: T,
  kinds: readonly (Omit<EventKind<T>, "type"> & { readonly type?: string })[],
): EventKind<T>[] => kinds.map((kind) => ({ type: table, ...kind }));

const updateState = (service: Service | undefined): UpdateState =>
  (service && shownStatusOf(service)?.state) ?? UpdateState.UPDATE_STATE_UNSPECIFIED;

/** The managers continue an update or rollback that only an obstacle has paused. */
const isResumed = (before: Service, after: Service): boolean =>
  isPaused(updateState(before)) &&
  isInProgress(updateState(after)) &&
  shownStatusOf(after)!.resumeMessage !== undefined;

/** The event happens when the service's update gets this state. */
const updateBecomes =
  (state: UpdateState) =>
  ({ before, after }: Change<"service">): string | undefined => {
    if (before === undefined || after === undefined || updateState(after) !== state) return undefined;
    if (updateState(before) === state) return undefined;
    if (isResumed(before, after)) return "it continues, because its obstacle is gone";
    // A completed rollback still has the message that says why it began.
    return state === UpdateState.UPDATE_ROLLBACK_COMPLETED ? "" : (shownStatusOf(after)?.message ?? "");
  };

/** The change restores the previous spec, which is no update by a user. */
const isRollback = ({ before, after }: Change<"service">): boolean =>
  updateState(after) === UpdateState.UPDATE_ROLLBACK_STARTED && updateState(before) !== updateState(after);

/** Only a rollback that a failure has caused has a message. One that continues keeps its version. */
const rollbackReason = (change: Change<"service">): string | Reason | undefined => {
  const message = updateBecomes(UpdateState.UPDATE_ROLLBACK_STARTED)(change);
  const isNewVersion = change.before?.specVersion !== change.after?.specVersion;
  return message && isNewVersion ? eventReason("update_failed", {}, message) : message;
};

/** A user has changed settings. Describing them takes long, so that is only done for the event itself. */
const isUpdate = (change: Change<"service">): boolean => {
  const [before, after] = [change.before?.spec, change.after?.spec];
  if (before === undefined || after === undefined || change.after?.pendingDelete) return false;
  return !isRollback(change) && !sameData(before, after);
};

/** The changed settings. If a rollout begins with them, an argument says so. */
const updateReason = (change: Change<"service">): Reason => {
  const { text, info } = serviceUpdateText(change.command.state, change.before!.spec!, change.after!.spec!);
  const isNewVersion = change.before!.specVersion !== change.after!.specVersion;
  const begins =
    updateState(change.after) === UpdateState.UPDATE_UPDATING &&
    (isNewVersion || updateState(change.before) !== UpdateState.UPDATE_UPDATING);
  return { text, info: begins ? { ...info!, args: { ...info!.args, "updatestate.new": "updating" } } : info };
};

/** The removal of services and networks begins with a mark. They are deleted when their last task has ended. */
const isRemoved = ({ before, after }: Change<"service" | "network">): boolean =>
  before !== undefined && !before.pendingDelete && (after === undefined || after.pendingDelete);

/** The status of the canary, if this field of it has got a new value. */
const canaryGets = (field: keyof CanaryStatus, { before, after }: Change<"service">): CanaryStatus | undefined => {
  const canary = after?.updateStatus?.canary;
  return before && canary?.[field] && canary[field] !== before.updateStatus?.canary?.[field] ? canary : undefined;
};

const SERVICE = kindsOf("service", [
  {
    action: "create",
    text: "A service was created.",
    find: ({ before, after }) => (before === undefined ? (after?.spec?.task?.container?.image ?? "") : undefined),
  },
  {
    action: "update",
    text: "Settings of a service were changed. If that requires new tasks, their rollout begins.",
    find: (change) => (isUpdate(change) ? updateReason(change) : undefined),
  },
  {
    action: "update_started",
    text: "The managers replace tasks without a change of settings, for example when a paused update continues.",
    find: (change) => {
      const started = updateBecomes(UpdateState.UPDATE_UPDATING)(change);
      return started === undefined || isUpdate(change) ? undefined : started;
    },
  },
  {
    action: "canary_started",
    text: "The tasks of a canary run, and get their share of the traffic.",
    find: (change) => (canaryGets("observedSince", change) ? change.after!.updateStatus!.message : undefined),
  },
  {
    action: "canary_undecided",
    text: "A canary has no verdict, because measurements are missing or don't suffice.",
    find: (change) => canaryGets("undecided", change)?.undecided,
  },
  {
    action: "canary_promoted",
    text: "A canary has passed, or a user has promoted it. The update goes on to the replicas.",
    find: (change) => canaryGets("promotedAt", change)?.verdict,
  },
  {
    action: "autoscale",
    text: "The managers have changed the number of replicas, because of the load.",
    find: ({ before, after }) => {
      const { scaledAt, decision } = after?.autoscaleStatus ?? {};
      return before && scaledAt && scaledAt !== before.autoscaleStatus?.scaledAt ? decision : undefined;
    },
  },
  {
    action: "update_paused",
    text: "An update was paused, because new tasks failed or can't run.",
    find: updateBecomes(UpdateState.UPDATE_PAUSED),
  },
  {
    action: "update_completed",
    text: "All tasks have the new settings, and have run for the monitor time.",
    find: updateBecomes(UpdateState.UPDATE_COMPLETED),
  },
  {
    action: "rollback_started",
    text: "The previous settings were restored, by a user or because the update failed. Also when a paused rollback continues.",
    find: rollbackReason,
  },
  {
    action: "rollback_paused",
    text: "A rollback was paused, because tasks failed with the previous settings too.",
    find: updateBecomes(UpdateState.UPDATE_ROLLBACK_PAUSED),
  },
  {
    action: "rollback_completed",
    text: "All tasks have the previous settings again.",
    find: updateBecomes(UpdateState.UPDATE_ROLLBACK_COMPLETED),
  },
  {
    action: "open",
    text: "A change has made a service more open.",
    find: (change) => serviceOpened(change, isRollback(change)),
  },
  {
    action: "pending",
    text: "A service has no tasks yet, because it depends on another one.",
    find: ({ before, after }) =>
      after === undefined || after.waitsFor === "" || after.waitsFor === before?.waitsFor
        ? undefined
        : `waits for ${after.waitsFor}`,
  },
  {
    action: "skip",
    text: "A job had no run at one or more of its scheduled times.",
    find: ({ before, after }) => {
      const skipped = after?.runs?.skipped;
      if (before === undefined || skipped === undefined || skipped.count === before.runs?.skipped?.count)
        return undefined;
      return { text: skipped.reason, info: skipped.info };
    },
  },
  {
    action: "data_lost",
    text: "The node with a volume of a service was removed, so its replicas wait for a restore, or until the loss is accepted.",
    find: ({ before, after }) => {
      const lost = after?.lostData;
      // A restore of one of several volumes changes the record too.
      const isKnown = lost?.at === before?.lostData?.at && lost?.node === before?.lostData?.node;
      if (before === undefined || lost === undefined || isKnown) return undefined;
      return `volume ${lost.volumes.join(", ")} was on ${lost.node}`;
    },
  },
  {
    action: "remove",
    text: "A service was removed. Its tasks are being stopped.",
    find: (change) => (isRemoved(change) ? "" : undefined),
  },
]);

const EXIT_0 = eventReason("completed", {});

const errorOf = (task: Change<"task">["after"]): Reason => ({
  text: withoutTaskPrefix(task?.status?.error),
  info: task?.status?.errorInfo,
});

/** The task has just got this state. */
const becomes = ({ before, after }: Change<"task">, state: TaskState): boolean =>
  before !== undefined && after !== undefined && observed(after) === state && observed(before) !== state;

/** The managers have just decided to stop the task. */
const isStopped = ({ before, after }: Change<"task">): boolean =>
  before !== undefined && after !== undefined && isWanted(before) && !isWanted(after) && !hasEnded(after);

/** The reason why another task takes the place of this one. Undefined if none does, or if that is part of an update. */
const replacedBecause = (change: Change<"task">): string | undefined => {
  const { after, command } = change;
  if (after === undefined || !isStopped(change)) return undefined;
  // A replica on a silent node has had its replacement for a while.
  const isReplaced = after.revocable || command.createsTask(after.serviceId, after.slot);
  return isReplaced ? evictionReason(command.state, after) : undefined;
};

/** Why the node has restarted a standalone container. Undefined if it has not. */
const restartReason = ({ before, after }: Change<"task">): Reason | undefined => {
  const [known, status] = [before?.status, after?.status];
  if (status === undefined || status.restarts <= (known?.restarts ?? 0) || status.run !== known?.run) return undefined;
  if (status.restartInfo?.code === "stopped_for_backup") return undefined;
  return status.restartReason ? { text: withoutTaskPrefix(status.restartReason), info: status.restartInfo } : EXIT_0;
};

const healthChange = ({ before, after }: Change<"task">): Reason | undefined => {
  if (before === undefined || after === undefined || isUnhealthy(before) === isUnhealthy(after)) return undefined;
  if (!isUnhealthy(after)) return hasEnded(after) ? undefined : eventReason("healthy", {});
  const last = after.status?.health?.results.at(-1);
  return eventReason("unhealthy", {}, last && `unhealthy: ${last.output.trim() || `exit code ${last.exitCode}`}`);
};

/** The checks have begun to fail, and the health has not changed yet. */
const failingCheck = ({ before, after }: Change<"task">): string | undefined => {
  if (before === undefined || after === undefined || isUnhealthy(after) || failedCheck(before)) return undefined;
  const failed = failedCheck(after);
  return failed && checkText(failed);
};

const newOomKills = ({ before, after }: Change<"task">): Reason | undefined => {
  const [known, kills] = [before?.status?.oomKills, after?.status?.oomKills];
  if (before === undefined || kills === undefined || sameData(known, kills)) return undefined;
  return eventReason("oom_kill", { count: kills.count });
};

const TASK = kindsOf("task", [
  {
    action: "pending",
    text: "No node can run the task at the moment.",
    find: ({ before, after }) => {
      if (after === undefined || after.nodeId !== "" || (before?.status?.error ?? "") !== "") return undefined;
      return after.status?.error ? errorOf(after) : undefined;
    },
  },
  {
    action: "start",
    text: "The container runs. If it has a health check, the check has succeeded.",
    isRoutine: true,
    find: (change) => (becomes(change, TaskState.TASK_RUNNING) ? "" : undefined),
  },
  {
    action: "health_status",
    text: "The health check of a running container fails, or succeeds again.",
    find: healthChange,
  },
  {
    action: "health_failing",
    text: "Health checks have begun to fail, but the container is not unhealthy yet. The reason is the output. Further failures in a row have no event.",
    isRoutine: true,
    find: failingCheck,
  },
  {
    action: "oom",
    text: "The kernel has killed a process of the container for lack of memory. The container may go on. Kills in quick succession have one event.",
    find: newOomKills,
  },
  {
    action: "die",
    text: "The container has ended on its own. Its node may have restarted it.",
    find: (change) => {
      if (becomes(change, TaskState.TASK_COMPLETE)) return EXIT_0;
      if (becomes(change, TaskState.TASK_FAILED)) return errorOf(change.after);
      return restartReason(change);
    },
  },
  {
    action: "reject",
    text: "The node could not create the container, for example because it can't get the image.",
    find: (change) => (becomes(change, TaskState.TASK_REJECTED) ? errorOf(change.after) : undefined),
  },
  {
    action: "give_up",
    text: "A task has failed, and its restart policy allows no other one.",
    find: ({ before, after }) => {
      if (before === undefined || after === undefined || !isWanted(before)) return undefined;
      const state = observed(after);
      const hasFailed = state === TaskState.TASK_FAILED || state === TaskState.TASK_REJECTED;
      return hasFailed && after.desiredState === TaskState.TASK_COMPLETE ? "no restarts are left" : undefined;
    },
  },
  {
    action: "replace",
    text: "Another task takes the place of this one, because its node is down, removed, drained or no longer suitable.",
    find: replacedBecause,
  },
  {
    action: "keep",
    text: "A task that was replaced while its node was away goes on, and its replacement is withdrawn.",
    find: ({ before, after }) => (before?.revocable && after && isWanted(after) ? "its node is back" : undefined),
  },
  {
    action: "stop",
    text: "The container is being stopped: by a user, an update, or because fewer replicas are needed.",
    isRoutine: true,
    find: (change) => {
      const { before, after, command } = change;
      if (before && !isStoppedForBackup(before.status) && isStoppedForBackup(after?.status)) return "";
      if (after === undefined || !isStopped(change) || replacedBecause(change) !== undefined) return undefined;
      return stopReason(command.state, after);
    },
  },
  {
    action: "open",
    text: "A change has made a standalone container more open.",
    find: containerOpened,
  },
  {
    action: "orphan",
    text: "Nobody knows whether the container still runs. Its addresses are released.",
    find: (change) => (becomes(change, TaskState.TASK_ORPHANED) ? errorOf(change.after) : undefined),
  },
  {
    type: "container",
    action: "destroy",
    text: "A standalone container was removed.",
    find: ({ before, after }) => (before?.serviceId === "" && after === undefined ? "" : undefined),
  },
  {
    type: "network",
    action: "connect",
    text: "A running container was connected to a network.",
    find: (change) => connections(change, change.after, change.before),
  },
  {
    type: "network",
    action: "disconnect",
    text: "A running container was disconnected from a network.",
    find: (change) => connections(change, change.before, change.after),
  },
]);

/** The networks that only the first of two versions of an assigned task is connected to. */
const connections = (
  { before, after, command }: Change<"task">,
  task: Change<"task">["after"],
  other: Change<"task">["after"],
): OtherObject[] => {
  if (task === undefined || other === undefined || before?.nodeId === "" || after?.nodeId === "") return [];
  if (task.attachments.length <= other.attachments.length) return [];
  const known = new Set(other.attachments.map(({ networkId }) => networkId));
  return task.attachments
    .filter(({ networkId }) => !known.has(networkId))
    .map(({ networkId: id }) => ({
      id,
      name: specName(command.state.get("network", id)?.spec) || id,
      reason: task.name,
    }));
};

const componentErrors = (node: Change<"node">["after"]): string => node?.description?.componentErrors.join("; ") ?? "";

/** Volumes without a name get 64 hexadecimal digits. They come and go with their tasks. */
const isAnonymous = (name: string): boolean => /^[0-9a-f]{64}$/.test(name);

/** While the records of a node are incomplete, a new one need not be of a new volume. */
const recordedVolume = ({ before, after, command }: Change<"volume">): "" | undefined => {
  const { name, nodeId } = (after ?? before)!;
  return command.state.get("node", nodeId)?.hasVolumeRecords && !isAnonymous(name) ? "" : undefined;
};

const VOLUME = kindsOf("volume", [
  {
    action: "create",
    text: "A node has a new volume. Volumes without a name cause no events.",
    find: (change) => (change.before ? undefined : recordedVolume(change)),
  },
  {
    action: "destroy",
    text: "A volume was removed from a node.",
    find: (change) => (change.after ? undefined : recordedVolume(change)),
  },
]);

const NODE = kindsOf("node", [
  {
    action: "create",
    text: "A node has joined the cluster.",
    find: ({ before, after }) => {
      if (stateOf(before) !== NodeState.NODE_STATE_UNKNOWN || stateOf(after) !== NodeState.NODE_READY) return undefined;
      return nodeRole(after);
    },
  },
  {
    action: "down",
    text: "The managers have lost contact with a node, or it has left the cluster. Its tasks are replaced, unless they still answer.",
    find: ({ before, after }) =>
      stateOf(after) === NodeState.NODE_DOWN && stateOf(before) !== NodeState.NODE_DOWN
        ? (after?.status?.message ?? "")
        : undefined,
  },
  {
    action: "disconnected",
    text: "Other nodes can't reach a node. Its tasks with data stay until it is down, and other replicas are replaced.",
    find: ({ before, after }) =>
      isDisconnected(after) && !isDisconnected(before) ? after!.status!.message : undefined,
  },
  {
    action: "reconnected",
    text: "A node that was disconnected is back.",
    find: ({ before, after }) => (isDisconnected(before) && stateOf(after) === NodeState.NODE_READY ? "" : undefined),
  },
  {
    action: "acquire_address",
    text: "A node has taken the floating addresses that the reason names.",
    find: ({ before, after }) => heldOnlyIn(after, before),
  },
  {
    action: "release_address",
    text: "A node has given up floating addresses, or their holder was declared down.",
    find: ({ before, after }) => heldOnlyIn(before, after),
  },
  {
    action: "ready",
    text: "A node that was down is back.",
    find: ({ before, after }) =>
      stateOf(before) === NodeState.NODE_DOWN && stateOf(after) === NodeState.NODE_READY ? "" : undefined,
  },
  {
    action: "duplicate",
    text: "Another host has the identity of a node, as after a copy of its disk, and is refused.",
    find: ({ before, after }) => {
      const added = after?.secondHosts.find(({ addr }) => !before?.secondHosts.some((host) => host.addr === addr));
      return added && `the node is at ${after!.status?.addr}, and the other host at ${added.addr}`;
    },
  },
  {
    action: "degraded",
    text: "A component of the node's agent keeps failing. The node gets no new tasks.",
    find: ({ before, after }) =>
      after !== undefined && componentErrors(before) === "" ? componentErrors(after) || undefined : undefined,
  },
  {
    action: "recovered",
    text: "All components of the node's agent work again.",
    find: ({ before, after }) =>
      after !== undefined && componentErrors(before) !== "" && componentErrors(after) === "" ? "" : undefined,
  },
  {
    action: "update",
    text: "The role, availability, name or labels of a node were changed.",
    find: ({ before, after }) =>
      before?.spec === undefined || after?.spec === undefined ? undefined : nodeUpdateText(before.spec, after.spec),
  },
  {
    action: "remove",
    text: "A node was removed from the cluster.",
    find: ({ after }) => (after === undefined ? "" : undefined),
  },
]);

const NETWORK = kindsOf("network", [
  {
    action: "create",
    text: "A network was created.",
    find: ({ before, after }) =>
      before === undefined && after !== undefined && !after.predefined ? (after.spec?.driver ?? "") : undefined,
  },
  {
    action: "update",
    text: "The labels or subnets of a network were changed.",
    find: ({ before, after }) =>
      before?.spec === undefined || after?.spec === undefined || sameData(before.spec, after.spec)
        ? undefined
        : networkUpdateText(before.spec, after.spec),
  },
  {
    action: "open",
    text: "A change has made a network more open.",
    find: networkOpened,
  },
  {
    action: "remove",
    text: "A network was removed.",
    find: (change) => (isRemoved(change) ? "" : undefined),
  },
]);

/** The kinds for secrets and for configs are the same. */
const fileKinds = (kind: "secret" | "config"): readonly EventKind<"file">[] => {
  const isKind = (file: Change<"file">["after"]): file is NonNullable<typeof file> =>
    file !== undefined && kindOfFile(file.spec) === kind && specName(file.spec) !== "";
  return [
    {
      type: kind,
      action: "create",
      text: `A ${kind} was created.`,
      find: ({ before, after, command }) =>
        before === undefined && isKind(after) && !command.replacesFile(after) ? "" : undefined,
    },
    {
      type: kind,
      action: "update",
      text: `A ${kind} has a new version.`,
      find: ({ before, after, command }) =>
        !isKind(before) && isKind(after) && command.replacesFile(after) ? "" : undefined,
    },
    {
      type: kind,
      action: "remove",
      text: `A ${kind} was removed.`,
      // A removed file loses its name first, and is deleted when no service uses it.
      find: ({ before, after, command }) =>
        isKind(before) && !isKind(after) && !command.replacesFile(before) ? "" : undefined,
    },
  ];
};

const CAPTURES: readonly EventKind<"cluster">[] = ["service", "task", "container", "network"].map((type) => ({
  type,
  action: "capture",
  text: `A user has begun to capture the packets of a ${type}. The reason is the filter.`,
  find: ({ before, after, command }) => {
    const capture = after?.lastCapture;
    if (before === undefined || capture?.type !== type || capture.number === before.lastCapture?.number)
      return undefined;
    const { id, name, filter } = capture;
    const service = command.state.get("service", command.state.get("task", id)?.serviceId ?? id);
    const owner = service ?? command.state.get("network", id);
    const ofService = { serviceId: service?.id ?? "", service: specName(service?.spec) };
    return [{ id, name, reason: filter, ...ofService, stack: owner ? stackOf(owner) : "" }];
  },
}));

const FAULTS: readonly EventKind<"cluster">[] = [
  {
    type: "fault",
    action: "create",
    text: "A user has injected a fault into the network.",
    find: ({ before, after }) => faultsOnlyIn(after, before),
  },
  {
    type: "fault",
    action: "remove",
    text: "An injected fault has ended, or a user has removed it.",
    find: ({ before, after }) => faultsOnlyIn(before, after),
  },
];

const newDenials =
  (isAudited: boolean) =>
  ({ before, after }: Change<"task">): OtherObject[] | undefined => {
    if (before === undefined || after?.denials === undefined) return undefined;
    const { id, name, denials } = after;
    const added = denials.count - (before.denials?.count ?? 0);
    if (added <= 0) return undefined;
    return denials.latest
      .slice(-added)
      .flatMap((one) => (one.isAudited === isAudited ? { id, name, reason: one.text } : []));
  };

const DENIALS: readonly EventKind<"task">[] = [
  {
    type: "policy",
    action: "deny",
    text: "A network policy has denied a connection or lookup of a task. The reason has the line to add. These events are [limited](flows.md#denials).",
    isRoutine: true,
    find: newDenials(false),
  },
  {
    type: "policy",
    action: "audit",
    text: "A network policy in mode audit would have denied it.",
    isRoutine: true,
    find: newDenials(true),
  },
];

const CERTIFICATE = kindsOf("certificate", [
  {
    action: "issue",
    text: "The host of a route has got a certificate, or a renewed one.",
    isRoutine: true,
    find: ({ before, after }) => {
      if (after?.issued === undefined || after.issued.chainPem === before?.issued?.chainPem) return undefined;
      return `by ${after.issued.issuer}, valid until ${new Date(after.issued.notAfter).toISOString()}`;
    },
  },
  {
    action: "fail",
    text: "The cluster could not get a certificate. Further failures with the same cause have no event.",
    find: ({ before, after }) => (after?.failure?.code === before?.failure?.code ? undefined : after?.failure?.message),
  },
]);

const moveBecomes =
  (phase: MovePhase) =>
  ({ before, after, command }: Change<"move">): string | undefined => {
    if (after?.phase !== phase || before?.phase === phase) return undefined;
    const [from, to] = [after.fromNodeId, after.toNodeId].map((id) => nodeNameOr(command.state.get("node", id), id));
    return `from ${from} to ${to}${after.message && `: ${after.message}`}`;
  };

const MOVE = kindsOf("move", [
  {
    action: "start",
    text: "Volumes are copied to another node, again if the move was interrupted while the tasks were stopped.",
    find: moveBecomes(MovePhase.MOVE_COPYING),
  },
  {
    action: "complete",
    text: "The volumes have moved, their tasks are stable, and the originals are removed.",
    find: moveBecomes(MovePhase.MOVE_DONE),
  },
  { action: "fail", text: "The move has failed or was cancelled.", find: moveBecomes(MovePhase.MOVE_FAILED) },
]);

const BACKUP = kindsOf("backup", [
  {
    action: "complete",
    text: "A volume or the cluster's state was saved in the repository.",
    find: ({ before, after }) =>
      after?.last && after.last.id !== before?.last?.id ? `snapshot ${after.last.id}` : undefined,
  },
  {
    action: "fail",
    text: "An attempt to save it has failed.",
    find: ({ before, after }) =>
      (after?.failure?.attempts ?? 0) > (before?.failure?.attempts ?? 0) ? after!.failure!.reason : undefined,
  },
]);

const RESTORE = kindsOf("restore", [
  {
    action: "complete",
    text: "Tasks now get the volume that was restored from a snapshot.",
    find: ({ before, after }) =>
      before?.phase === RestorePhase.RESTORE_SWITCHING && after && after.phase > before.phase && !after.message
        ? `snapshot ${after.snapshot}`
        : undefined,
  },
  {
    action: "fail",
    text: "The restore has failed or was cancelled.",
    find: ({ before, after }) =>
      after?.phase === RestorePhase.RESTORE_FAILED && before?.phase !== after.phase ? after.message : undefined,
  },
]);

const USER = kindsOf("user", [
  {
    action: "create",
    text: "The user was created. The reason has its rights.",
    find: ({ before, after }) => (before === undefined ? rightsText(after!) : undefined),
  },
  {
    action: "update",
    text: "Its role, stacks, grants or expiry have changed.",
    find: ({ before, after }) => before && after && rightsChangeText(before, after),
  },
  {
    action: "rotate",
    text: "It has got a new token.",
    find: ({ before, after }) => (before && after && !sameData(before.token, after.token) ? "" : undefined),
  },
  { action: "remove", text: "It was removed.", find: ({ after }) => (after === undefined ? "" : undefined) },
]);

/** The managers report these, because no change of the state shows them. See `WriteOptions.events`. */
const reported = (action: string, text: string): Omit<EventKind, "type"> => ({ action, text, find: () => undefined });

const OF_USERS = kindsOf("user", [
  reported("refuse", "One of its calls was refused. The reason has the method and the cause."),
  reported("access", "It has asked for files, a terminal or a port of a container, or for keys of the cluster."),
  reported(
    "change",
    "It has asked for a signal, or for a change of volumes, backups, images or alerts. The reason says which.",
  ),
  reported("build", "It has begun to build an image. The reason has the names."),
]);

const IN_TASKS = kindsOf("task", [
  reported("exec", "A user has begun a command in its container. The reason is the program, without its arguments."),
]);

/** By the table whose changes cause the events. */
export const EVENT_KINDS: { readonly [T in TableName]: readonly EventKind<T>[] } = {
  service: SERVICE,
  task: [...TASK, ...DENIALS, ...IN_TASKS],
  node: NODE,
  network: NETWORK,
  file: [...fileKinds("secret"), ...fileKinds("config")],
  cluster: [...CAPTURES, ...FAULTS],
  lease: [],
  release: [],
  revision: [],
  tag: [],
  copy: [],
  declaration: [],
  volume: VOLUME,
  loss: [],
  receiver: [],
  silence: [],
  certificate: CERTIFICATE,
  move: MOVE,
  backup: BACKUP,
  restore: RESTORE,
  user: [...USER, ...OF_USERS],
};
