import { closeSync, openSync, readSync } from "node:fs";
import { dirname, resolve } from "node:path";
import type { Command } from "commander";
import { decodeText } from "#base/decode-text.ts";
import { TswarmError } from "#base/errors.ts";
import type { StackText } from "#specs/stack/load.ts";
import type { Stack, StackOptions } from "#specs/stack/parse.ts";
import type { Cli } from "#tsctl/cli.ts";
import { fileReason } from "#tsctl/output/errors.ts";
import { collect } from "#tsctl/output/list.ts";

export type StackFileOptions = { composeFile: readonly string[]; profile?: readonly string[] };

/** Adds the options for stack files, which `deploy` and `config` have in common. */
export const stackFileOptions = (command: Command): Command =>
  command
    .requiredOption("-c, --compose-file <file>", 'stack file, "-" for standard input; several are merged', collect)
    .option("--profile <name>", "also use services with this profile (repeatable)", collect);

/** Much more than a stack can have. Devices such as /dev/zero have no end. */
export const MAX_FILE_BYTES = 16 << 20;

const readLimited = (path: string): Buffer => {
  const file = openSync(path, "r");
  try {
    const buffer = Buffer.allocUnsafe(MAX_FILE_BYTES + 1);
    let size = 0;
    let read: number;
    do {
      read = readSync(file, buffer, { offset: size });
      size += read;
    } while (read > 0 && size < buffer.length);
    if (size > MAX_FILE_BYTES) throw new Error(`it has more than ${MAX_FILE_BYTES >> 20} MiB`);
    return Buffer.from(buffer.subarray(0, size));
  } finally {
    closeSync(file);
  }
};

/** Reads a file to which a stack file refers. Errors have a short message, and the code of the system call. */
export const readLocalFile = (path: string): Buffer => {
  try {
    return readLimited(path);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    throw Object.assign(new Error(fileReason(cause), { cause }), { code });
  }
};

/**
 * The folder to which paths in stack files are relative. As in Docker, it is that of the first file. Files from a pipe,
 * such as `-`, /dev/stdin and `<(envsubst < stack.yaml)`, have none. For these it is the current folder.
 */
export const folderOf = ([first = "-"]: readonly string[]): string =>
  first.startsWith("/dev/") ? resolve() : dirname(resolve(first));

/** Reads the files of the option `-c`. Several have names, for messages. */
export const readStackFiles = async (cli: Cli, paths: readonly string[]): Promise<StackText[]> => {
  const files: StackText[] = [];
  for (const path of paths) {
    const read = cli.read(path).then(decodeText);
    const text = await read.catch((error: Error) => {
      throw new TswarmError("not_found", `can't read the stack file ${path}: ${error.message}`);
    });
    files.push({ name: paths.length === 1 ? "" : path, text });
  }
  return files;
};

/** Reads and merges stack files and converts them to specs. Prints warnings to stderr. */
export const readStack = async (
  cli: Cli,
  options: StackFileOptions & { readonly test?: true },
  naming: Pick<StackOptions, "name" | "needsName">,
): Promise<Stack> => {
  const { composeFile: paths, profile = [] } = options;
  // Loaded on demand, because only a few commands need the YAML parser.
  const { parseStack } = await import("#specs/stack/parse.ts");
  const files = await readStackFiles(cli, paths);
  const stack = parseStack(files, {
    ...naming,
    env: cli.env,
    directory: folderOf(paths),
    readFile: readLocalFile,
    profiles: profile,
  });
  const { networkTestWarnings } = await import("#specs/stack/network-tests.ts");
  // With `--test` they are errors.
  const ofTests = options.test ? [] : networkTestWarnings(stack.merged);
  for (const warning of [...stack.warnings, ...ofTests]) cli.err.write(`${warning}\n`);
  return stack;
};
