import { PassThrough, Readable } from "node:stream";
import { expect } from "chai";
import { AgentBackupRequest } from "#proto/gen/dispatcher.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { serveBackup } from "./backups.ts";

it("a command `before` that ends with its task is an interruption, and names the task", async () => {
  const errorIf = (desiredState) => {
    const task = Task.fromPartial({ name: "db.1", desiredState, spec: { container: {} } });
    const streams = { stdin: new PassThrough(), stdout: Readable.from([]), stderr: Readable.from([]) };
    const context = {
      tasks: { get: () => ({ pid: 1, task }) },
      runtime: { exec: async () => ({ ...streams, exit: Promise.resolve(137) }) },
      volumes: { save: ({ prepare }) => prepare() },
    };
    const request = AgentBackupRequest.fromPartial({ taskId: "t", before: ["dump"] });
    const stream = { out: [], signal: new AbortController().signal };
    return serveBackup(request, context, stream).catch(({ code, message }) => `${code}: ${message}`);
  };
  expect(await errorIf(TaskState.TASK_SHUTDOWN)).to.match(/^unavailable: db.1 was stopped/);
  expect(await errorIf(TaskState.TASK_RUNNING)).to.match(/^internal: .*exit code 137/);
});
