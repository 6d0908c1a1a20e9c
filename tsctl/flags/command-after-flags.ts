import type { Command } from "commander";

/** Flags may also stand between the first argument and the command. Parses them, and returns the command. */
export const commandAfterFlags = (verb: Command, words: string[]): string[] => {
  const { operands, unknown } = verb.parseOptions(words);
  const [flag] = unknown;
  if (flag === "--help" || flag === "-h") verb.help();
  if (flag !== undefined) verb.error(`error: unknown option '${flag}'`);
  return operands;
};
