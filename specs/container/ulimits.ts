// Resource limits of a container's processes, see setrlimit(2). Format of `docker run --ulimit`: "nofile=1024:2048".
import { type Issue, issueOf } from "#base/errors.ts";
import type { Ulimit } from "#proto/gen/types.ts";
import type { Issues } from "#specs/issues.ts";
import { parseInteger, splitPair } from "#specs/quantities.ts";

/** The names of setrlimit(2) without the prefix RLIMIT_. */
const NAMES = new Set(
  "core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack".split(" "),
);

/** Parses "nofile=1024" or "nofile=1024:2048"; -1 means unlimited. Returns undefined if the text is malformed. */
export const parseUlimit = (written: string): Ulimit | undefined => {
  const [name, limits] = splitPair(written);
  const [soft, hard, ...more] = limits.split(":").map(parseInteger);
  if (name === "" || soft === undefined || more.length > 0 || (hard === undefined && limits.includes(":")))
    return undefined;
  return { name, soft, hard: hard ?? soft };
};

/** Reads the value of a flag. Adds an issue and returns no limit if it is malformed. */
export const readUlimit = (flag: string, written: string, issues: Issue[]): Ulimit[] => {
  const limit = parseUlimit(written);
  if (limit !== undefined) return [limit];
  issues.push(issueOf(flag, `"${written}" is not a limit`, 'Write it like "nofile=1024" or "nofile=1024:2048"'));
  return [];
};

export const renderUlimit = ({ name, soft, hard }: Ulimit): string =>
  soft === hard ? `${name}=${soft}` : `${name}=${soft}:${hard}`;

const exceeds = (soft: number, hard: number): boolean => hard !== -1 && (soft === -1 || soft > hard);

export const checkUlimits = (issues: Issues, at: string, ulimits: readonly Ulimit[]): void => {
  const seen = new Set<string>();
  for (const [i, { name, soft, hard }] of ulimits.entries()) {
    const field = `${at}[${i}]`;
    issues.check(NAMES.has(name), field, `there is no limit "${name}"`, `Use one of ${[...NAMES].join(", ")}`);
    issues.check(!seen.has(name), field, `${name} is set twice`, "Set each limit once");
    issues.check(soft >= -1 && hard >= -1, field, "a limit is negative", "Use -1 for no limit");
    issues.check(!exceeds(soft, hard), field, `the soft limit exceeds the hard limit ${hard}`, "Lower the soft limit");
    seen.add(name);
  }
};
