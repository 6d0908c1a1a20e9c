// The files of a task on disk, in the directory <tasksDir>/<task id>: its record task.bin, root filesystem, log and
// files of /etc. The record has the task with its latest status. It is written before a status is reported, so that a
// restarted agent never reports an earlier state.
import { mkdirSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "#base/attempt.ts";
import { unlessMissing } from "#base/node/files.ts";
import { appendRecord, readLastRecord } from "#base/node/last-record.ts";
import { Task } from "#proto/gen/types.ts";

export type TaskPaths = Readonly<ReturnType<typeof taskPaths>>;

export const tasksDirOf = (dataDir: string): string => join(dataDir, "tasks");

export const taskPaths = (tasksDir: string, id: string) => {
  const dir = join(tasksDir, id);
  return {
    dir,
    rootfs: `${dir}/rootfs`,
    log: `${dir}/log`,
    hosts: `${dir}/hosts`,
    hostname: `${dir}/hostname`,
    resolvConf: `${dir}/resolv.conf`,
  };
};

/** The files on the node that a container has in /etc, by their paths there. */
export const etcFiles = ({ hosts, hostname, resolvConf }: TaskPaths): Map<string, string> =>
  new Map([
    ["/etc/hosts", hosts],
    ["/etc/hostname", hostname],
    ["/etc/resolv.conf", resolvConf],
  ]);

/** Each restart of a container adds records. A larger file is replaced by one with only the last record. */
const MAX_RECORDS_BYTES = 128 << 10;

export const saveTask = (tasksDir: string, task: Task): void => {
  const { dir } = taskPaths(tasksDir, task.id);
  try {
    mkdirSync(dir, { recursive: true, mode: 0o700 });
  } catch {
    // With `recursive`, Node.js reports ENOENT if the disk is read-only. This call throws the true error.
    mkdirSync(dir, { mode: 0o700 });
  }
  const path = `${dir}/task.bin`;
  const record = Task.encode(task).finish();
  appendRecord(path, record);
  if (statSync(path).size > MAX_RECORDS_BYTES + record.length) compact(path, record);
};

const compact = (path: string, record: Uint8Array): void => {
  try {
    appendRecord(`${path}.new`, record);
    renameSync(`${path}.new`, path);
  } catch (error) {
    // The task is recorded, and the next record tries again.
    if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
  }
};

const TRIAL = "trial";

/**
 * Writes a record and deletes it again. Throws when records can't be written. If the agent crashes meanwhile,
 * `loadTasks` reports the remains as incomplete.
 */
export const checkRecordsWritable = (tasksDir: string, save = saveTask): void => {
  try {
    save(tasksDir, Task.fromPartial({ id: TRIAL }));
  } finally {
    deleteTask(tasksDir, TRIAL);
  }
};

/** Returns the recorded tasks, and the ids of directories whose record is missing or damaged. */
export const loadTasks = (tasksDir: string): { readonly tasks: Task[]; readonly incomplete: string[] } => {
  mkdirSync(tasksDir, { recursive: true, mode: 0o700 });
  const tasks: Task[] = [];
  const incomplete: string[] = [];
  for (const id of readdirSync(tasksDir)) {
    const task = attempt(() => readTask(join(tasksDir, id, "task.bin")));
    if (task?.id === id && task.status && task.spec?.container) tasks.push(task);
    else incomplete.push(id);
  }
  return { tasks, incomplete };
};

/** Returns undefined if the file is missing or damaged. Throws if it can't be read. */
export const readTask = (path: string): Task | undefined => {
  const bytes = unlessMissing(() => readLastRecord(path));
  return bytes && attempt(() => Task.decode(bytes));
};

export const deleteTask = (tasksDir: string, id: string): void =>
  rmSync(taskPaths(tasksDir, id).dir, { recursive: true, force: true });
