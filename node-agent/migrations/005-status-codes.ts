// The records of tasks from 0.1.0 have errors and reasons of restarts only as texts. Clients ask for their codes.
import { join } from "node:path";
import { appendRecord } from "#base/node/last-record.ts";
import { readTask, tasksDirOf } from "#node-agent/tasks/reconcile/task-files.ts";
import { Task } from "#proto/gen/types.ts";
import { withCodes } from "#proto/model/earlier-shapes.ts";
import { pathsIn } from "./folder-paths.ts";
import type { Step } from "./step.ts";

export const statusCodes: Step = {
  name: "005-status-codes",
  canWait: true,
  items: ({ dataDir }) => pathsIn(tasksDirOf(dataDir)).map((dir) => join(dir, "task.bin")),
  migrate(path) {
    const task = readTask(path);
    if (task?.status === undefined) return;
    const status = withCodes(task.status);
    if (status.errorInfo === task.status.errorInfo && status.restartInfo === task.status.restartInfo) return;
    appendRecord(path, Task.encode({ ...task, status }).finish());
  },
};
