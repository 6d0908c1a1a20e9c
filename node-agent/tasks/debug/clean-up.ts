// A debug container lasts only as long as its client is attached. The node sees to that, because clients and managers may die.
import { setTimeout as sleep } from "node:timers/promises";
import { succeeds } from "#base/attempt.ts";
import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { Task } from "#proto/gen/types.ts";
import { isDebugContainer } from "#proto/model/container.ts";
import { BUSYBOX_REPOSITORY } from "./busybox-image.ts";

const ROUNDS = 50;
const ROUND_MS = 20;
const GRACE_MS = 1_000;

/**
 * Kills a debug container. Its init is held until all other processes are dead, and then reaps them. If it ended first, they
 * would remain as zombies of the target.
 */
export const endDebugContainer = async (
  runtime: Pick<Runtime, "signal" | "pids" | "stop">,
  taskId: string,
  initPid: number,
): Promise<void> => {
  await runtime.signal(taskId, "SIGSTOP");
  try {
    for (let round = 0; round < ROUNDS; round++) {
      const others = (await runtime.pids(taskId)).filter((pid) => pid !== initPid);
      if (others.length === 0) break;
      // A process may just have ended.
      for (const pid of others) succeeds(() => process.kill(pid, "SIGKILL"));
      await sleep(ROUND_MS);
    }
  } finally {
    await runtime.stop(taskId, GRACE_MS, "SIGCONT");
  }
};

/** Removes the image that was created for this task, if there is one. */
export const removeDebugImage = async (images: Pick<ImageStore, "removeIf">, task: Task): Promise<void> => {
  if (!isDebugContainer(task)) return;
  const isOwn = (name: string): boolean => name.startsWith(`${BUSYBOX_REPOSITORY}:`);
  await images.removeIf(task.spec!.container!.imageDigest, ({ names }) => names.length === 1 && isOwn(names[0]!));
};
