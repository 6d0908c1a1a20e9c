import { Option } from "commander";
import { fieldError } from "#base/errors.ts";
import { AT_HELP } from "#tsctl/backup/snapshot-time.ts";
import type { Verb } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { restoreSnapshot, type SnapshotOptions } from "#tsctl/volume/restore-snapshot.ts";
import { fillVolume } from "#tsctl/volume/transfer.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

export const volumeRestore: Verb = (noun, cli) =>
  timeoutOption(noun.command("restore"))
    .description("Create a volume from an archive of `volume backup`, or replace one by a snapshot of `backup ls`")
    .argument("<volume>", "name of the volume. For an archive, an existing one must be empty")
    .option("-i, --input <file>", 'tar archive, optionally compressed with gzip or zstd; "-" for standard input', "-")
    .option(
      "--node <node>",
      "the node for the volume (default: where it exists, else the connected node, or for a snapshot one that suits its tasks)",
    )
    .option(
      "-f, --force",
      "add the files to a volume that is not empty, and overwrite those with equal names. With --snapshot: accept that of another volume. With --cancel: let tasks begin empty",
    )
    .addOption(new Option("--snapshot <id|latest>", "snapshot in the cluster's repository").conflicts("input"))
    .addOption(new Option("--at <time>", AT_HELP).conflicts(["input", "snapshot", "cancel"]))
    .addOption(
      new Option("--cancel", "end the restore of a snapshot. With --snapshot, only of that one").conflicts([
        "input",
        "node",
      ]),
    )
    .option("-d, --detach", "with --snapshot, return without waiting for the restore")
    .addHelpText(
      "after",
      `
With --snapshot, the tasks that use the volume are restarted with the restored files. Their former files are kept as another volume.

Examples:
  tsctl volume restore --input data.tar shop_data
  tsctl volume restore --snapshot latest shop_data
  tsctl volume restore --at 2h shop_data`,
    )
    .action(async (name: string, options: SnapshotOptions & { input: string; force?: true }) => {
      if ((options.snapshot ?? options.at) !== undefined || options.cancel) return restoreSnapshot(cli, name, options);
      if (options.detach || options.timeout !== undefined)
        throw fieldError("invalid", "--snapshot", "--detach and --timeout need it", "Leave them out for an archive");
      if (options.input === "-" && cli.in.isTTY)
        throw fieldError("invalid", "--input", "standard input is a terminal", "Name a file, or pipe an archive");
      exitSafely();
      await fillVolume(cli, name, options, cli.pieces(options.input));
      cli.out.write(`${name}\n`);
    });
