// Escapes control characters in output. Names, errors and other texts may come from untrusted images and nodes. In the
// administrator's terminal, escape sequences could hide lines, change the title or even simulate keyboard input.
import type { Cli, Output } from "#tsctl/cli.ts";

/** Escapes a character as JSON does, so that JSON output keeps its meaning. */
const escaped = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;

/**
 * Control characters (C0, DEL, C1), and those that reverse the order of a text: some terminals would then show another
 * command than the one that is copied.
 */
const CONTROLS = /[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu;

/** Escapes all control characters except line feeds and tabs. */
export const escapeControls = (text: string): string =>
  text.replace(CONTROLS, (character) => (character === "\n" || character === "\t" ? character : escaped(character)));

/**
 * Escapes all control characters, also line feeds and tabs. For values that must stay on one line and in one column.
 */
export const escapeLine = (text: string): string => text.replace(CONTROLS, escaped);

/** Writes one line, whatever the text contains. For texts that come from containers or nodes. */
export const writeLine = (output: Pick<Output, "write">, text: string): void => output.write(`${escapeLine(text)}\n`);

export const warn = ({ err }: Pick<Cli, "err">, ...warnings: readonly string[]): void => {
  for (const warning of warnings) writeLine(err, `warning: ${warning}`);
};

/** Escapes strings. Bytes (logs, output of programs, tsctl's own escape sequences) are written unchanged. */
export const escapingOutput = (output: Output, clean = (text: string): string => text): Output => ({
  write: (data) => output.write(typeof data === "string" ? escapeControls(clean(data)) : data),
  drained: () => output.drained(),
  isTTY: output.isTTY,
  hasColours: output.hasColours,
  get columns() {
    return output.columns;
  },
});
