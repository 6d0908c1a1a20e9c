// Reads accepted.txt, whose first lines describe the format, and matches differences against it.
import type { Difference } from "#test-cluster/release/upgrade/values/compare.ts";
import { contentLines } from "#test-cluster/release/upgrade/values/script.ts";

export type Accepted = Difference & { readonly reason: string };

export const parseAccepted = (text: string): Accepted[] => {
  const entries: Accepted[] = [];
  let reason: string | undefined;
  let command: string | undefined;
  for (const line of contentLines(text)) {
    if (/^\S/.test(line)) {
      reason = line;
      command = undefined;
    } else if (reason !== undefined && /^ {2}\S/.test(line)) command = line.trim();
    else if (reason !== undefined && command !== undefined && /^ {4}\S.*: .+ -> .+/.test(line))
      entries.push({ reason, command, change: line.trim() });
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
