import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { expect } from "chai";
import type { LoadKind, LoadResult } from "#test-cluster/harness/routes/load/main.ts";
import type { Visitor } from "#test-cluster/harness/routes/visitor.ts";

export type Load = {
  readonly host: string;
  readonly kinds: readonly LoadKind[];
  readonly addresses: readonly string[];
  readonly pauseMs?: number;
};

/** Runs `action` while a client of each kind sends requests to each address. Fails if one request does. */
export const withoutLoss = async (
  { enter, ca }: Visitor,
  { host, kinds, addresses, pauseMs }: Load,
  action: () => unknown,
): Promise<LoadResult> => {
  const args = [enter, process.execPath, `${import.meta.dirname}/main.ts`, ca, host, kinds.join(), ...addresses];
  const env = { ...process.env, PAUSE_MS: pauseMs?.toString() };
  const child = spawn("nsenter", args, { env, stdio: ["pipe", "pipe", "inherit"] });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  try {
    expect((await lines.next()).value).to.equal("ready");
    await action();
  } finally {
    child.stdin.end();
  }
  const result: LoadResult = JSON.parse((await lines.next()).value!);
  expect(result.failed).to.deep.equal([]);
  expect(result.answered).to.be.above(0);
  return result;
};
