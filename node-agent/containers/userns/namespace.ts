// A user namespace while a container is being created in it.
import { chmodSync, mkdirSync, mkdtempSync } from "node:fs";
import { join } from "node:path";
import { closeFd, openFd } from "#base/linux/descriptors.ts";
import { mountStage, removeStage, type Stage } from "./stage.ts";

export type UserNamespace = Stage & {
  /** The id of the node for root of the container. */
  readonly firstId: number;
  /** The namespace, for other programs. */
  readonly path: string;
};

/** Opens the user namespace of a process until `cleanup` is disposed. @param stages the folder of all stages */
export const openNamespace = (
  stages: string,
  pid: number,
  firstId: number,
  cleanup: DisposableStack,
): UserNamespace => {
  const fd = cleanup.adopt(openFd(`/proc/${pid}/ns/user`), closeFd);
  mkdirSync(stages, { recursive: true });
  chmodSync(stages, 0o711);
  const dir = cleanup.adopt(mkdtempSync(join(stages, "stage-")), removeStage);
  return { firstId, path: `/proc/${process.pid}/fd/${fd}`, ...mountStage(dir, fd, firstId) };
};
