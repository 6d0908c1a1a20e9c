// Reads `ports:` of a service, in the short and the long syntax of Compose.

import type { Problem } from "#base/errors.ts";
import type { PortConfig } from "#proto/gen/types.ts";
import { MAX_ENTRIES } from "#specs/all-fields.ts";
import { pairRanges, parsePortRange, parseShortPort, TOO_MANY_PORTS } from "#specs/network/port-text.ts";
import { MODES, PROTOCOLS } from "#specs/network/ports.ts";
import { isRouteText } from "#specs/route/text.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { PORT } from "#specs/stack/keys.ts";
import { lastOfEach } from "#specs/stack/lists.ts";
import { addIssue, fields, filledText, items, missing, oneOf, text, type Value, valueAt } from "#specs/stack/reader.ts";

const range = (value: Value | undefined) => {
  const written = text(value);
  if (value === undefined || written === "") return undefined;
  const read = parsePortRange(written);
  if (read === undefined) addIssue(value, `"${written}" is not a port`, 'Write it like 8080 or "8000-8010"');
  return read;
};

const longPort = (value: Value): PortConfig[] | Problem => {
  const given = fields(value, PORT);
  if (text(given.target) === "") addIssue(missing(value, "target"), "is missing", "Specify the port in the container");
  const target = range(given.target);
  const published = range(given.published);
  const rest = {
    name: text(given.name),
    protocol: oneOf(given.protocol, PROTOCOLS, PROTOCOLS.tcp!),
    mode: oneOf(given.mode, MODES, MODES.ingress!),
    hostIp: filledText(given.host_ip),
  };
  if (target === undefined) return [];
  return pairRanges(published, target, rest, "the ranges of published and target");
};

/** Reads the ports. Several ports of a range have the same place in the file. */
export const readPorts = (
  list: Value | undefined,
  readItem: (at: Value) => PortConfig[] | Problem,
): Placed<PortConfig>[] => {
  const placed: Placed<PortConfig>[] = [];
  for (const at of items(list)) {
    const read = readItem(at);
    if ("reason" in read) {
      addIssue(at, read.reason, read.remedy);
      continue;
    }
    at.found.budget.spend("values", read.length, at.path);
    placed.push(...read.map((item) => ({ item, at })));
    if (placed.length > MAX_ENTRIES) {
      addIssue(list!, TOO_MANY_PORTS.reason, TOO_MANY_PORTS.remedy);
      return [];
    }
  }
  // Each entry without a number gets another free port.
  return lastOfEach(placed, (port, i) => (port.published === 0 ? i : JSON.stringify(port)));
};

const IS_ROUTE: Problem = { reason: "it has a host name or a protocol of a route", remedy: "Move it to x-ports" };

const readPort = (at: Value): PortConfig[] | Problem => {
  if (at.node.kind === "mapping") return valueAt(at, "host") && !valueAt(at, "target") ? IS_ROUTE : longPort(at);
  const written = text(at);
  const read = parseShortPort(written);
  return "reason" in read && isRouteText(written) ? IS_ROUTE : read;
};

export const ports = (list: Value | undefined): Placed<PortConfig>[] => readPorts(list, readPort);
