// A repository that the user names with --repository and --secret-file.

import { fieldError } from "#base/errors.ts";
import { type Repository, readResticSecret, urlProblem } from "#base/restic-repository.ts";
import { decodeLoosely } from "#base/text/decode-text.ts";
import type { Cli } from "#tsctl/cli.ts";
import { readFileOf } from "#tsctl/flags/read-file.ts";

export type GivenRepository = { readonly repository?: string; readonly secretFile?: string };

export const SECRET_FILE_HELP = "file with the variables that open the repository, such as a line RESTIC_PASSWORD=…";

/** Decodes it as the cluster decodes its secret. A file that is not in UTF-8 would have another password once it is converted. */
export const readSecretFile = async (cli: Cli, flag: string, path: string): Promise<string> =>
  decodeLoosely(await readFileOf(cli, flag, path));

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
  const secret = await readSecretFile(cli, "--secret-file", secretFile);
  const read = readResticSecret(Buffer.from(secret));
  if ("reason" in read) throw fieldError("invalid", "--secret-file", `the secret ${read.reason}`, read.remedy);
  return { url, secret, variables: Object.fromEntries(read) };
};
