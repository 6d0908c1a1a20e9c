// Gets the text of rules from the programs that users know them by. A container can have millions of rules, so libnftables could
// block this process.

import { followProgram } from "#base/linux/program.ts";
import type { Rule } from "#net/codec/nft-trace.ts";

const LIMIT_MS = 2_000;
const MOST_CHARACTERS = 4 << 20;
export const LONGEST_RULE = 1_000;
/** nft parses its arguments as commands, and containers choose the names in their own rulesets. */
const PLAIN_NAME = /^[a-z_.][\w./-]*$/i;

/** Undefined if the program is missing, fails, or exceeds a limit. */
const linesOf = async (netnsPath: string | null, command: readonly string[]): Promise<string[] | undefined> => {
  const enter = netnsPath === null ? [] : ["nsenter", `--net=${netnsPath}`];
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), LIMIT_MS);
  const lines: string[] = [];
  let characters = 0;
  const onLine = (line: string): void => {
    characters += line.length;
    if (characters > MOST_CHARACTERS) controller.abort();
    else lines.push(line);
  };
  const code = await followProgram([...enter, ...command], { signal: controller.signal }, onLine).catch(
    () => undefined,
  );
  clearTimeout(timer);
  return code === 0 && characters <= MOST_CHARACTERS ? lines : undefined;
};

/** The rules of a chain by handle. Empty if they can't be listed. */
export const listChain = async (
  netnsPath: string | null,
  { family, table, chain }: Rule,
): Promise<Map<number, string>> => {
  if (!PLAIN_NAME.test(table) || !PLAIN_NAME.test(chain)) return new Map();
  const lines = await linesOf(netnsPath, ["nft", "--handle", "--stateless", "list", "chain", family, table, chain]);
  return new Map(
    (lines ?? []).flatMap((line) => {
      const [, text, handle] = /^\t\t(.*) # handle (\d+)$/.exec(line) ?? [];
      return text === undefined ? [] : [[Number(handle), text.slice(0, LONGEST_RULE).trim()] as const];
    }),
  );
};

/** @param family "ip" or "ip6" */
export const listLegacy = (netnsPath: string | null, family: string): Promise<string[] | undefined> =>
  linesOf(netnsPath, [`${family}tables-legacy-save`, "--counters"]);
