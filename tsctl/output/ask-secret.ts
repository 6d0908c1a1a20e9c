import { decodeOrThrow, fieldError } from "#base/errors.ts";
import { decodeText, encodingOf } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";

const CTRL_C = 0x03;
const CTRL_D = 0x04;
const BACKSPACES = [0x08, 0x7f];
const ENDS = [0x0a, 0x0d, CTRL_D];

/** The longest passwords of registries are keys of a few kilobytes. */
export const MAX_SECRET_BYTES = 64 << 10;

/** In UTF-16, the bytes of a line end are also parts of other characters. Such a file is read to its end. */
const isUtf8 = (bytes: readonly number[]): boolean => encodingOf(Uint8Array.from(bytes.slice(0, 2))) === "utf-8";

const firstLine = (bytes: readonly number[]): string =>
  decodeOrThrow("invalid", "standard input", () => decodeText(Uint8Array.from(bytes))).split("\n", 1)[0]!;

/** Reads a secret line. A terminal does not show what is typed. @return undefined after Ctrl-C */
export const askSecret = async (cli: Cli, prompt: string): Promise<string | undefined> => {
  const onTerminal = cli.in.isTTY;
  const undo = onTerminal ? cli.in.raw() : () => {};
  if (onTerminal) cli.err.write(prompt);
  const typed: number[] = [];
  try {
    for await (const bytes of cli.in.bytes())
      for (const byte of bytes) {
        if (ENDS.includes(byte) && isUtf8(typed)) return firstLine(typed);
        if (typed.length >= MAX_SECRET_BYTES)
          throw fieldError(
            "invalid",
            "standard input",
            `it has more than ${MAX_SECRET_BYTES >> 10} KiB`,
            "Give only the value",
          );
        if (onTerminal && byte === CTRL_C) return undefined;
        if (onTerminal && BACKSPACES.includes(byte)) typed.pop();
        else typed.push(byte);
      }
  } finally {
    undo();
    if (onTerminal) cli.err.write("\n");
  }
  if (typed.length === 0)
    throw fieldError("invalid", "standard input", "it is empty", "Enter the value, or pipe it to this command");
  return firstLine(typed);
};
