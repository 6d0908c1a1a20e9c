import { fieldError } from "#base/errors.ts";
import { archiveOf, callFiles } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";

export const containerExport: Verb = (program, cli) =>
  program
    .command("export")
    .description("Write all files of a container to a tar archive, without its volumes")
    .argument("<container>", "name, id or unique prefix of an id")
    .option("-o, --output <file>", "write to this file instead of standard output")
    .action(async (ref: string, options: { output?: string }) => {
      if (options.output === undefined && cli.out.isTTY)
        throw fieldError("invalid", "--output", "the archive can't be shown on a terminal", "Name a file with -o FILE");
      await disableOptimizer();
      const archive = archiveOf(callFiles(await cli.control(), ref, { $case: "export", value: true }));
      if (options.output !== undefined) {
        await cli.save(options.output, archive);
        return;
      }
      for await (const bytes of archive) {
        cli.out.write(bytes);
        await cli.out.drained();
      }
    });
