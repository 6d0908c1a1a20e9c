// Derives events from the changes of the state.

import { endedByItself } from "#control-plane/orchestrator/slot.ts";
import type { ReadTx, StateBatch, StateEvent, TableName } from "#control-plane/state/types.ts";
import { Event } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { scopeOf } from "#proto/model/network.ts";
import { nodeName, nodeNameOr, objectName, specName, stackOf } from "#proto/model/object-names.ts";
import { isRunning, isStoppedForBackup } from "#proto/model/task.ts";
import { userName } from "#proto/model/user.ts";
import { type AppliedCommand, appliedCommand, type Change } from "./command.ts";
import { EVENT_KINDS, type EventKind } from "./kinds.ts";

export const aboutTask = (task: Task, command: Pick<AppliedCommand, "state">): Partial<Event> => {
  const { id, name, serviceId, serviceName: service, stack, nodeId, createReason, stopReason } = task;
  const node = nodeNameOr(command.state.get("node", nodeId), nodeId);
  const exitCode = endedByItself(task) ? task.status?.exitCode : undefined;
  const image = task.spec?.container?.image ?? "";
  return { id, name, serviceId, service, stack, nodeId, node, exitCode, image, createReason, stopReason };
};

const SAVED = { code: "backup", text: "a backup of its volume" };

/** A task that a backup stops and starts again has the events of one that is replaced for it. */
const withBackupReasons = (task: Task, previous: Task | undefined): Task => {
  if (isStoppedForBackup(task.status)) return { ...task, stopReason: task.stopReason ?? SAVED };
  return isStoppedForBackup(previous?.status) && isRunning(task) ? { ...task, createReason: SAVED } : task;
};

/** What the event says about the changed object. A removed name is taken from the object before the change. */
const about = ({ table, object, previous }: StateEvent, command: AppliedCommand): Partial<Event> => {
  const { id } = object;
  if (table === "task") return aboutTask(withBackupReasons(object, previous), command);
  if (table === "node") {
    const name = nodeName(object);
    return { id, name, nodeId: id, node: name };
  }
  if (table === "service") {
    const name = objectName(object);
    return { id, name, serviceId: id, service: name, stack: stackOf(object), specVersion: object.specVersion };
  }
  if (table === "network") {
    const { spec } = object;
    return { id, name: objectName(object), stack: stackOf(object), driver: spec?.driver, scope: scopeOf(object) };
  }
  if (table === "file") return { id, name: specName(object.spec) || specName(previous?.spec), stack: stackOf(object) };
  if (table === "user") return { id, name: userName(object) };
  if (table === "volume") {
    const { name, nodeId } = object;
    return { id: name, name, nodeId, node: nodeNameOr(command.state.get("node", nodeId), nodeId) };
  }
  if (table === "move") return { id, name: object.volumes.join(", ") };
  if (table === "restore") return { id, name: object.series };
  return table === "certificate" || table === "backup" ? { id, name: id } : { id };
};

const eventsOfKind = (
  { type, action, find }: EventKind,
  change: Change<TableName>,
  context: () => Partial<Event>,
): Event[] => {
  const found = find(change);
  if (found === undefined) return [];
  if (Array.isArray(found)) return found.map((other) => Event.fromPartial({ ...context(), ...other, type, action }));
  const { text: reason, info } = typeof found === "string" ? { text: found, info: undefined } : found;
  const isStandalone = type === "task" && context().serviceId === "";
  return [Event.fromPartial({ ...context(), type: isStandalone ? "container" : type, action, reason, info })];
};

/**
 * The events of one command, in the order of its changes. All managers get the same result, so a client can continue
 * with another manager.
 * @param state must be as the command left it
 */
export const eventsOf = (state: ReadTx, batch: StateBatch): Event[] => {
  const command = appliedCommand(state, batch);
  const { time: at, user = "", author, reported = [] } = batch;
  const derived = batch.events.flatMap((event) => {
    const { table, action, object, previous: before } = event;
    const change = { before, after: action === "remove" ? undefined : object, command };
    const context = (): Partial<Event> => ({ at, user, author, ...about(event, command) });
    const kinds: readonly EventKind<never>[] = EVENT_KINDS[table];
    return kinds.flatMap((kind) => eventsOfKind(kind as unknown as EventKind, change, context));
  });
  return [...derived, ...reported.map((event) => ({ ...event, at }))];
};
