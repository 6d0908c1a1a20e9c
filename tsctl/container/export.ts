import { archiveOf, callFiles } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type OutputOption, outputOption, writeArchive } from "#tsctl/output/archive.ts";

export const containerExport: Verb = (program, cli) =>
  program
    .command("export")
    .description("Write all files of a container to a tar archive, without its volumes")
    .argument("<container>", "name, id or unique prefix of an id")
    .addOption(outputOption())
    .action((ref: string, options: OutputOption) =>
      writeArchive(cli, options, async () =>
        archiveOf(callFiles(await cli.control(), ref, { $case: "export", value: true })),
      ),
    );
