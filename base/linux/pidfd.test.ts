import { expect } from "chai";
import { forbidFiles } from "#node-agent/containers/runtime/testing/forbid-files.ts";
import { startWithoutFirstThread } from "#node-agent/containers/runtime/testing/without-first-thread.ts";
import { isAlive, sendSignal, startTicks, watchProcess } from "./pidfd.ts";
import { PROGRAM_ENV, spawn } from "./spawn.ts";

describe("pidfd", () => {
  it("reports the end of a process that Node has not started itself, and its exit code", async () => {
    const { pid, exit } = spawn(["sh", "-c", "exit 7"], ["null", "null", "null"], PROGRAM_ENV);
    await new Promise<void>((resolve) => watchProcess(pid, resolve));
    expect(await exit).to.equal(7);
    await new Promise<void>((resolve) => watchProcess(pid, resolve));
  });
  it("returns 128 + signal number for a killed child", async () => {
    const { pid, exit } = spawn(["sleep", "100"], ["null", "null", "null"], PROGRAM_ENV);
    expect(sendSignal({ pid, startTicks: startTicks(pid)! }, 9)).to.equal(true);
    expect(await exit).to.equal(137);
  });
  it("returns a child's exit code even if it could not be watched at first", async () => {
    const allowFiles = forbidFiles();
    let exit: Promise<number>;
    try {
      exit = spawn(["/bin/busybox", "sh", "-c", "exit 7"], [], PROGRAM_ENV).exit;
    } finally {
      allowFiles();
    }
    expect(await exit).to.equal(7);
  });
  it("does not send a signal to a later process with the same pid", () => {
    expect(isAlive({ pid: process.pid, startTicks: startTicks(process.pid)! })).to.equal(true);
    expect(sendSignal({ pid: process.pid, startTicks: 1 }, 9)).to.equal(false);
  });
  it("kills a process whose first thread has ended before the others", async () => {
    const pid = await startWithoutFirstThread();
    const id = { pid, startTicks: startTicks(pid) ?? 0 };
    const isSent = sendSignal(id, 9);
    if (!isSent) process.kill(pid, "SIGKILL");
    expect(isSent).to.equal(true);
    await new Promise<void>((resolve) => watchProcess(pid, resolve));
    expect(isAlive(id)).to.equal(false);
  });
  it("throws an error that names the missing program", () => {
    expect(() => spawn(["/no/such"], ["null"], [])).to.throw("start /no/such: ENOENT");
  });
});
