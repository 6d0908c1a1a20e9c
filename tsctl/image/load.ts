import { TswarmError } from "#base/errors.ts";
import type { LoadImageRequest } from "#proto/gen/node.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { disableOptimizer } from "#tsctl/disable-optimizer.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";

/** Archives are sent in pieces of this many bytes, because both sides hold whole gRPC messages in memory. */
const PIECE = 256 << 10;

async function* requests(cli: Cli, path: string): AsyncGenerator<LoadImageRequest> {
  for await (const chunk of cli.pieces(path))
    for (let at = 0; at < chunk.length; at += PIECE) yield { data: Buffer.from(chunk.subarray(at, at + PIECE)) };
}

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
      await disableOptimizer();
      const { loaded } = await (await cli.local()).loadImage(requests(cli, options.input));
      if (options.quiet) return;
      for (const image of loaded)
        for (const name of image.names.length > 0 ? image.names : [image.digest])
          cli.out.write(`Loaded image: ${name}\n`);
    });
