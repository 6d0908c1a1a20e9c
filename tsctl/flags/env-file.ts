import { parseEnvFile } from "#specs/container/env-file.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";

/** Returns the lines of files with variables or labels, each as "NAME=value" or "NAME". Throws `invalid`. */
export const readPairFiles = async (cli: Cli, flag: string, paths: readonly string[]): Promise<string[]> => {
  const out: string[] = [];
  for (const path of paths) out.push(...parseEnvFile(path, await readTextOf(cli, flag, path)));
  return out;
};

export const readEnvFiles = (cli: Cli, paths: readonly string[]): Promise<string[]> =>
  readPairFiles(cli, "--env-file", paths);
