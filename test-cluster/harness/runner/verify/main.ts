// `make verify`, `make verify-release` and `make verify-changed`, and the part of `make check` that keeps their table complete.
//   node test-cluster/harness/runner/verify/main.ts verify|verify-release [--commit COMMIT] [--only GLOBS] [--cores N] [--plan]
//   node test-cluster/harness/runner/verify/main.ts verify-changed --since COMMIT [--only GLOBS] [--cores N] [--plan]
//   node test-cluster/harness/runner/verify/main.ts --check
import { setMaxListeners } from "node:events";
import { existsSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { allFiles } from "#test-cluster/harness/runner/verify/checkout.ts";
import { LOADS } from "#test-cluster/harness/runner/verify/loads.ts";
import { TARGETS } from "#test-cluster/harness/runner/verify/long-tests.ts";
import { gapsIn, type Table } from "#test-cluster/harness/runner/verify/plan.ts";
import { readTable } from "#test-cluster/harness/runner/verify/table.ts";
import { verify } from "#test-cluster/harness/runner/verify/verify.ts";

const FOLDER = "test-cluster/harness/runner/verify";

/** The tested commit decides which tests it has, and not the working tree. */
const loadTable = async (dir: string): Promise<Table> => {
  const path = join(dir, FOLDER, "table.ts");
  if (!existsSync(path))
    throw new Error(`this commit has no ${FOLDER}/table.ts. Check it out, and see its \`make help\``);
  return (await import(path)).readTable();
};

const check = (): number => {
  const table = readTable();
  const unknown = Object.keys(LOADS).filter((name) => !table.tests.some((test) => test.name === name));
  const gaps = [
    ...gapsIn(table, allFiles(ROOT)).map((gap) => `${FOLDER}/areas.ts: ${gap}`),
    ...unknown.map((name) => `${FOLDER}/loads.ts: ${name} is no long test. Correct or remove it`),
  ];
  for (const gap of gaps) console.error(gap);
  if (gaps.length === 0) console.log(`long tests: ${table.tests.length}, all selected by a folder`);
  return gaps.length === 0 ? 0 : 1;
};

const main = async (): Promise<number> => {
  const text = { type: "string", default: "" } as const;
  const flag = { type: "boolean", default: false } as const;
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { commit: text, since: text, only: text, cores: text, plan: flag, check: flag },
  });
  if (values.check) return check();
  const target = ([...TARGETS, "verify-changed"] as const).find((known) => known === positionals[0]);
  if (target === undefined) throw new Error(`usage: main.ts ${TARGETS.join("|")}|verify-changed|--check`);
  const commit = target === "verify-changed" ? values.since : values.commit || "HEAD";
  if (commit === "")
    throw new Error("SINCE is not set. Choose the last commit before your change: make verify-changed SINCE=HEAD~3");
  const cores = Number(values.cores || availableParallelism());
  if (!(cores > 0)) throw new Error(`invalid CORES=${values.cores}: must be a number above 0`);

  const interruption = new AbortController();
  const { signal } = interruption;
  setMaxListeners(0, signal);
  for (const name of ["SIGHUP", "SIGINT", "SIGTERM"] as const) process.on(name, () => interruption.abort());
  // The terminal or the pipe may be gone, and the clusters must be removed all the same.
  process.stdout.on("error", () => interruption.abort());
  const { only, plan: isOnlyPlan } = values;
  return verify({ root: ROOT, loadTable, target, commit, only, cores, isOnlyPlan, signal, print: console.log });
};

process.exitCode = await main().catch((error: Error) => {
  console.error(error.message);
  return 2;
});
