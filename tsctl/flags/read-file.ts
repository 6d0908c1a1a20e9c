import { fieldError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";

/** Reads the file that a flag names. Throws `invalid`. */
export const readFileOf = (cli: Cli, flag: string, path: string): Promise<Uint8Array> =>
  readAs(cli, flag, path, (bytes) => bytes);

/** Reads the text file that a flag names. Throws `invalid`, also for another encoding than UTF-8. */
export const readTextOf = (cli: Cli, flag: string, path: string): Promise<string> =>
  readAs(cli, flag, path, decodeText);

const readAs = async <T>(cli: Cli, flag: string, path: string, convert: (bytes: Uint8Array) => T): Promise<T> => {
  try {
    return convert(await cli.read(path));
  } catch (error) {
    throw fieldError("invalid", flag, `can't read ${path}: ${(error as Error).message}`, "Specify another file");
  }
};
