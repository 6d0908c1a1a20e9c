// Targets with known defects, for tests of the fuzzer itself.
import { TswarmError } from "#base/errors.ts";
import type { OpenTarget, Target } from "#test-cluster/faults/fuzz/target.ts";

const target = (name: string, run: OpenTarget["run"], samples: readonly Buffer[] = [Buffer.from("ab")]): Target => ({
  name,
  inputs: 10,
  strict: false,
  open: async () => ({ samples, run }),
});

export const targets: readonly Target[] = [
  target("is correct", () => {}),
  target("has no samples", () => {}, []),
  target("refuses everything", () => Promise.reject(new TswarmError("unavailable", "not connected"))),
  target("reads past the end", (input) => input.readUInt16BE(0)),
  target("computes for ever", () => {
    for (;;);
  }),
  target("waits for ever", () => new Promise(() => setInterval(() => {}, 60_000))),
];
