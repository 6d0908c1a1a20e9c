// `make verify-changed`, and the part of `make check` that keeps its table complete.
//   node test-cluster/harness/runner/verify/main.ts --since COMMIT [--plan]
//   node test-cluster/harness/runner/verify/main.ts --check
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { AREAS } from "#test-cluster/harness/runner/verify/areas.ts";
import { allFiles } from "#test-cluster/harness/runner/verify/checkout.ts";
import { longTestsOf } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { gapsIn } from "#test-cluster/harness/runner/verify/plan.ts";
import { verifyChanged } from "#test-cluster/harness/runner/verify/verify.ts";

/** The targets of `make verify`. The check must also work where make is missing. */
const verifyTargets = (): string[] =>
  readFileSync(join(ROOT, "Makefile"), "utf8").match(/^verify-(?!changed:)[\w-]+(?=:)/gm)!;

const main = async (): Promise<number> => {
  const { values } = parseArgs({
    options: { since: { type: "string" }, plan: { type: "boolean", default: false }, check: { type: "boolean" } },
  });
  const files = allFiles(ROOT);
  const table = { areas: AREAS, tests: longTestsOf(files, (file) => readFileSync(join(ROOT, file), "utf8")) };
  if (values.check) {
    const gaps = gapsIn(table, files, verifyTargets());
    for (const gap of gaps) console.error(`test-cluster/harness/runner/verify/areas.ts: ${gap}`);
    if (gaps.length === 0) console.log(`long tests: ${table.tests.length}, all selected by a folder`);
    return gaps.length === 0 ? 0 : 1;
  }
  const { since, plan: isOnlyPlan } = values;
  if (!since)
    throw new Error("SINCE is not set. Choose the last commit before your change: make verify-changed SINCE=HEAD~3");
  const interruption = new AbortController();
  for (const name of ["SIGHUP", "SIGINT", "SIGTERM"] as const) process.on(name, () => interruption.abort());
  return verifyChanged({ root: ROOT, table, since, isOnlyPlan, signal: interruption.signal, print: console.log });
};

process.exitCode = await main().catch((error: Error) => {
  console.error(error.message);
  return 2;
});
