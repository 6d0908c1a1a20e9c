// The thread of base/node/thread.test.ts.
import { setTimeout as sleep } from "node:timers/promises";
import { threadId } from "node:worker_threads";
import { fieldError } from "#base/errors.ts";
import { serveCalls } from "#base/node/thread.ts";

const functions = {
  echo: (text: string, afterMs: number) => sleep(afterMs, text),
  threadId: async () => threadId,
  refuse: () => Promise.reject(fieldError("invalid", "size", "too large", "Choose a smaller one")),
  exit: async () => process.exit(3),
};
export type SampleFunctions = typeof functions;

serveCalls(functions);
