// Follows objects of the cluster. After an interruption, the stream continues after the last received change.
import { undefinedIfMissing } from "#base/errors.ts";
import type { Connection, Control } from "#client/connection.ts";
import { acrossLeaders, streamEnded } from "#client/retry.ts";
import type { WatchEvent, WatchSelector } from "#proto/gen/control.ts";
import type { StoreObject, Task } from "#proto/gen/types.ts";

export type Change = NonNullable<StoreObject["object"]> & { readonly isRemoved: boolean };

type Watch = {
  readonly selectors: readonly Partial<WatchSelector>[];
  /** Reads the current state: at first, and whenever changes were missed. Later changes may already be in that state. */
  readonly load?: (control: Control) => Promise<void>;
  /** The version that the caller knows. It replaces the first `load`. */
  readonly since?: number | undefined;
};

const changeOf = ({ action, object }: WatchEvent): Change[] =>
  object?.object ? [{ ...object.object, isRemoved: action === "remove" }] : [];

/** Yields an empty batch when the state is loaded, and then each batch of changes, until `signal` is aborted. */
export const followChanges = (connection: Connection, watch: Watch, signal?: AbortSignal): AsyncGenerator<Change[]> => {
  const selectors = watch.selectors.map((selector) => ({ table: "", id: "", serviceId: "", nodeId: "", ...selector }));
  let { since } = watch;
  return acrossLeaders(connection, signal, async function* (control) {
    let isFirst = true;
    for await (const { version, events, snapshot } of control.watch({ selectors, since }, { signal })) {
      // A manager that no longer has the missed changes sends a snapshot, which may be empty, and begins at a later version.
      if (snapshot) continue;
      if (isFirst && (since === undefined || version !== since)) await watch.load?.(control);
      isFirst = false;
      since = version;
      yield events.flatMap(changeOf);
    }
    throw streamEnded("changes");
  });
};

const versionOf = ({ meta }: Task): number => meta?.version ?? 0;

/** Returns undefined if the task was removed. */
export const readTask = async (control: Control, ref: string): Promise<Task | undefined> =>
  (await undefinedIfMissing(control.getTask({ ref })))?.task;

/**
 * Yields a task as the managers know it, and again after each change. Ends when it is removed, or when `signal` is aborted.
 * @param from its id, or a state that the managers have just returned. No state after that one is left out
 */
export async function* followTask(
  connection: Connection,
  from: string | Task,
  signal?: AbortSignal,
): AsyncGenerator<Task> {
  const id = typeof from === "string" ? from : from.id;
  let last = typeof from === "string" ? undefined : from;
  let loaded = last;
  const load = async (control: Control): Promise<void> => {
    loaded = await readTask(control, id);
  };
  if (last !== undefined) yield last;
  const watch = { selectors: [{ table: "task", id }], load, since: last?.meta?.version };
  for await (const changes of followChanges(connection, watch, signal)) {
    if (loaded === undefined) return;
    const changed = changes.filter((change) => change.$case === "task");
    for (const task of [loaded, ...changed.map(({ value }) => value)]) {
      if (last !== undefined && versionOf(task) <= versionOf(last)) continue;
      last = task;
      yield task;
    }
    if (changed.some(({ isRemoved }) => isRemoved)) return;
  }
}

/** Waits until the condition is true. Returns the task then, or undefined if `followTask` ends before. */
export const untilTask = async (
  connection: Connection,
  from: string | Task,
  signal: AbortSignal | undefined,
  condition: (task: Task) => boolean,
): Promise<Task | undefined> => {
  for await (const task of followTask(connection, from, signal)) if (condition(task)) return task;
  return undefined;
};
