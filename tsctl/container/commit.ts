import { callFiles } from "#client/archives.ts";
import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type Options = { author?: string; change: string[]; message?: string; pause: boolean };

export const containerCommit: Verb = (program, cli) =>
  program
    .command("commit")
    .description("Create an image from a container, on its node")
    .argument("<container>", "name, id or unique prefix of an id")
    .argument("[image]", "name of the image")
    .option("-a, --author <author>", "who has made the image")
    .option("-c, --change <instruction>", 'change a setting, such as "ENV DEBUG=1" (repeatable)', collect, [])
    .option("-m, --message <message>", "a comment")
    .option("--no-pause", "don't pause the container meanwhile")
    .action(async (ref: string, image: string | undefined, options: Options) => {
      const { author = "", change: changes, message: comment = "", pause } = options;
      const value = { image: image ?? "", author, comment, changes, noPause: !pause };
      for await (const answer of callFiles(await cli.control(), ref, { $case: "commit", value })) {
        if (answer.$case === "image") cli.out.write(`${answer.value}\n`);
        if (answer.$case === "warning") warn(cli, answer.value);
      }
    });
