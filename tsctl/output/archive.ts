// Writes archives to a file or to standard output.
import { Option } from "commander";
import { fieldError } from "#base/errors.ts";
import type { Cli } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { requireWholeOutput } from "#tsctl/output/cut-off.ts";

export type OutputOption = { readonly output?: string };

export const outputOption = (): Option =>
  new Option("-o, --output <file>", "write to this file instead of standard output");

export const printArchive = async ({ out }: Cli, archive: AsyncIterable<Uint8Array>): Promise<void> => {
  requireWholeOutput();
  for await (const bytes of archive) {
    out.write(bytes);
    await out.drained();
  }
};

/** Throws `invalid` instead of writing to a terminal. `open` is not called then. */
export const writeArchive = async (
  cli: Cli,
  { output }: OutputOption,
  open: () => Promise<AsyncIterable<Uint8Array>>,
): Promise<void> => {
  if (output === undefined && cli.out.isTTY)
    throw fieldError("invalid", "--output", "the archive can't be shown on a terminal", "Name a file with -o FILE");
  exitSafely();
  if (output === undefined) await printArchive(cli, await open());
  else await cli.save(output, await open());
};
