import { decodeOrThrow, fieldError } from "#base/errors.ts";
import { readUpTo } from "#base/read-up-to.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";

const CTRL_C = 0x03;
const CTRL_D = 0x04;
const BACKSPACES = [0x08, 0x7f];
const ENDS = [0x0a, 0x0d, CTRL_D];

/** The longest passwords of registries are keys of a few kilobytes. */
export const MAX_SECRET_BYTES = 64 << 10;

/** Reads a line without showing it. Undefined after Ctrl-C. */
const readTyped = async (cli: Cli, prompt: string): Promise<Uint8Array | undefined> => {
  const undo = cli.in.raw();
  cli.err.write(prompt);
  const typed: number[] = [];
  try {
    for await (const bytes of cli.in.bytes())
      for (const byte of bytes) {
        if (byte === CTRL_C) return undefined;
        if (ENDS.includes(byte) || typed.length > MAX_SECRET_BYTES) return Uint8Array.from(typed);
        if (BACKSPACES.includes(byte)) typed.pop();
        else typed.push(byte);
      }
    return Uint8Array.from(typed);
  } finally {
    undo();
    cli.err.write("\n");
  }
};

/** Reads a secret from the terminal, or the first line of a pipe that has ended. @return undefined after Ctrl-C */
export const askSecret = async (cli: Cli, prompt: string): Promise<string | undefined> => {
  const bytes = cli.in.isTTY ? await readTyped(cli, prompt) : await readUpTo(cli.in.bytes(), MAX_SECRET_BYTES);
  if (bytes === undefined) return undefined;
  if (bytes.length > MAX_SECRET_BYTES)
    throw fieldError(
      "invalid",
      "standard input",
      `it has more than ${MAX_SECRET_BYTES >> 10} KiB`,
      "Give only the value",
    );
  if (bytes.length === 0)
    throw fieldError("invalid", "standard input", "it is empty", "Enter the value, or pipe it to this command");
  return decodeOrThrow("invalid", "standard input", () => decodeText(bytes)).split("\n", 1)[0]!;
};
