// `node update --move-volumes`: moves the volumes of a node one after the other, so that only one database is down at a time.

import { fieldError, TswarmError } from "#base/errors.ts";
import type { Task, VolumeMove } from "#proto/gen/types.ts";
import { isAutoRemoved } from "#proto/model/container.ts";
import { isBindVolume, isMovable, volumesOn } from "#proto/model/data.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isLive, isRunning, isStandalone } from "#proto/model/task.ts";
import { volumesText } from "#proto/model/volume-move.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readNode } from "#tsctl/node/self.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { checkMoved, followMove } from "#tsctl/volume/follow-move.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

/** Fewer unused volumes hardly delay a drain. */
const MANY_UNUSED = 10;

/** The volumes with files on the node, without those that belong there: of containers and of global services. */
const movableVolumes = async (cli: Cli, nodeId: string): Promise<{ names: string[]; staying: string[] }> => {
  const control = await cli.control();
  const { volumes } = await control.listVolumes({ filters: [], size: false });
  // The list lacks the volumes that a node has not reported.
  const { node } = await readNode(cli, nodeId);
  if (!isReady(node))
    throw fieldError(
      "conflict",
      "--move-volumes",
      `${nodeName(node!)} is not ready`,
      "Wait until it is, or leave out the flag",
    );
  const { tasks } = await control.listTasks({ filters: [{ key: "node", values: [nodeId] }] });
  const mounts = (task: Task, name: string): boolean =>
    volumesOn(task).includes(name) || (task.spec?.container?.mounts.some(({ source }) => source === name) ?? false);
  const usersOf = (name: string): Task[] => tasks.filter((task) => mounts(task, name));
  const isServed = (name: string): boolean => usersOf(name).some(isRunning);
  const stays = (name: string): boolean => {
    const users = usersOf(name);
    // The drain would leave such a task without its data.
    if (users.some((task) => !isStandalone(task) && task.fixedNodeId === "")) return false;
    return users.some((task) => (isStandalone(task) ? !isAutoRemoved(task) : isLive(task)));
  };
  const own = volumes
    .filter((volume) => volume.nodeId === nodeId && isMovable(volume))
    // A folder of the host that no service mounts any more is the host's own.
    .filter(({ name, services }) => services.length > 0 || !isBindVolume(name))
    .map(({ name }) => name);
  // The move of a serving replica would wait forever for another one that waits for its own volume.
  const movable = own.filter((name) => !stays(name));
  const names = [...movable.filter((name) => !isServed(name)), ...movable.filter(isServed)];
  const unused = names.filter((name) => usersOf(name).length === 0).length;
  if (unused >= MANY_UNUSED)
    warn(
      cli,
      `no task uses ${unused} of the ${names.length} volumes that will move one by one. To save time, first remove those that you don't need: see tsctl volume ls --filter dangling=true`,
    );
  return { names, staying: own.filter(stays) };
};

/** Like `followMove`, but also returns undefined if the move waits for a replica after `deadline` has resolved. */
const followUntilOverdue = (
  cli: Cli,
  move: VolumeMove,
  signal: AbortSignal,
  deadline: Promise<void> | undefined,
): Promise<VolumeMove | undefined> => {
  const overdue = new AbortController();
  let isWaiting = false;
  const giveUpIfWaiting = (): void => {
    if (isWaiting) overdue.abort();
  };
  return followMove(cli, move, AbortSignal.any([signal, overdue.signal]), ({ budgetWait }) => {
    isWaiting = budgetWait !== undefined;
    if (isWaiting) void deadline?.then(giveUpIfWaiting);
  });
};

/**
 * Returns the volumes that belong to the node, or undefined if `signal` is aborted. Throws `conflict` after it has tried all
 * volumes, if one could not be moved.
 * @param known the result of an earlier call
 * @param deadline after it, moves that wait for a replica are left to the next call
 */
const moveVolumes = async (
  cli: Cli,
  ref: string,
  signal: AbortSignal,
  known: readonly string[],
  deadline?: Promise<void>,
): Promise<string[] | undefined> => {
  const from = (await readNode(cli, ref)).node!.id;
  const { names, staying } = await movableVolumes(cli, from);
  const news = staying.filter((name) => !known.includes(name));
  if (news.length > 0) warn(cli, `these volumes of containers and global services stay on ${ref}: ${news.join(", ")}`);
  const tried = new Set(known);
  const failed: string[] = [];
  const errors = new Set<string>();
  for (const name of names) {
    if (tried.has(name)) continue;
    try {
      const { move } = await (await cli.control()).moveVolume({ name, from, to: "", cancel: false });
      if (move === undefined) continue;
      for (const volume of move.volumes) tried.add(volume);
      const ended = await followUntilOverdue(cli, move, signal, deadline);
      if (ended !== undefined) checkMoved(ended);
      else if (signal.aborted) return undefined;
      else warn(cli, `the deadline has passed, so ${ref} is drained before the move of ${volumesText(move)} has ended`);
    } catch (error) {
      const { message } = TswarmError.from(error);
      // Volumes that belong together have the same error.
      if (!errors.has(message)) writeLine(cli.err, `error: ${message}`);
      errors.add(message);
      failed.push(name);
    }
  }
  if (failed.length > 0)
    throw new TswarmError(
      "conflict",
      `these volumes are still on ${ref}: ${failed.join(", ")}. Remove the cause, and repeat the command`,
    );
  return [...known, ...news];
};

/**
 * Calls `drain` after the volumes have moved, because a drain would stop their tasks at once. If one can't move, the node is not
 * drained. Returns undefined if Ctrl-C or the timeout has ended the wait.
 * @param drain gets what is left of the deadline
 */
export const withMovedVolumes = async <T>(
  cli: Cli,
  ref: string,
  limit: TimeoutOption & { readonly deadline?: number },
  drain: (deadlineMs: number | undefined) => Promise<T>,
): Promise<T | undefined> => {
  const waiting = startWaiting(cli, limit);
  const beganAt = cli.monotonic();
  try {
    // A move would wait forever for a broken replica. The drain stops its tasks at the deadline, and it then goes on.
    const deadline = limit.deadline === undefined ? undefined : cli.sleep(limit.deadline, waiting.signal);
    const staying = await moveVolumes(cli, ref, waiting.signal, [], deadline);
    const leftMs = limit.deadline && Math.max(Math.ceil(limit.deadline - (cli.monotonic() - beganAt)), 0);
    const result = staying && (await drain(leftMs));
    // The node has accepted new tasks until now.
    if (staying && (await moveVolumes(cli, ref, waiting.signal, staying))) return result;
  } finally {
    waiting.stop();
  }
  waiting.reportEarlyEnd("the move of a volume", "the same command, which also does the rest");
  return undefined;
};
