import { dirname, relative, resolve } from "node:path";
import type { Command } from "commander";
import { TswarmError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { StackText } from "#specs/stack/load.ts";
import type { Draft, Stack, StackOptions } from "#specs/stack/parse.ts";
import type { Deployed } from "#specs/stack/shipping/decide.ts";
import type { Cli } from "#tsctl/cli.ts";
import { collect } from "#tsctl/output/list.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";
import { findStackFiles } from "#tsctl/stack/find-files.ts";

export type StackFileOptions = { composeFile?: readonly string[]; profile?: readonly string[] };

/** Adds the options for stack files, which `deploy` and `config` have in common. */
export const stackFileOptions = (command: Command): Command =>
  command
    .option(
      "-c, --compose-file <file>",
      'stack file, "-" for standard input; several are merged (default: compose.yaml)',
      collect,
    )
    .option("--profile <name>", "also use services with this profile (repeatable)", collect);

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

type Naming = Pick<StackOptions, "name" | "needsName">;

/** Without `-c`, the files and the name of the stack are those that Compose uses in the current folder. */
const findProject = async (cli: Cli, { name }: Naming): Promise<Naming & { readonly paths: readonly string[] }> => {
  const { withDotenv } = await import("#specs/stack/load.ts");
  const here = withDotenv({ env: cli.env, directory: resolve(), readFile: readLocalFile });
  const paths = findStackFiles(resolve(), here).map((path) => relative("", path));
  cli.err.write(`Using ${paths.join(", ")}\n`);
  const env = withDotenv({ env: here, directory: folderOf(paths), readFile: readLocalFile });
  return { paths, name: name || (env.COMPOSE_PROJECT_NAME ?? "") };
};

/** Reads the stack files of a command. Returns them with the options for parsing them. */
export const openStack = async (
  cli: Cli,
  { composeFile, profile = [] }: StackFileOptions,
  given: Naming,
): Promise<[StackText[], StackOptions]> => {
  const { paths, ...naming } = composeFile ? { ...given, paths: composeFile } : await findProject(cli, given);
  const options = { ...naming, env: cli.env, directory: folderOf(paths), readFile: readLocalFile, profiles: profile };
  return [await readStackFiles(cli, paths), options];
};

/** Reads and merges stack files and converts them to specs. Prints warnings to stderr. */
export const readStack = async (
  cli: Cli,
  options: StackFileOptions & { readonly test?: true },
  naming: Naming,
  findDeployed?: (draft: Draft) => Promise<Deployed>,
): Promise<Stack> => {
  // Loaded on demand, because only a few commands need the YAML parser.
  const { draftStack, finishStack } = await import("#specs/stack/parse.ts");
  const draft = draftStack(...(await openStack(cli, options, naming)));
  const { projectIn } = await import("#tsctl/stack/project.ts");
  const deployed = draft.sources.local.length > 0 ? await findDeployed?.(draft) : undefined;
  const stack = finishStack(draft, projectIn(draft.directory!), deployed);
  const { networkTestWarnings } = await import("#specs/stack/network-tests.ts");
  // With `--test` they are errors.
  const ofTests = options.test ? [] : networkTestWarnings(stack.merged);
  for (const warning of [...stack.warnings, ...ofTests]) cli.err.write(`${warning}\n`);
  return stack;
};
