// Reads `x-ports:` of a service. As in Uncloud, the list has routes and published ports.
import type { Problem } from "#base/errors.ts";
import type { Route } from "#proto/gen/route.ts";
import { type PortConfig, PortMode } from "#proto/gen/types.ts";
import { parseShortPort } from "#specs/network/port-text.ts";
import { routeDefaults } from "#specs/route/defaults.ts";
import { isRouteText, parseRoute } from "#specs/route/text.ts";
import type { Placed, StackScope } from "#specs/settings/setting.ts";
import { ROUTE } from "#specs/stack/keys.ts";
import {
  addIssue,
  count,
  fields,
  flag,
  items,
  missing,
  placedItem,
  text,
  textOrList,
  type Value,
} from "#specs/stack/reader.ts";
import { readPorts } from "#specs/stack/service/ports.ts";

/** In Uncloud, a number alone is a route in the domain of the cluster. */
const isRoute = (at: Value): boolean => at.node.kind === "mapping" || isRouteText(text(at)) || /^\d+$/.test(text(at));

const secretName = (at: Value | undefined, scope: StackScope): string => {
  if (at === undefined) return "";
  const name = scope.secrets.get(text(at));
  if (name === undefined)
    addIssue(at, `"${text(at)}" is not defined in this file`, 'Add it to "secrets:", with a file or external: true');
  return name ?? "";
};

const longRoute = (at: Value, scope: StackScope): Route => {
  const given = fields(at, ROUTE);
  if (text(given.host) === "") addIssue(missing(at, "host"), "is missing", "Specify the name that clients use");
  if (text(given.port) === "" && text(given.redirect) === "")
    addIssue(missing(at, "port"), "is missing", "Specify the port in the container");
  const allowFrom = textOrList(given.allow_from);
  // In a policy, an empty list allows nothing. Here it would allow all.
  if (given.allow_from !== undefined && allowFrom.length === 0)
    addIssue(given.allow_from, "is empty", "List the addresses of clients, or remove it to allow all");
  return routeDefaults({
    host: text(given.host),
    path: text(given.path),
    port: count(given.port, 0),
    scheme: text(given.protocol),
    allowFrom,
    sticky: text(given.sticky),
    certificate: secretName(given.certificate, scope),
    certificateId: "",
    redirect: text(given.redirect),
    stripPath: flag(given.strip_path),
    backend: text(given.backend),
    basicAuth: secretName(given.basic_auth, scope),
    issuer: text(given.issuer),
  });
};

const NO_FLAGS: Problem = { reason: "has the long form of a flag", remedy: "Write it as `key: value` lines" };

const readRoute = (at: Value, scope: StackScope): Route | Problem => {
  if (at.node.kind === "mapping") return longRoute(at, scope);
  return /^[^/]*=/.test(text(at)) ? NO_FLAGS : parseRoute(text(at));
};

export const stackRoutes = (list: Value | undefined, scope: StackScope): Placed<Route>[] =>
  items(list)
    .filter(isRoute)
    .flatMap((at) => placedItem(at, readRoute(at, scope)));

/** Parses "[ADDRESS:]PUBLISHED:PORT[/PROTOCOL][@host]". */
const parsePort = (written: string): PortConfig[] | Problem => {
  if (/\/\d+:/.test(written))
    return { reason: `"${written}" selects addresses by a prefix`, remedy: "Write one address, or none for all" };
  const bare = written.replace(/@host$/, "");
  const read = parseShortPort(bare);
  if ("reason" in read)
    return { ...read, remedy: 'Write a route like "shop.example.com:8000/https", or a port like "53:5353/udp@host"' };
  return bare === written ? read : read.map((port) => ({ ...port, mode: PortMode.HOST }));
};

/** The items that are no routes. */
export const extensionPorts = (list: Value | undefined): Placed<PortConfig>[] =>
  readPorts(list, (at) => (isRoute(at) ? [] : parsePort(text(at))));
