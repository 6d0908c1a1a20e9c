import type { RunFlags } from "#specs/flags/container.ts";
import type { Verb } from "#tsctl/cli.ts";
import { runOptions } from "#tsctl/container/options.ts";
import { completeRequest, createContainer, readRequest } from "#tsctl/container/request.ts";

export const CREATE_TEXT = "Create a standalone container without starting it";

export const containerCreate: Verb = (program, cli) =>
  runOptions(program.command("create"), { isStarted: false })
    .description(CREATE_TEXT)
    .argument("<image>", "name of an image in a registry or on a node")
    .argument("[command...]", "arguments of the container")
    .passThroughOptions()
    .action(async (image: string, args: string[], flags: RunFlags & { cidfile?: string }) => {
      const request = await completeRequest(cli, await readRequest(cli, image, args, flags), flags);
      const task = await createContainer(cli, { ...request, noStart: true }, flags.cidfile);
      cli.out.write(`${task.id}\n`);
    });
