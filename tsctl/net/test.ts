// Checks the network tests of a file: `tsctl net test -f stack.yaml --stack shop`.

import { Option } from "commander";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { targetText } from "#diagnosis/paths/checks/check.ts";
import { readCluster } from "#diagnosis/paths/cluster-view.ts";
import { findClient, findEnd, servicesOn } from "#diagnosis/paths/ends.ts";
import { clientsOf, explain } from "#diagnosis/paths/explain.ts";
import {
  closedProbes,
  heldProbe,
  isClientSeen,
  type Judgement,
  judgeClosed,
  judgeReachable,
} from "#diagnosis/paths/judge.ts";
import { backendsOf, type Path } from "#diagnosis/paths/path.ts";
import { HELD_BATCH, holdConnections, sendProbes } from "#diagnosis/paths/send-probes.ts";
import { ProbeKind } from "#proto/gen/control.ts";
import type { NetworkTest } from "#specs/stack/network-tests.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { FORMATS, type Format, type TestResult } from "#tsctl/net/report.ts";
import { collect } from "#tsctl/output/list.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";
import { folderOf, readStackFiles } from "#tsctl/stack/read.ts";

/** A test from one of its clients. */
type Trial = { readonly test: NetworkTest; readonly path: Path };

/** Keeps connections of the paths open, and looks for their clients in the servers' sockets. */
const seenClients = async (control: Control, paths: readonly Path[]): Promise<ReadonlyMap<Path, boolean>> => {
  const seen = new Map<Path, boolean>();
  for (let at = 0; at < paths.length; at += HELD_BATCH) {
    const batch = paths.slice(at, at + HELD_BATCH);
    await holdConnections(control, batch.map(heldProbe), async (held) => {
      const probes = batch.map((path, i) =>
        backendsOf(path).tasks.map(({ id }) => ({
          taskId: id,
          kind: ProbeKind.PROBE_SOCKETS,
          target: held[i]!.client,
        })),
      );
      const sockets = await sendProbes(control, probes.flat());
      for (const [i, path] of batch.entries())
        seen.set(path, isClientSeen(held[i]!, sockets.splice(0, probes[i]!.length)));
    });
  }
  return seen;
};

const judge = async (control: Control, trials: readonly Trial[], stack: string): Promise<Map<Trial, Judgement>> => {
  const judgements = new Map<Trial, Judgement>();
  const open = trials.filter(({ test }) => test.expect === "reachable");
  const closed = trials.filter(({ test }) => test.expect !== "reachable");
  const probes = closed.map(({ test, path }) => closedProbes(path, test.expect));
  const checked = open.filter(({ test }) => test.clientAddressKept).map(({ path }) => path);
  const [explained, refused, seen] = await Promise.all([
    explain(
      control,
      open.map(({ path }) => path),
    ),
    sendProbes(control, probes.flat()),
    seenClients(control, checked),
  ]);
  for (const [i, trial] of open.entries())
    judgements.set(trial, judgeReachable(trial.test, explained[i]!, stack, seen.get(trial.path)));
  for (const [i, trial] of closed.entries())
    judgements.set(trial, judgeClosed(trial.test, trial.path, refused.splice(0, probes[i]!.length)));
  return judgements;
};

/** Runs all tests at the same time. A test fails if it fails for one of its clients. */
export const runNetworkTests = async (
  control: Control,
  tests: readonly NetworkTest[],
  stack: string,
): Promise<TestResult[]> => {
  const cluster = await readCluster(control);
  const trialsOf = (test: NetworkTest): Trial[] | string => {
    try {
      // A network stands for all its services. Those that send don't send to themselves.
      const sources = servicesOn(cluster, test.from, stack) ?? [test.from];
      const members = servicesOn(cluster, test.to.host, stack);
      const clients = sources.flatMap((name) => clientsOf(cluster, findClient(cluster, name, stack)));
      const more = {
        ...(test.httpStatus === undefined ? {} : { httpPath: "/" }),
        measuresLoss: test.maxLoss !== undefined,
      };
      if (clients.length === 0) return `${test.from} has no tasks`;
      return clients.flatMap((client) =>
        (members?.filter((name) => name !== client.task?.serviceName) ?? [test.to.host]).map((host) => {
          const end = findEnd(cluster, host, stack, client.task);
          return { test, path: { cluster, client, to: { ...test.to, host }, end, ...more } };
        }),
      );
    } catch (error) {
      return TswarmError.from(error)
        .issues.map(({ reason }) => reason)
        .join(", ");
    }
  };
  const trials = tests.map(trialsOf);
  const judgements = await judge(
    control,
    trials.flatMap((each) => (typeof each === "string" ? [] : each)),
    stack,
  );
  return tests.map((test, i): TestResult => {
    const { from, to, expect, place } = test;
    const result = { from, to: targetText({ to }), expect, place };
    const tried = trials[i]!;
    if (typeof tried === "string") return { ...result, ok: false, found: tried };
    const failing = tried.find((trial) => !judgements.get(trial)!.ok);
    const { ok, found } = judgements.get(failing ?? tried[0]!)!;
    const isOne = failing === undefined || failing.path.to.host === to.host;
    return { ...result, ok, found: isOne ? found : `${failing.path.client.name} to ${failing.path.to.host}: ${found}` };
  });
};

type Options = { readonly file: readonly string[]; readonly stack?: string; readonly format?: Format };

const run = async (cli: Cli, { file, stack, format = "table" }: Options): Promise<void> => {
  const { parseNetworkTests } = await import("#specs/stack/network-tests.ts");
  const files = await readStackFiles(cli, file);
  const parsed = parseNetworkTests(files, { env: cli.env, directory: folderOf(file), readFile: readLocalFile });
  const results = await runNetworkTests(await cli.control(), parsed.tests, stack ?? parsed.stack);
  cli.out.write(FORMATS[format](results));
  if (results.some(({ ok }) => !ok)) cli.exit(1);
};

export const netTest: Verb = (noun, cli) =>
  noun
    .command("test")
    .description("Check which connections the network allows, with the x-tests of a stack file")
    .requiredOption("-f, --file <file>", 'file with x-tests, "-" for standard input; several are merged', collect)
    .option("--stack <stack>", "stack whose names precede others (default: the name in the file)")
    .addOption(new Option("--format <format>", "format of the results").choices(Object.keys(FORMATS)))
    .addHelpText(
      "after",
      "\nThe exit code is 1 if a test fails. See docs/reference/network-tests.md.\n\n" +
        "Example:\n  tsctl net test -f shop.yaml --stack shop --format junit",
    )
    .action((options: Options) => run(cli, options));
