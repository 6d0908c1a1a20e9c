// Prints the logs of services, tasks and stacks.

import type { Command } from "commander";
import { fieldError } from "#base/errors.ts";
import { microsecondText } from "#base/text/microseconds.ts";
import { createTimeMerge } from "#base/time-merge.ts";
import { readLogs } from "#client/streams.ts";
import type { LogLine } from "#proto/gen/control.ts";
import type { Task } from "#proto/gen/types.ts";
import { logAttributes } from "#specs/container/logging.ts";
import type { Cli } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { askTime, parseTime } from "#tsctl/flags/time.ts";
import { escapeLine, warn } from "#tsctl/output/control-characters.ts";
import { createLogWriter } from "#tsctl/output/log-writer.ts";
import { nodeNameOf } from "#tsctl/output/nodes.ts";

export type LogOptions = {
  follow?: true;
  tail: string;
  since?: string;
  until?: string;
  timestamps?: true;
  details?: true;
  raw?: true;
  taskIds: boolean;
  resolve: boolean;
  trunc: boolean;
};

export const parseTail = (written: string): number => {
  if (written === "all") return -1;
  if (/^\d+$/.test(written) && Number.isSafeInteger(Number(written))) return Number(written);
  throw fieldError("invalid", "--tail", `"${written}" is not a number of lines`, 'Write a number, or "all"');
};

/** Limits the cache of task names. Following a service that keeps failing yields new tasks without end. */
const MAX_NAMES = 10_000;

/** Such as "tier=front,LEVEL=debug ". */
const detailsOf = ({ spec }: Task): string => {
  const attributes = Object.entries(spec?.container ? logAttributes(spec.container) : {});
  return attributes.length === 0 ? "" : `${attributes.map((pair) => pair.join("=")).join(",")} `;
};

/** Looks up the names of tasks and nodes when their first line arrives. */
const createNames = (cli: Cli, { resolve }: LogOptions) => {
  type Named = { readonly name: string; readonly serviceId: string; readonly details: string };
  const tasks = new Map<string, Named>();
  const nodes = new Map<string, string>();
  const unknown = (ids: readonly string[], known: ReadonlyMap<string, unknown>): string[] =>
    [...new Set(ids)].filter((id) => !known.has(id));
  return {
    async learn(lines: readonly LogLine[]): Promise<void> {
      const newTasks = unknown(
        lines.map(({ taskId }) => taskId),
        tasks,
      );
      if (newTasks.length === 0) return;
      const control = await cli.control();
      if (tasks.size > MAX_NAMES) tasks.clear();
      for (const id of newTasks) tasks.set(id, { name: "?", serviceId: "?", details: "" });
      for (const task of (await control.listTasks({ filters: [{ key: "id", values: newTasks }] })).tasks)
        tasks.set(task.id, { name: task.name, serviceId: task.serviceId, details: detailsOf(task) });
      const newNodes = unknown(
        lines.map(({ nodeId }) => nodeId),
        nodes,
      );
      if (!resolve || newNodes.length === 0) return;
      const found = await control.listNodes({ filters: [{ key: "id", values: newNodes }] });
      for (const view of found.nodes) nodes.set(view.node!.id, nodeNameOf(view));
    },
    /** Whether the line comes from a standalone container. Its lines are shown without a name, as in Docker. */
    isAlone: ({ taskId }: LogLine): boolean => tasks.get(taskId)?.serviceId === "",
    detailsOf: ({ taskId }: LogLine): string => tasks.get(taskId)?.details ?? "",
    /** The prefix of a line, such as "web.1.k3j9x2m4p7q1@node-2", as in Docker. */
    of({ taskId, nodeId }: LogLine, { taskIds, trunc }: LogOptions): string {
      const id = taskIds ? `.${trunc ? taskId.slice(0, 12) : taskId}` : "";
      return `${tasks.get(taskId)?.name ?? "?"}${id}@${nodes.get(nodeId) ?? nodeId}`;
    },
  };
};

export const logOptions = (command: Command): Command =>
  command
    .option("-f, --follow", "follow log output until the task has ended or the service is removed")
    .option("-n, --tail <lines>", "show only this number of lines from the end of each task's log", "all")
    .option("--since <time>", 'show only lines since a time, or since a duration ago such as "10m"')
    .option("--until <time>", "show only lines before a time, or before a duration ago; with --follow, end then")
    .option("-t, --timestamps", "show the time of each line")
    .option("--details", "show the labels and variables that the log options `labels` and `env` select")
    .option("--raw", "show only the output, without task names")
    .option("--no-task-ids", "hide task ids")
    .option("--no-resolve", "show ids of nodes instead of names")
    .option("--no-trunc", "show full task ids");

/** Prints the logs of services or tasks. Without `follow`, they are merged by time, and a missing part is a failure. */
export const printLogs = async (cli: Cli, refs: readonly string[], options: LogOptions): Promise<void> => {
  const since = options.since === undefined ? undefined : parseTime(options.since, "--since");
  const until = options.until === undefined ? undefined : parseTime(options.until, "--until");
  const now = since === undefined && until === undefined ? 0 : await askTime(cli);
  const request = {
    follow: options.follow ?? false,
    tail: parseTail(options.tail),
    since: since?.(now) ?? 0,
    until: until?.(now),
    stdout: true,
    stderr: true,
  };
  exitSafely();
  const names = createNames(cli, options);
  const write = createLogWriter(cli);
  let width = 0;
  let isIncomplete = false;
  /** What stands between the time and the text in the lines of a task. */
  const labelOf = (line: LogLine): Buffer => {
    const name = options.raw || names.isAlone(line) ? "" : names.of(line, options);
    width = Math.max(width, name.length);
    const details = options.details ? names.detailsOf(line) : "";
    return Buffer.from(escapeLine(`${name === "" ? "" : `${name.padEnd(width)} | `}${details}`));
  };
  const print = (lines: readonly LogLine[]): void => {
    const labels = new Map<string, Buffer>();
    write(lines, (line) => {
      const label = labels.get(line.taskId) ?? labels.getOrInsert(line.taskId, labelOf(line));
      return options.timestamps ? Buffer.concat([Buffer.from(`${microsecondText(line.atUs)}Z `), label]) : label;
    });
  };
  const addSource = createTimeMerge(({ atUs }: LogLine) => atUs, print);
  const read = async (ref: string): Promise<void> => {
    const source = addSource();
    // A silent service must not hold back the others.
    if (request.follow) source.caughtUp();
    try {
      for await (const { lines, warnings } of readLogs(cli, { ...request, ref })) {
        warn(cli, ...warnings);
        isIncomplete ||= warnings.length > 0;
        if (!options.raw || options.details) await names.learn(lines);
        await source.push(lines);
        await Promise.all([cli.out.drained(), cli.err.drained()]);
      }
    } finally {
      source.caughtUp();
    }
  };
  await Promise.all(refs.map(read));
  if (isIncomplete && !request.follow) cli.exit(1);
};
