// A repository that the user names with --repository and --secret-file.

import { fieldError } from "#base/errors.ts";
import { type Repository, readResticSecret, urlProblem } from "#base/restic-repository.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readTextOf } from "#tsctl/flags/read-file.ts";

export type GivenRepository = { readonly repository?: string; readonly secretFile?: string };

export const SECRET_FILE_HELP = "file with the variables that open the repository, such as a line RESTIC_PASSWORD=…";

/** `secret` is the text of the file. Throws `invalid`. */
export const readRepository = async (
  cli: Cli,
  { repository: url, secretFile }: GivenRepository,
): Promise<Repository & { readonly secret: string }> => {
  if (url === undefined) throw fieldError("invalid", "--repository", "it is missing", "Add --repository URL");
  if (secretFile === undefined)
    throw fieldError("invalid", "--secret-file", "it is missing", "Name a file with a line RESTIC_PASSWORD=…");
  const problem = urlProblem(url);
  if (problem) throw fieldError("invalid", "--repository", problem.reason, problem.remedy);
  const secret = await readTextOf(cli, "--secret-file", secretFile);
  const read = readResticSecret(Buffer.from(secret));
  if ("reason" in read) throw fieldError("invalid", "--secret-file", `the secret ${read.reason}`, read.remedy);
  return { url, secret, variables: Object.fromEntries(read) };
};
