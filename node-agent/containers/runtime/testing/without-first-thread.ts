import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

/** Node.js has other threads, which stay. */
const PROGRAM = `require("koffi").load("libc.so.6").func("long syscall(long, long)")(${process.arch === "x64" ? 60 : 93}, 0)`;

/** Starts a process whose first thread ends with exit(2), and returns its pid after that. The caller has to kill it. */
export const startWithoutFirstThread = async (): Promise<number> => {
  const child = spawn(process.execPath, ["-e", PROGRAM], { stdio: "inherit", cwd: import.meta.dirname });
  while (existsSync(`/proc/${child.pid}/ns/net`)) await sleep(10);
  return child.pid!;
};
