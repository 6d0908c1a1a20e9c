import type { Command } from "commander";
import { readEvents } from "#client/streams.ts";
import type { Event } from "#proto/gen/control.ts";
import { reasonAttributes } from "#proto/model/task-reasons.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { askTime, parseTime } from "#tsctl/flags/time.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { combinedEventLines, eventLines } from "#tsctl/output/event-lines.ts";
import { filterOption, toFilters } from "#tsctl/output/list.ts";
import { linePrinter } from "#tsctl/output/template.ts";

type Options = { follow?: true; since?: string; until?: string; filter: string[]; format?: string; trunc: boolean };

/** Without --since, events of this time are shown. */
const RECENT_MINUTES = 10;

/** How long new events wait for similar ones that are shown in the same line. */
const COLLECT_MS = 1_000;

/** The longest time of a timer in Node.js, 24 days. */
const MAX_SLEEP_MS = 2 ** 31 - 1;

const FILTERS = [
  "type (service, task, container, node, network, volume, secret, config, certificate, user)",
  "event (start, die, update, …)",
  "service",
  "node",
  "stack",
  "task",
  "container",
  "network",
  "volume",
  "secret",
  "config",
  "user (who has caused it)",
];

/** An event with the field names of `docker events --format json`. */
const toDocker = (event: Event) => {
  const { at, type, action, id, name, reason, service, stack, node, image, exitCode, user, author } = event;
  const by = { user, account: author?.account ?? "", address: author?.address ?? "" };
  const attributes = { name, reason, service, stack, node, image, exitCode: String(exitCode ?? ""), ...by };
  return {
    Type: type,
    Action: action,
    Actor: { ID: id, Attributes: { ...attributes, ...reasonAttributes(event) } },
    scope: "swarm",
    time: Math.floor(at / 1_000),
    timeNano: at * 1_000_000,
  };
};

type Printer = {
  add(events: readonly Event[]): void;
  /** Prints the events that wait for similar ones. */
  flush(): void;
};

const formatted = (cli: Cli, format: string): Printer => {
  const print = linePrinter(cli.out, format);
  return { add: (events) => print(events.map(toDocker)), flush: () => {} };
};

const combined = (cli: Cli, follow: boolean): Printer => {
  let waiting: Event[] = [];
  const flush = (): void => {
    cli.out.write(combinedEventLines(waiting));
    waiting = [];
  };
  return {
    add(events) {
      if (follow && waiting.length === 0 && events.length > 0) void cli.sleep(COLLECT_MS).then(flush);
      waiting.push(...events);
    },
    flush,
  };
};

const printerFor = (cli: Cli, { format, trunc }: Options, follow: boolean): Printer => {
  if (format !== undefined) return formatted(cli, format);
  if (trunc) return combined(cli, follow);
  return { add: (events) => cli.out.write(eventLines(events)), flush: () => {} };
};

/** In Docker, `-f` is short for `--filter`. */
const refuseArguments = (command: Command): void => {
  const [first] = command.args;
  if (first === undefined) return;
  const hint = first.includes("=") ? `\n(Did you mean --filter ${first}? Here -f means --follow.)` : "";
  command.error(`error: unexpected argument '${first}'${hint}`);
};

export const events: Verb = (noun, cli) =>
  filterOption(noun.command("events"), "--filter", FILTERS)
    .description("Show what happened in the cluster, and why")
    .option("-f, --follow", "show new events too, until Ctrl-C or --until")
    .option(
      "--since <time>",
      `show events since a time, or since a duration ago such as "2h" (default: ${RECENT_MINUTES}m)`,
    )
    .option("--until <time>", "show events until a time; wait for it if it is in the future")
    .option("--format <format>", '"json" or a template such as "{{.Type}} {{.Action}} {{.Actor.Attributes.name}}"')
    .option("--no-trunc", "don't combine similar events of a service's tasks")
    .allowExcessArguments()
    .action(async (options: Options, command: Command) => {
      refuseArguments(command);
      const filters = toFilters(options.filter);
      const parsedUntil = options.until === undefined ? undefined : parseTime(options.until, "--until");
      const parsedSince = options.since === undefined ? undefined : parseTime(options.since, "--since");
      const now = await askTime(cli);
      const until = parsedUntil?.(now) ?? 0;
      const recent = Math.min(until || now, now) - RECENT_MINUTES * 60_000;
      const follow = options.follow === true || until > now;
      const request = { filters, since: parsedSince?.(now) ?? recent, until, follow };
      const printer = printerFor(cli, options, follow);
      const over = new AbortController();
      if (follow && until !== 0) void cli.sleep(Math.min(until - now, MAX_SLEEP_MS)).then(() => over.abort());
      let count = 0;
      try {
        for await (const { events, missingBefore } of readEvents(cli, request, over.signal)) {
          if (missingBefore > 0) warn(cli, `events before ${new Date(missingBefore).toISOString()} may be missing`);
          count += events.length;
          printer.add(events);
          await cli.out.drained();
        }
      } finally {
        printer.flush();
      }
      if (count === 0 && options.since === undefined && options.until === undefined)
        cli.err.write(
          `No events in the last ${RECENT_MINUTES} minutes. Use --since to see older ones, such as --since 24h\n`,
        );
    });
