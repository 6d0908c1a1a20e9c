// Gives containers their secrets and configs as files, which are bind-mounted read-only. They are kept in memory: the
// folder is on a tmpfs, and the saved node view has no data of files.
import { chmodSync, chownSync, existsSync, mkdirSync, rmSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { MS_NODEV, MS_NOEXEC, MS_NOSUID, mount } from "#base/linux/mount.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import { readContainerFile, writeContainerFile } from "#node-agent/containers/runtime/container-file.ts";
import type { FileMount } from "#node-agent/containers/runtime/runtime.ts";
import type { FileData } from "#proto/gen/dispatcher.ts";
import type { FileReference, Task } from "#proto/gen/types.ts";
import { expandFile } from "#specs/templates.ts";

/** linux/magic.h */
const TMPFS_MAGIC = 0x01021994;

export type SharedFiles = {
  /**
   * Writes the files of a task. Files that are already mounted in its container get their new content. Throws `unavailable` if the managers have not sent one of them, and `invalid` if one is a
   * template that can't be expanded.
   * @param firstId the id of the node for root of the container. A tmpfs can't be idmapped before Linux 6.3
   */
  write(task: Task, files: View["files"], firstId?: number): FileMount[];
  /** Whether `write` has all that it needs: the managers have sent the files, or the task's last container has had them. */
  has(task: Task, files: View["files"]): boolean;
  remove(taskId: string): void;
};

/** The data of a file, with its templates expanded. */
const contentOf = (task: Task, file: FileData, files: View["files"]): Buffer | string => {
  if (file.templateDriver === "") return file.data;
  const { env, secrets, configs } = task.spec!.container!;
  const { service, node } = task.templateObjects!;
  const read = (references: readonly FileReference[]) => (target: string) =>
    files.get(references.find((reference) => reference.target === target)?.id ?? "")?.data.toString();
  const others = { env: (name: string) => env[name], secret: read(secrets), config: read(configs) };
  return expandFile(file.data.toString(), { service: service!, node: node!, task }, others, (reason, position) => {
    const { name } = [...secrets, ...configs].find(({ id }) => id === file.id)!;
    const isSecret = secrets.some(({ id }) => id === file.id);
    const problem = isSecret && position !== undefined ? ` at ${position}` : `: ${reason}`;
    throw fieldError("invalid", name, `its template fails${problem}`, "Correct it, and publish it with `rotate`");
  });
};

/** The secrets and configs of a running task for which it has a new version. */
export const replacedFiles = (before: Task, after: Task): FileReference[] =>
  (["secrets", "configs"] as const).flatMap((kind) => {
    const old = before.spec?.container?.[kind] ?? [];
    return (after.spec?.container?.[kind] ?? []).filter(({ id }, i) => id !== old[i]?.id);
  });

export const sharedFilesDir = (runDir: string): string => join(runDir, "files");

/** @param dir a folder that is not needed after a reboot. If it is not in memory, a tmpfs is mounted there. */
export const openSharedFiles = (dir: string): SharedFiles => {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  if (statfsSync(dir).type !== TMPFS_MAGIC) mount("tmpfs", dir, "tmpfs", MS_NOSUID | MS_NODEV | MS_NOEXEC, "mode=700");
  return {
    write(task, files, firstId = 0) {
      const { secrets, configs } = task.spec!.container!;
      const folder = join(dir, task.id);
      const write = (
        kind: string,
        base: string,
        { id, name, target, uid, gid, mode }: FileReference,
        index: number,
      ): FileMount => {
        const file = files.get(id);
        const hostPath = join(folder, `${kind}${index}`);
        const mount = { path: target.startsWith("/") ? target : `${base}${target}`, hostPath, readOnly: true };
        const withOwner = (): FileMount => {
          chownSync(hostPath, firstId + uid, firstId + gid);
          chmodSync(hostPath, mode);
          return mount;
        };
        if (file === undefined && existsSync(hostPath)) return withOwner();
        if (file === undefined)
          throw fieldError("unavailable", kind, `the managers have not sent ${name}`, "Check that they can be reached");
        mkdirSync(folder, { recursive: true, mode: 0o700 });
        const content = Buffer.from(contentOf(task, file, files));
        // A program that reads an unchanged file must not see it empty.
        if (!existsSync(hostPath) || !readContainerFile(hostPath, content.length + 1).equals(content))
          writeContainerFile(hostPath, content, 0o600);
        return withOwner();
      };
      return [
        ...secrets.map((secret, i) => write("secret", "/run/secrets/", secret, i)),
        ...configs.map((config, i) => write("config", "/", config, i)),
      ];
    },
    has(task, files) {
      const { secrets, configs } = task.spec!.container!;
      return [...secrets, ...configs].every(({ id }) => files.has(id)) || existsSync(join(dir, task.id));
    },
    remove: (taskId) => rmSync(join(dir, taskId), { recursive: true, force: true }),
  };
};
