// Prepares this node for a debug container.
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { fieldError, TswarmError } from "#base/errors.ts";
import { runningThread } from "#net/kernel/running-thread.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { BUSYBOX_REPOSITORY, createBusyboxImage } from "#node-agent/tasks/debug/busybox-image.ts";
import type { AgentDebug, AgentDebugRequest } from "#proto/gen/tools.ts";

/** The managers may refuse the container. Its image is then removed after this time. */
const UNUSED_MS = 60_000;

/** Throws `conflict` if the target does not run, and `unsupported` if the node lacks the BusyBox that is needed. */
export const prepareDebug = async (
  { taskId, needsImage }: AgentDebugRequest,
  { tasks, images, disk, describe, logger }: Pick<StreamContext, "tasks" | "images" | "disk" | "describe" | "logger">,
): Promise<AgentDebug> => {
  const thread = runningThread(tasks.get(taskId)?.pid ?? 0);
  if (thread === undefined) throw fieldError("conflict", "task", "its container is not running", "See `tsctl ps`");
  const pid = Number(/^NSpid:.*\t(\d+)$/m.exec(await readFile(`/proc/${thread}/status`, "utf8"))![1]);
  if (!needsImage) return { pid, image: "", imageDigest: "" };
  const image = `${BUSYBOX_REPOSITORY}:${randomBytes(6).toString("hex")}`;
  const imageDigest = await createBusyboxImage(images, image);
  const inUse = (): boolean => tasks.holders().some(({ spec }) => spec?.container?.imageDigest === imageDigest);
  const logFailure = (error: unknown): void => {
    // Usually the image is in use or gone.
    if (["conflict", "not_found"].includes(TswarmError.from(error).code)) return;
    logger.warn("failed to remove an unused debug image", { image, error });
  };
  setTimeout(() => void disk.images.remove(image, { force: false, inUse }).catch(logFailure), UNUSED_MS).unref();
  // The scheduler must know that this node has the image.
  await describe();
  return { pid, image, imageDigest };
};
