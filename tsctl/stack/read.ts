import { dirname, relative, resolve } from "node:path";
import type { Command } from "commander";
import { fieldError, TswarmError } from "#base/errors.ts";
import { decodeText } from "#base/text/decode-text.ts";
import type { StackText } from "#specs/stack/load.ts";
import type { Draft, Stack, StackOptions } from "#specs/stack/parse.ts";
import type { Deployed } from "#specs/stack/shipping/decide.ts";
import type { Cli } from "#tsctl/cli.ts";
import { collect } from "#tsctl/output/list.ts";
import { readLocalFile } from "#tsctl/read-limited.ts";
import { existingFolder, findEnvFiles, findStackFiles } from "#tsctl/stack/find-files.ts";

export type StackFileOptions = {
  readonly composeFile?: readonly string[];
  readonly envFile?: readonly string[];
  readonly profile?: readonly string[];
  readonly projectDirectory?: string;
};

export const envFileOption = (command: Command): Command =>
  command.option("--env-file <file>", "read variables from this file instead of .env (repeatable)", collect);

/** In Compose, `-f` names the file. As the format of `stack plan`, it would plan another one. */
const refuseFileAsFormat = (command: Command): void => {
  const { format = "" } = command.opts<{ format?: string }>();
  if (/^[^{]*\.ya?ml$/.test(format)) throw fieldError("invalid", "-f", "it means --format", `Write -c ${format}`);
};

/** Adds the options for stack files, which `deploy`, `plan` and `config` have in common. */
export const stackFileOptions = (command: Command): Command =>
  envFileOption(command)
    .option(
      "-c, --compose-file <file>",
      'stack file, "-" for standard input; several are merged (default: compose.yaml)',
      collect,
    )
    .option("--profile <name>", "also use services with this profile (repeatable)", collect)
    .option("--project-directory <folder>", "folder of .env and of relative paths (default: that of the first file)")
    .hook("preAction", refuseFileAsFormat);

/**
 * The folder to which paths in stack files are relative. As in Docker, it is that of the first file. Files from a pipe,
 * such as `-`, /dev/stdin and `<(envsubst < stack.yaml)`, have none. For these it is the current folder.
 */
const folderOf = ([first = "-"]: readonly string[]): string =>
  first.startsWith("/dev/") ? resolve() : dirname(resolve(first));

/** Each file is read only once, because it may be a pipe. */
const readTexts = async (cli: Cli, what: string, paths: readonly string[]): Promise<StackText[]> => {
  const files: StackText[] = [];
  for (const path of paths) {
    const read = cli.read(path).then(decodeText);
    const text = await read.catch((error: Error) => {
      throw new TswarmError("not_found", `can't read the ${what} ${path}: ${error.message}`);
    });
    files.push({ name: path, text });
  }
  return files;
};

type Naming = Pick<StackOptions, "name" | "needsName">;

/** Without `-c`, the files are those that Compose would find from the folder. */
const findProject = async (cli: Cli, start: string, envFiles: StackOptions["envFiles"]): Promise<string[]> => {
  const { projectVariables } = await import("#specs/stack/environment.ts");
  const { noFindings } = await import("#specs/stack/reader.ts");
  const env = projectVariables({ env: cli.env, directory: start, envFiles, readFile: readLocalFile }, noFindings());
  const paths = findStackFiles(start, env).map((path) => relative("", path));
  cli.err.write(`Using ${paths.join(", ")}\n`);
  return paths;
};

/** Reads the stack files of a command. Returns them with the options for parsing them. */
export const openStack = async (
  cli: Cli,
  { composeFile, envFile, profile = [], projectDirectory }: StackFileOptions,
  naming: Naming,
): Promise<[StackText[], StackOptions & Required<Pick<StackOptions, "env" | "directory" | "readFile">>]> => {
  const chosen = projectDirectory === undefined ? undefined : existingFolder(projectDirectory);
  const envPaths = envFile ?? findEnvFiles(cli.env);
  const envFiles = envPaths && (await readTexts(cli, "file of variables", envPaths));
  const start = chosen ?? resolve();
  const paths = composeFile ?? (await findProject(cli, start, envFiles));
  const files = await readTexts(cli, "stack file", paths);
  const options = {
    ...naming,
    ...(composeFile === undefined && { start, needsName: false }),
    env: cli.env,
    envFiles,
    directory: chosen ?? folderOf(paths),
    readFile: readLocalFile,
    profiles: profile,
  };
  // Messages name the file only if there are several.
  return [files.length === 1 ? [{ ...files[0]!, name: "" }] : files, options];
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
