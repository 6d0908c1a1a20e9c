// Begins runs of standalone containers. Whoever refuses a start, the client finds the same state afterwards.

import { TswarmError, undefinedIfMissing } from "#base/errors.ts";
import { untilEndIsKnown, untilStarted } from "#client/container-runs.ts";
import { readTask } from "#client/watch.ts";
import { type Api, type Call, managersOf } from "#engine-api/http/route.ts";
import { findContainer, untilGone, untilKnown } from "#engine-api/routes/container/find-container.ts";
import { startFailureText } from "#engine-api/translate/container/start-failure.ts";
import type { Task, TaskStatus } from "#proto/gen/types.ts";
import { CANNOT_EXECUTE, containerState, isAutoRemoved, isUp, PROGRAM_NOT_FOUND } from "#proto/model/container.ts";
import { containerId } from "#proto/model/container-id.ts";
import { portRefusal } from "#proto/model/port-refusal.ts";
import { namespaceOwner } from "#proto/model/shared-namespaces.ts";

/** Asks the managers for a run. */
type Begin = () => Promise<{ task?: Task }>;

/** Docker has the status 500 for a start that fails because of the host. Unlike `internal`, this code reports no bug. */
const hostError = (message: string): TswarmError => new TswarmError("exhausted", message);

/** Docker's error if a container whose namespace this one joins does not run. */
const ownerError = async (api: Api, { networkOwner, spec }: Task): Promise<TswarmError | undefined> => {
  const { pidMode = "", ipcMode = "" } = spec?.container ?? {};
  const owners = { network: networkOwner, PID: namespaceOwner(pidMode), IPC: namespaceOwner(ipcMode) };
  for (const [kind, ref] of Object.entries(owners)) {
    const owner = ref ? (await findContainer(api, ref).catch(() => undefined))?.task : undefined;
    if (owner === undefined || isUp(owner)) continue;
    const [id, remedy] = [containerId(owner.id), `Start ${owner.name} first.`];
    if (kind === "network")
      return new TswarmError("conflict", `cannot join network of a non running container: ${id}. ${remedy}`);
    return hostError(`failed to join ${kind} namespace: container ${id} is not running. ${remedy}`);
  }
  return undefined;
};

/** Docker's command line chooses its exit code by these words. */
const startError = (status: TaskStatus): TswarmError => {
  const { error, exitCode } = status;
  const text = startFailureText(error || "it was stopped", status?.errorInfo);
  const why = exitCode === CANNOT_EXECUTE ? `${error}: permission denied` : text;
  if (exitCode !== CANNOT_EXECUTE && exitCode !== PROGRAM_NOT_FOUND) return hostError(why);
  return new TswarmError("invalid", `failed to create task for container: ${why}`);
};

/** Removes a container with `--rm`, for which its client waits. Of others, waits until this node shows the reason. */
const cleanUp = async ({ signal }: Call, api: Api, task: Task): Promise<void> => {
  if (isAutoRemoved(task)) {
    // Without force, because another client may have started it.
    await undefinedIfMissing(api.control.removeContainer({ ref: task.id, force: false }));
    return untilGone(api, task.id, signal);
  }
  const stored = await readTask(api.control, task.id);
  if (stored?.startRefusal) await untilKnown(api, stored, ({ startRefusal }) => startRefusal, signal);
};

/** Begins a run, and waits until it has a process or has ended. Throws if the program could not be started. */
export const startRun = async (call: Call, api: Api, task: Task, begin: Begin): Promise<void> => {
  try {
    await untilEndIsKnown(managersOf(api), task, call.signal);
    const now = await untilStarted(managersOf(api), (await begin()).task!, call.signal);
    if (now && containerState(now) === "created") throw (await ownerError(api, now)) ?? startError(now.status!);
  } catch (thrown) {
    const error = TswarmError.from(thrown);
    const port = portRefusal(task, error);
    const failure = port === undefined ? error : hostError(port);
    // The client needs the reason of the failed start, and not that of a failed clean-up.
    await cleanUp(call, api, task).catch(() => Promise.reject(failure));
    throw failure;
  }
};
