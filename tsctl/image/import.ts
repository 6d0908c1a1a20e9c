import { fieldError } from "#base/errors.ts";
import { upload } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type Options = { change: string[]; message?: string; platform?: string };

export const imageImport: Verb = (noun, cli) =>
  noun
    .command("import")
    .description("Create an image from a tar archive of files, such as one of `tsctl export`")
    .argument("<file>", 'archive, optionally compressed with gzip or zstd; "-" for standard input')
    .argument("[image]", "name of the image")
    .option("-c, --change <instruction>", 'set a setting, such as "CMD /bin/sh" (repeatable)', collect, [])
    .option("-m, --message <message>", "a comment")
    .option("--platform <platform>", "the platform of the files, such as linux/arm64")
    .action(async (file: string, image: string | undefined, options: Options) => {
      if (file === "-" && cli.in.isTTY)
        throw fieldError("invalid", "file", "standard input is a terminal", "Name a file, or pipe an archive");
      const { change: changes, message: comment = "", platform = "" } = options;
      exitSafely();
      const start = { image: image ?? "", comment, changes, platform };
      const { digest, warning } = await (await cli.local()).importImage(upload(start, cli.pieces(file)));
      if (warning) warn(cli, warning);
      cli.out.write(`${digest}\n`);
    });
