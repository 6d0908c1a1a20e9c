// Reads script.txt, whose first lines describe the format.

const MODES = ["read", "empty", "unordered", "yaml", "do", "fails", "until", "names"] as const;
export type Mode = (typeof MODES)[number];

export type Step = {
  readonly mode: Mode;
  /** A command line for bash. */
  readonly command: string;
};

/** The other steps only prepare the comparison. */
export const isCompared = ({ mode }: Step): boolean => mode !== "until" && mode !== "names";

/** The lines of a file without empty ones and comments. */
export const contentLines = (text: string): string[] => text.split("\n").filter((line) => !/^\s*(#|$)/.test(line));

/** @throws for an unknown mode, and for a repeated command, because differences are listed by their command */
export const parseScript = (text: string): Step[] => {
  const steps: Step[] = [];
  for (const line of contentLines(text)) {
    const [, mode = "read", command] = /^(?:(\w+): )?(.*)$/.exec(line)!;
    if (!MODES.includes(mode as Mode)) throw new Error(`unknown mode "${mode}" in the script: ${line}`);
    const step = { mode: mode as Mode, command: command! };
    if (isCompared(step) && steps.some((other) => isCompared(other) && other.command === command))
      throw new Error(`the script repeats a command. Add a comment to its line that tells them apart: ${line}`);
    steps.push(step);
  }
  return steps;
};
