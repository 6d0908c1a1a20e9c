// Parses the short syntax of published ports, which flags and stack files have in common. Reference: `--publish` in
// Docker and `ports` in Compose.

import type { Problem } from "#base/errors.ts";
import { ownValue } from "#base/own-value.ts";
import { type PortConfig, PortMode } from "#proto/gen/types.ts";
import { MAX_ENTRIES } from "#specs/all-fields.ts";
import { PROTOCOLS } from "./ports.ts";

export type Range = { readonly first: number; readonly last: number };

/** Parses "80" or "80-90". Returns undefined if the text is neither. Port 0 is refused later, with the whole spec. */
export const parsePortRange = (text: string): Range | undefined => {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?$/.exec(text);
  if (match === null) return undefined;
  const first = Number(match[1]);
  const last = match[2] === undefined ? first : Number(match[2]);
  return first <= last && last <= 65_535 ? { first, last } : undefined;
};

const PORT_REMEDY = 'Write it like "8080:80", "8080:80/udp", "127.0.0.1:8080:80" or "8000-8010:80-90"';

export const TOO_MANY_PORTS: Problem = {
  reason: `more than ${MAX_ENTRIES} ports are published`,
  remedy: "Use smaller ranges, or the network host, which needs no published ports",
};

const size = ({ first, last }: Range): number => last - first + 1;

/**
 * Combines two ranges to single ports. The ranges must have the same size, unless there is only one target. Without a
 * published range, each target gets a free port.
 * @param what the ranges, for messages
 */
export const pairRanges = (
  published: Range | undefined,
  target: Range,
  rest: Omit<PortConfig, "target" | "published">,
  what: string,
): PortConfig[] | Problem => {
  const isSingle = size(target) === 1;
  if (published !== undefined && !isSingle && size(published) !== size(target))
    return { reason: `${what} have different sizes`, remedy: "Use ranges of the same size" };
  const length = size(published ?? target);
  if (length > MAX_ENTRIES) return TOO_MANY_PORTS;
  return Array.from({ length }, (_, i) => ({
    ...rest,
    target: target.first + (isSingle ? 0 : i),
    published: published === undefined ? 0 : published.first + i,
  }));
};

const SHORT =
  /^(?:(\[[^\]]*\]|[^:[\]]*|[\da-fA-F:]{0,37}::[\da-fA-F:]{0,37}(?=:[\d-]*:)):)?(?:([\d-]*):)?([\d-]+)(?:\/(\w*))?$/;

type PortRanges = Pick<PortConfig, "protocol" | "hostIp"> & {
  readonly published: Range | undefined;
  readonly target: Range;
};

/** Parses "80", "8080:80", "8080:80/udp", "127.0.0.1:8080:80", "[::1]:8080:80", "127.0.0.1::80" or "8000-8010:80-90". */
export const parseShortRanges = (text: string): PortRanges | Problem => {
  const invalid = { reason: `"${text}" is not a port`, remedy: PORT_REMEDY };
  const match = SHORT.exec(text);
  if (match === null) return invalid;
  // In "8080:80" the part before the only colon is the published port, not an address.
  const [, first, second, targetText = "", protocolText = ""] = match;
  const [host, publishedText] = second === undefined ? ["", first ?? ""] : [first ?? "", second];
  const protocol = ownValue(PROTOCOLS, protocolText.toLowerCase() || "tcp");
  if (protocol === undefined) return { ...invalid, reason: `"${protocolText}" in "${text}" is not a protocol` };
  const target = parsePortRange(targetText);
  const published = publishedText === "" ? undefined : parsePortRange(publishedText);
  if (target === undefined || (publishedText !== "" && published === undefined)) return invalid;
  return { published, target, protocol, hostIp: host.replace(/^\[(.*)\]$/, "$1") };
};

/** Like `parseShortRanges`, with single ports in mode ingress as the result. */
export const parseShortPort = (text: string): PortConfig[] | Problem => {
  const ranges = parseShortRanges(text);
  if ("reason" in ranges) return ranges;
  const { published, target, protocol, hostIp } = ranges;
  return pairRanges(
    published,
    target,
    { name: "", protocol, mode: PortMode.INGRESS, hostIp },
    `the ranges in "${text}"`,
  );
};
