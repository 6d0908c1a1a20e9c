import { acrossLeaders, retried, streamEnded } from "#client/retry.ts";
import type { LoggedRequest, RequestLogsRequest, RequestLogsResponse } from "#proto/gen/traffic.ts";
import { REQUEST_LOG, requestLine } from "#proto/model/requests.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { warn, writeLine } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";
import { linePrinter } from "#tsctl/output/template.ts";

type Options = { follow?: true; status?: string[]; tail?: string; query?: true; format?: string };
type Entry = LoggedRequest & { readonly node: string };
type Print = (entries: readonly Entry[]) => void;

const DEFAULT_TAIL = 100;

const toFields = (entry: Entry): object => ({
  Time: new Date(entry.at).toISOString(),
  Node: entry.node,
  Client: entry.client,
  Method: entry.method,
  Host: entry.host,
  Path: entry.path,
  Status: entry.status,
  DurationMs: entry.durationMs,
  Bytes: entry.bytes,
  Task: entry.task,
  Canary: entry.isCanary,
});

const printerFor = ({ out }: Cli, format: string | undefined): Print => {
  const formatted = format === undefined ? undefined : linePrinter(out, format);
  return (entries) => {
    if (formatted) return formatted(entries.map(toFields));
    for (const entry of entries)
      writeLine(out, `${new Date(entry.at).toISOString()} ${entry.node} ${requestLine(entry)}`);
  };
};

/** Also warns of what the answer lacks. */
const entriesOf = (
  cli: Cli,
  { hostname, requests, skipped, dropped, isSample, error }: RequestLogsResponse,
): Entry[] => {
  if (error !== "") warn(cli, `the requests of ${hostname} are missing: ${error}`);
  if (skipped > 0) warn(cli, `${hostname} has left out ${skipped} requests, because they came too fast. Select fewer`);
  if (dropped > 0)
    warn(cli, `the proxy of ${hostname} was too busy to log ${dropped} requests, which may be of any route`);
  if (isSample)
    warn(
      cli,
      `${hostname} was busy, and has kept only a sample of the successful requests. --follow gets all new ones`,
    );
  return requests.map((request) => ({ ...request, node: hostname }));
};

const follow = async (cli: Cli, request: RequestLogsRequest, print: Print): Promise<void> => {
  let { tail } = request;
  const answers = acrossLeaders(cli, undefined, async function* (control) {
    yield* control.requestLogs({ ...request, tail });
    throw streamEnded("requests");
  });
  for await (const answer of answers) {
    // Another leader must not repeat the past ones.
    tail = 0;
    print(entriesOf(cli, answer));
    await cli.out.drained();
  }
};

export const routeLogs: Verb = (noun, cli) =>
  noun
    .command("logs")
    .description("Show the last requests that the proxies of all nodes have served")
    .argument("[host]", "show only the requests for this host")
    .option("-f, --follow", "show new requests too")
    .option("--status <status>", 'show only requests with this status, such as "404" or "5xx" (repeatable)', collect)
    .option(
      "-n, --tail <n>",
      `show this many past requests, at most ${REQUEST_LOG.answered}; with --follow, of each node (default: ${DEFAULT_TAIL})`,
    )
    .option("--query", "show query strings too, which may contain passwords")
    .option("--format <format>", '"json" or a template such as "{{.Status}} {{.Path}}"')
    .action(async (host: string | undefined, options: Options) => {
      const print = printerFor(cli, options.format);
      const tail = readFlags((read) => read.count("--tail", options.tail)) ?? DEFAULT_TAIL;
      const statuses = (options.status ?? []).flatMap((written) => written.toLowerCase().split(","));
      const request = {
        host: host ?? "",
        statuses,
        tail,
        follow: options.follow === true,
        withQuery: options.query === true,
        stacks: [],
      };
      if (request.follow) return follow(cli, request, print);
      const answers = await retried(cli, async () => Array.fromAsync((await cli.control()).requestLogs(request)));
      print(
        answers
          .flatMap((answer) => entriesOf(cli, answer))
          .sort((a, b) => a.at - b.at)
          .slice(-tail),
      );
    });
