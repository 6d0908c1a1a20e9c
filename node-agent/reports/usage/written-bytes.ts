import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { sizesOf } from "#base/linux/folder-sizes.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";

/** The sizes of the files that containers have written, by task id. Sizes that can't be found in time are absent. */
export const writtenBytes = async (tasksDir: string): Promise<Record<string, number>> => {
  const layers = new Map(readdirSync(tasksDir).map((id) => [join(taskPaths(tasksDir, id).rootfs, "upper"), id]));
  const sizes = await sizesOf([...layers.keys()].filter((path) => existsSync(path)));
  return Object.fromEntries(
    [...sizes].flatMap(([path, size]) => (layers.has(path) ? [[layers.get(path)!, size]] : [])),
  );
};
