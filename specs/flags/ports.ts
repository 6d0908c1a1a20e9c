// Parses the flags --publish, --publish-add and --publish-rm.

import type { Issue, Problem } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import type { PortConfig } from "#proto/gen/types.ts";
import { flagItems } from "#specs/flags/amounts.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import { pairRanges, parsePortRange, parseShortPort } from "#specs/network/port-text.ts";
import { givenHostIp, givenPort, MODES, PROTOCOLS, portDefaults, protocolName } from "#specs/network/ports.ts";
import { splitPair } from "#specs/quantities.ts";

const KEYS = ["published", "target", "protocol", "mode", "host_ip", "name"] as const;

const parseLongPort = (written: string): PortConfig[] | Problem => {
  const given = new Map(splitFields(written).map(splitPair));
  const unknown = [...given.keys()].find((key) => !(KEYS as readonly string[]).includes(key));
  if (unknown !== undefined)
    return { reason: `"${unknown}" is not supported in "${written}"`, remedy: `Use ${KEYS.join(", ")}` };
  const of = (key: (typeof KEYS)[number]): string => given.get(key) ?? "";
  const target = parsePortRange(of("target"));
  const published = of("published") === "" ? undefined : parsePortRange(of("published"));
  if (target === undefined || (of("published") !== "" && published === undefined))
    return {
      reason: `"${written}" has no valid ${target ? "published" : "target"} port`,
      remedy: "Write it like published=8080,target=80",
    };
  const protocol = ownValue(PROTOCOLS, of("protocol") || "tcp");
  const mode = ownValue(MODES, of("mode") || "ingress");
  if (protocol === undefined)
    return { reason: `"${of("protocol")}" in "${written}" is not a protocol`, remedy: "Use tcp, udp or sctp" };
  if (mode === undefined)
    return { reason: `"${of("mode")}" in "${written}" is not a mode`, remedy: "Use ingress or host" };
  const rest = { name: of("name"), protocol, mode, hostIp: of("host_ip") };
  return pairRanges(published, target, rest, `the ranges in "${written}"`);
};

/** Gives a port the address, mode and name that its number has, unless the flag names them. */
const withKeptOptions = (
  port: PortConfig,
  named: ReadonlySet<string>,
  existing: readonly PortConfig[],
): PortConfig[] => {
  const same = existing.filter((old) => (port.hostIp === "" ? hasSameNumber : isReplacedBy)(old, port));
  if (same.length === 0) return [port];
  // A port that is published on several addresses keeps them all.
  return (port.hostIp === "" ? same : same.slice(0, 1)).map((old) => ({
    ...port,
    hostIp: port.hostIp || givenHostIp(old),
    mode: named.has("mode") ? port.mode : old.mode,
    name: named.has("name") ? port.name : old.name,
  }));
};

/**
 * Parses "8080:80" or "published=8080,target=80,protocol=tcp,mode=ingress,host_ip=192.0.2.1,name=http".
 * @param existing the ports that the result may replace
 */
export const parsePublish = (
  flag: string,
  written: string,
  issues: Issue[],
  existing: readonly PortConfig[] = [],
): PortConfig[] => {
  const ports = flagItems(issues, flag, written.includes("=") ? parseLongPort(written) : parseShortPort(written));
  const named = new Set(splitFields(written).map((field) => splitPair(field)[0]));
  return ports.flatMap((port) => withKeptOptions(port, named, existing));
};

/** The inverse of `parsePublish`. */
export const renderPublish = ({ published, target, protocol, mode, hostIp, name }: PortConfig): string =>
  joinFields([
    ...(published === 0 ? [] : [`published=${published}`]),
    `target=${target}`,
    `protocol=${protocolName(protocol)}`,
    `mode=${Object.keys(MODES).find((word) => MODES[word] === mode) ?? "ingress"}`,
    ...(hostIp === "" ? [] : [`host_ip=${hostIp}`]),
    ...(name === "" ? [] : [`name=${name}`]),
  ]);

/** A port with the default address of its bridge can be named with that address or without one. */
const hasHostIp = (port: PortConfig, given: PortConfig): boolean =>
  [port, givenPort(port)].some((each) => portDefaults(each).hostIp === portDefaults(given).hostIp);

const hasSameNumber = (a: PortConfig, b: PortConfig): boolean =>
  a.protocol === b.protocol &&
  a.published === b.published &&
  (a.published !== 0 || (a.target === b.target && a.mode === b.mode));

/** 0.0.0.0 takes the place of all addresses. */
const isReplacedBy = (old: PortConfig, added: PortConfig): boolean =>
  hasSameNumber(old, added) && (hasHostIp(old, added) || portDefaults(added).allAddresses === true);

/**
 * Whether `--publish-rm` with the port `given` removes `port`. As in Docker, "80" removes all ports with the target 80,
 * and "8080:80" only the one that is published as 8080.
 */
export const matchesPort = (port: PortConfig, given: PortConfig): boolean =>
  port.target === given.target &&
  port.protocol === given.protocol &&
  (given.published === 0 || port.published === given.published) &&
  (given.hostIp === "" || hasHostIp(port, given));

/** An added port replaces an existing one with the same published port. */
export const addPorts = (current: readonly PortConfig[], added: readonly PortConfig[]): PortConfig[] => [
  ...current.filter((p) => !added.some((other) => isReplacedBy(p, other))),
  ...added,
];
