import { requestTexts } from "#diagnosis/records/requests.ts";
import type { RouteStats } from "#proto/gen/traffic.ts";
import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type ListLayout, type ListOptions, listOptions, printList, type Row } from "#tsctl/output/list.ts";

const LAYOUT: ListLayout = {
  headers: {
    URL: "URL",
    Service: "SERVICE",
    Version: "VERSION",
    Rate: "REQUESTS/S",
    ErrorShare: "ERRORS",
    Median: "MEDIAN",
    P99: "P99",
    Requests: "REQUESTS",
    RequestsPerSecond: "REQUESTS PER SECOND",
    Errors: "ERROR COUNT",
    MedianMs: "MEDIAN MS",
    P99Ms: "P99 MS",
  },
  columns: ["URL", "Service", "Rate", "ErrorShare", "Median", "P99"],
  key: "URL",
};

const toRow = (stats: RouteStats): Row => {
  const { rate, errors, median, p99 } = requestTexts(stats);
  return {
    URL: stats.url,
    Service: stats.serviceName,
    Version: stats.version,
    Rate: rate,
    ErrorShare: errors,
    Median: median,
    P99: p99,
    Requests: stats.requests,
    RequestsPerSecond: stats.requestsPerSecond,
    Errors: stats.errors,
    MedianMs: stats.medianMs,
    P99Ms: stats.p99Ms,
  };
};

export const routeStats: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    noun.command("stats").description("Show the rate, errors and latency of routes in the last minute"),
  )
    .argument("[host]", "show only the routes of this host")
    .addHelpText("after", "\nErrors are statuses from 500. During a canary, each of the two versions has a line.")
    .action(async (host: string | undefined, options: ListOptions) => {
      const { routes, warnings } = await (await cli.control()).getRouteStats({ host: host ?? "", stacks: [] });
      warn(cli, ...warnings);
      const columns = routes.some(({ version }) => version)
        ? LAYOUT.columns.toSpliced(2, 0, "Version")
        : LAYOUT.columns;
      printList(cli, { ...LAYOUT, columns }, routes.map(toRow), options);
    });
