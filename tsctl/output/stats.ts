// Shared by `tsctl stats` and `tsctl node stats`: columns of the resource usage, and tables that are updated every second.

import type { Command } from "commander";
import { acrossLeaders } from "#client/retry.ts";
import { StatsRequest, type StatsResponse, type Usage } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";
import { escapeLine, warn } from "#tsctl/output/control-characters.ts";
import { humanMemory, humanSize } from "#tsctl/output/human.ts";
import { formatTable, isTable, type ListLayout, printList, type Row } from "#tsctl/output/list.ts";
import { terminalDisplay } from "#tsctl/output/progress.ts";

export type StatsOptions = { format?: string; trunc: boolean; stream: boolean };

const INTERVAL_MS = 1_000;
/** Nodes answer at slightly different times. Wait a little before the first table, so that it contains all of them. */
const FIRST_DELAY_MS = 200;
/** Older values are not shown: the node has stopped sending them. */
const MAX_AGE_MS = 5_000;

export const USAGE_HEADERS = {
  CPUPerc: "CPU %",
  MemUsage: "MEM USAGE / LIMIT",
  MemPerc: "MEM %",
  NetIO: "NET I/O",
  BlockIO: "BLOCK I/O",
  PIDs: "PIDS",
};
export const USAGE_COLUMNS = Object.keys(USAGE_HEADERS);

const percent = (part: number): string => `${(part * 100).toFixed(2)}%`;

/** The columns of the usage. "--" if it is unknown. */
export const usageCells = (usage: Usage | undefined): Row => {
  if (usage === undefined) return Object.fromEntries(USAGE_COLUMNS.map((column) => [column, "--"]));
  const { nanoCpus, memoryBytes, memoryLimitBytes, pids } = usage;
  return {
    CPUPerc: percent(nanoCpus / 1e9),
    MemUsage: `${humanMemory(memoryBytes)} / ${humanMemory(memoryLimitBytes)}`,
    MemPerc: percent(memoryLimitBytes > 0 ? memoryBytes / memoryLimitBytes : 0),
    NetIO: `${humanSize(usage.receivedBytes)} / ${humanSize(usage.sentBytes)}`,
    BlockIO: `${humanSize(usage.readBytes)} / ${humanSize(usage.writtenBytes)}`,
    PIDs: pids,
  };
};

export const statsOptions = (command: Command): Command =>
  command
    .option("--no-stream", "show the values once instead of updating them every second")
    .option("--format <format>", '"json", "table TEMPLATE" or a template such as "{{.Name}} {{.CPUPerc}}"')
    .option("--no-trunc", "don't truncate output");

type View = {
  readonly layout: ListLayout;
  /** Returns the sorted rows for the answers of all nodes. */
  readonly toRows: (answers: readonly StatsResponse[]) => readonly Row[];
};

const showOnce = async (cli: Cli, request: StatsRequest, { layout, toRows }: View, options: StatsOptions) => {
  const answers: StatsResponse[] = [];
  for await (const answer of (await cli.control()).stats(request)) answers.push(answer);
  for (const { error } of answers) if (error !== "") warn(cli, error);
  printList(cli, layout, toRows(answers), { ...options, filter: [] });
};

/** The newest answer of each node, and when it arrived. */
type Latest = ReadonlyMap<string, { readonly answer: StatsResponse; readonly at: number }>;

/** Why values are missing. */
const problemsOf = (latest: Latest, now: number): string[] =>
  [...latest.values()].flatMap(({ answer, at }) => {
    if (answer.error !== "") return [answer.error];
    const name = answer.hostname || answer.nodeId;
    return now - at > MAX_AGE_MS ? [`node ${name} has not answered for ${Math.round((now - at) / 1_000)} s`] : [];
  });

/** Returns a function that shows the values. A terminal shows them in place, other outputs get them again and again. */
const display = (cli: Cli, { layout, toRows }: View, options: StatsOptions): ((latest: Latest) => void) => {
  const isLive = cli.out.isTTY && isTable(options.format);
  const terminal = terminalDisplay(cli.out);
  let reported = new Set<string>();
  return (latest) => {
    const now = cli.monotonic();
    const current = [...latest.values()].filter(({ answer, at }) => answer.error === "" && now - at <= MAX_AGE_MS);
    const rows = toRows(current.map(({ answer }) => answer));
    const problems = problemsOf(latest, now);
    if (!isLive) {
      for (const problem of problems) if (!reported.has(problem)) warn(cli, problem);
      reported = new Set(problems);
      printList(cli, layout, rows, { ...options, filter: [] });
      return;
    }
    const warnings = problems.map((problem) => escapeLine(`warning: ${problem}`));
    // The last row of the terminal is for the cursor.
    const room = Math.max(2, cli.terminalSize().rows - 1 - warnings.length);
    const lines = formatTable(cli.out, layout, rows, options).trimEnd().split("\n");
    const hidden = lines.length - room + 1;
    const shown = hidden > 1 ? [...lines.slice(0, room - 1), `… ${hidden} more: use --no-stream`] : lines;
    terminal.show([...shown, ...warnings]);
  };
};

const showUntilInterrupted = async (cli: Cli, request: StatsRequest, view: View, options: StatsOptions) => {
  const signal = cli.interrupt();
  const show = display(cli, view, options);
  const latest = new Map<string, { answer: StatsResponse; at: number }>();
  const first = Promise.withResolvers<void>();
  const ended = new AbortController();
  const read = async (): Promise<void> => {
    for await (const answer of acrossLeaders(cli, signal, (control) => control.stats(request, { signal }))) {
      latest.set(answer.nodeId, { answer, at: cli.monotonic() });
      first.resolve();
    }
  };
  const reading = read().finally(() => {
    ended.abort();
    first.resolve();
  });
  // Prevent an unhandled rejection. The error is thrown below.
  reading.catch(() => {});
  await first.promise;
  await cli.sleep(FIRST_DELAY_MS, ended.signal);
  while (!ended.signal.aborted) {
    show(latest);
    await cli.out.drained();
    await cli.sleep(INTERVAL_MS, ended.signal);
  }
  await reading;
};

/** Prints the usage once with `--no-stream`. Otherwise updates it every second until Ctrl-C. */
export const showStats = (
  cli: Cli,
  request: Partial<StatsRequest>,
  view: View,
  options: StatsOptions,
): Promise<void> => {
  const show = options.stream ? showUntilInterrupted : showOnce;
  return show(cli, StatsRequest.fromPartial({ ...request, watch: options.stream }), view, options);
};
