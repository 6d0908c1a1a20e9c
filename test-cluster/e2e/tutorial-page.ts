// Reads the commands of docs/tutorial.md, and the output that the page shows for them.

export type Step = {
  /** The contents of an `sh` block. */
  readonly script: string;
  /** The contents of the `text` block that follows it, if there is one. */
  readonly shown?: string;
};

/** Returns the steps of a page. Other kinds of blocks are refused, so that no command is left out by mistake. */
export const stepsOf = (page: string): Step[] => {
  const steps: Step[] = [];
  for (const [, language, text] of page.matchAll(/^```(.*)\n([\s\S]*?)^```$/gm)) {
    if (language === "sh") {
      steps.push({ script: text! });
      continue;
    }
    const previous = steps.pop();
    if (language !== "text" || previous === undefined || previous.shown !== undefined)
      throw new Error(`this block is neither \`sh\`, nor \`text\` that follows \`sh\`:\n${text}`);
    steps.push({ script: previous.script, shown: text! });
  }
  return steps;
};

/** Replaces what differs from run to run, and the padding of tables, which depends on it. */
const normalize = (output: string): string[] =>
  output
    .trim()
    .split("\n")
    .map((line) =>
      line
        .trim()
        .replace(/ +/g, " ")
        .replace(/^[0-9a-z]{12} /, "ID ")
        .replace(/\b(node|replica-)\d\b/g, "$1N")
        .replace(/\b(\d+|Less than an?|About an?) \w+ ago\b/i, "AGE"),
    );

const matchLines = (shown: readonly string[], actual: readonly string[]): boolean => {
  const [first, ...rest] = shown;
  if (first === undefined) return actual.length === 0;
  if (first !== "…") return first === actual[0] && matchLines(rest, actual.slice(1));
  return matchLines(rest, actual) || (actual.length > 0 && matchLines(shown, actual.slice(1)));
};

/** Whether a command has printed what the page shows. There, a line `…` stands for any number of lines. */
export const isAsShown = (shown: string, output: string): boolean => matchLines(normalize(shown), normalize(output));
