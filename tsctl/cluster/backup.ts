import { resolve } from "node:path";
import { fieldError } from "#base/errors.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import {
  adviceFor,
  checkBackup,
  describeBackup,
  keyOfBackup,
  keyOfNewBackup,
  readOrCreateKeyFile,
  receiveBackup,
  saveBackup,
} from "#tsctl/cluster/backup-file.ts";

/** Writes the backup to standard output, and yields the same data so that it can be checked. */
async function* copyToOutput(cli: Cli, key: string): AsyncGenerator<Uint8Array> {
  for await (const data of receiveBackup(cli, key)) {
    cli.out.write(data);
    await cli.out.drained();
    yield data;
  }
}

export const clusterBackup: Verb = (noun, cli) =>
  noun
    .command("backup")
    .description("Back up the state of the cluster to a file")
    .argument("<file>", 'file to write, or "-" for standard output')
    .option("--key-file <file>", "encrypt with the key in this file, which is created if it does not exist")
    .option("--verify", "check an existing backup instead; needs no cluster")
    .action(async (path: string, { verify, keyFile }: { verify?: true; keyFile?: string }) => {
      if (verify) {
        const contents = await checkBackup(cli.pieces(path), () => keyOfBackup(cli, keyFile), keyFile);
        cli.out.write(`${path} is complete: ${describeBackup(contents)}\n`);
        return;
      }
      if (keyFile !== undefined && resolve(keyFile) === resolve(path))
        throw fieldError("invalid", "--key-file", "the backup would replace its own key", "Choose two different files");
      if (path !== "-") return saveBackup(cli, path, keyFile);
      if (cli.out.isTTY)
        throw fieldError(
          "invalid",
          "file",
          "a backup can't be written to a terminal",
          "Specify a file, or redirect the output",
        );
      const ownKey = keyFile === undefined ? "" : await readOrCreateKeyFile(cli, keyFile);
      const contents = await checkBackup(copyToOutput(cli, ownKey), () => keyOfNewBackup(cli, ownKey), keyFile);
      cli.err.write(`Backed up ${describeBackup(contents)}\n${adviceFor(keyFile)}`);
    });
