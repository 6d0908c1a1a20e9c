// Reads accepted.txt, whose first lines describe the format, and matches differences against it.
import type { Difference } from "#test-cluster/release/upgrade/values/compare.ts";
import { contentLines } from "#test-cluster/release/upgrade/values/script.ts";

export type Accepted = Difference & {
  /** The released commits that have the earlier value. */
  readonly releases: readonly string[];
  readonly reason: string;
};

export const parseAccepted = (text: string): Accepted[] => {
  const entries: Accepted[] = [];
  let group: Pick<Accepted, "releases" | "reason"> | undefined;
  let command: string | undefined;
  for (const line of contentLines(text)) {
    const heading = /^from ([0-9a-f]{8}(?: [0-9a-f]{8})*): (\S.*)$/.exec(line);
    if (heading !== null) {
      group = { releases: heading[1]!.split(" "), reason: heading[2]! };
      command = undefined;
    } else if (group !== undefined && /^ {2}\S/.test(line)) command = line.trim();
    else if (group !== undefined && command !== undefined && /^ {4}\S.*: .+ -> .+/.test(line))
      entries.push({ ...group, command, change: line.trim() });
    else throw new Error(`expected a reason, a command or a change in the list of accepted differences: ${line}`);
  }
  return entries;
};

/** Returns the items of `these` that `those` lacks. */
export const without = <T extends Difference>(these: readonly T[], those: readonly Difference[]): T[] =>
  these.filter(({ command, change }) => !those.some((other) => other.command === command && other.change === change));

/** Writes differences as the list has them. */
export const formatDifferences = (differences: readonly Difference[]): string =>
  [...Map.groupBy(differences, ({ command }) => command)]
    .flatMap(([command, group]) => [`  ${command}`, ...group.map(({ change }) => `    ${change}`)])
    .join("\n");
