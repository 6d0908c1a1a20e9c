import { TswarmError } from "#base/errors.ts";
import { inPieces } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { warn } from "#tsctl/output/control-characters.ts";

const PLATFORM = {
  flags: ["--platform <platform>"],
  reason: "of an archive with several platforms, a node always loads its own",
};

export const imageLoad: Verb = (noun, cli) =>
  refusedOptions(noun.command("load"), PLATFORM)
    .description("Load images from a tar archive (Docker or OCI layout) into the connected node")
    .option("-i, --input <file>", 'archive, optionally compressed with gzip or zstd; "-" for standard input', "-")
    .option("-q, --quiet", "hide the names of the loaded images")
    .action(async (options: { input: string; quiet?: true }) => {
      if (options.input === "-" && cli.in.isTTY)
        throw new TswarmError(
          "invalid",
          "no archive was specified. Use --input FILE, or pipe an archive to this command.",
        );
      exitSafely();
      const { loaded, warning } = await (await cli.local()).loadImage(inPieces(cli.pieces(options.input)));
      if (warning) warn(cli, warning);
      if (options.quiet) return;
      for (const image of loaded)
        for (const name of image.names.length > 0 ? image.names : [image.digest])
          cli.out.write(`Loaded image: ${name}\n`);
    });
