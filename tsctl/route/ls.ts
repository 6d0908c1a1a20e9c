import { routeRecord } from "#diagnosis/records/records-of.ts";
import { expiryText, issuerText, optionsText, type RouteRecord, routeError } from "#diagnosis/records/routes.ts";
import { isNameOrId } from "#proto/model/object-names.ts";
import { BOOLEANS, isTrue, select } from "#specs/filters.ts";
import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { type ListLayout, type ListOptions, listOptions, printList, type Row, toFilters } from "#tsctl/output/list.ts";
import { proxyFailureText } from "#tsctl/route/urls.ts";

const LAYOUT: ListLayout = {
  headers: {
    URL: "URL",
    Host: "HOST",
    Path: "PATH",
    Scheme: "SCHEME",
    Service: "SERVICE",
    Stack: "STACK",
    Port: "PORT",
    Backends: "BACKENDS",
    AllowFrom: "ALLOW FROM",
    Sticky: "STICKY",
    Redirect: "REDIRECT",
    StripPath: "STRIP PATH",
    Backend: "BACKEND",
    BasicAuth: "BASIC AUTH",
    Options: "OPTIONS",
    Source: "SOURCE",
    Issuer: "ISSUER",
    Expires: "EXPIRES",
    ExpiresAt: "EXPIRES AT",
    Error: "ERROR",
    ErrorCode: "ERROR CODE",
  },
  columns: ["URL", "Service", "Port", "Backends", "Issuer", "Expires", "Error"],
  key: "URL",
  flexible: "Error",
};

/** These are only shown if a route has a value. */
const RARE_COLUMNS = ["AllowFrom", "Options"];

const SOURCES = ["acme", "local", "secret"];
const FILTERS = ["host", "service", "stack", `source (${SOURCES.join(", ")})`, "failing"];

const toRow = (route: RouteRecord, now: number): Row => {
  const { certificate } = route;
  const error = routeError(route, now);
  return {
    URL: route.url,
    Host: route.host,
    Path: route.path,
    Scheme: route.scheme,
    Service: route.serviceName,
    Stack: route.stack,
    Port: route.port,
    Backends: route.redirect ? 0 : route.backends,
    AllowFrom: route.allowFrom.join(","),
    Sticky: route.sticky,
    Redirect: route.redirect ?? "",
    StripPath: route.stripPath ?? false,
    Backend: route.backend ?? "",
    BasicAuth: route.basicAuth ?? "",
    Options: optionsText(route),
    Source: certificate?.source ?? "",
    Issuer: issuerText(route),
    Expires: expiryText(route, now),
    ExpiresAt: certificate?.notAfter ? new Date(certificate.notAfter).toISOString() : "",
    Error: error?.text ?? "",
    ErrorCode: error?.code ?? "",
  };
};

export const routeLs: Verb = (noun, cli) =>
  listOptions(
    LAYOUT,
    noun.command("ls").alias("list").description("List routes with their backends and certificates"),
    FILTERS,
  )
    .addHelpText("after", "\nThe id of a route is its URL. `tsctl status` has a remedy for each error.")
    .action(async (options: ListOptions) => {
      const filters = toFilters(options.filter);
      const { routes, failedProxies } = await (await cli.control()).listRoutes({ serviceIds: [] });
      const now = cli.now();
      const selected = select(routes.map(routeRecord), filters, {
        host: ({ host }, value) => host.includes(value.toLowerCase()),
        service: ({ serviceName, serviceId }, value) => isNameOrId(value, serviceName, serviceId),
        stack: ({ stack }, value) => stack === value,
        source: { values: SOURCES, matches: ({ certificate }, value) => certificate?.source === value },
        failing: {
          values: BOOLEANS,
          matches: (route, value) => isTrue(value) === (routeError(route, now) !== undefined),
        },
      });
      warn(cli, ...failedProxies.map(proxyFailureText));
      const rows = selected.map((route) => toRow(route, now));
      const used = RARE_COLUMNS.filter((column) => rows.some((row) => row[column]));
      printList(cli, { ...LAYOUT, columns: LAYOUT.columns.toSpliced(-1, 0, ...used) }, rows, options);
    });
