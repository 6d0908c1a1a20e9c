// The lines of a verbose story that say what the cluster did.
import type { StateEvent } from "#control-plane/state/types.ts";
import { type BudgetWait, MovePhase, NodeState, RestorePhase, TaskState, UpdateState } from "#proto/gen/types.ts";
import { releaseOf } from "#test-cluster/simulators/operators/shop.ts";

const nameIn = (values: object, value = 0): string =>
  Object.entries(values).find(([, known]) => known === value)?.[0] ?? String(value);

const waitText = (wait: BudgetWait | undefined): string => (wait ? `[${wait.change} waits for ${wait.replicas}]` : "");

const summary = ({ table, object }: StateEvent): string | undefined => {
  if (table === "node")
    return `${object.id} ${nameIn(NodeState, object.status?.state)} [${object.description?.volumes}]`;
  if (table === "service") {
    const { spec, updateStatus, waitsFor } = object;
    const update = `${nameIn(UpdateState, updateStatus?.state)} ${updateStatus?.message ?? ""}`;
    return `${spec!.annotations!.name} ${spec!.task!.container!.env.RELEASE ?? ""} ${update} ${waitsFor}`;
  }
  if (table === "move") return `${object.volumes} ${nameIn(MovePhase, object.phase)} ${waitText(object.budgetWait)}`;
  if (table === "restore")
    return `${object.series} ${nameIn(RestorePhase, object.phase)} ${waitText(object.budgetWait)}`;
  if (table === "backup")
    return `backup of ${object.id} ${object.failure?.reason ?? ""} ${waitText(object.budgetWait)}`;
  if (table !== "task") return undefined;
  const { id, name, nodeId, status, desiredState } = object;
  const states = `${nameIn(TaskState, status?.state)}, wanted ${nameIn(TaskState, desiredState)}`;
  return `${name} ${id.slice(0, 4)} ${releaseOf(object) ?? ""} ${nodeId} ${states} ${status?.error ?? ""}${waitText(object.budgetWait)}`;
};

export const describeChange = (event: StateEvent): string[] => {
  const text = summary(event);
  if (text === undefined) return [];
  if (event.action === "remove") return [`removed ${text}`];
  const before = event.previous && summary({ ...event, object: event.previous } as StateEvent);
  return text === before ? [] : [text];
};
