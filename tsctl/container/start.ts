import { TswarmError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { detachKeysOption } from "#tsctl/container/detach-keys.ts";
import { followContainer, waitUntilStarted } from "#tsctl/container/follow.ts";
import { sigProxyOption } from "#tsctl/container/options.ts";
import { exitSafely } from "#tsctl/exit-safely.ts";
import { refusedOptions } from "#tsctl/flags/refused-options.ts";
import { forEachName } from "#tsctl/output/each.ts";

type Options = { attach?: true; interactive?: boolean; detachKeys: string; sigProxy: boolean };

const CHECKPOINTS = { flags: ["--checkpoint <name>", "--checkpoint-dir <dir>"], reason: "tswarm has no checkpoints" };

export const containerStart: Verb = (program, cli) =>
  sigProxyOption(detachKeysOption(refusedOptions(program.command("start"), CHECKPOINTS)))
    .description("Start containers that were created or have ended")
    .argument("<container...>", "name, id or unique prefix of an id")
    .option("-a, --attach", "show the output, and exit with the container's exit code")
    .option("-i, --interactive", "connect standard input")
    .action(async (refs: string[], { attach, interactive = false, detachKeys, sigProxy }: Options) => {
      const control = await cli.control();
      if (!attach && !interactive) {
        await forEachName(cli, refs, async (ref) => {
          const { task } = await control.startContainer({ ref, awaitAttach: false });
          const code = await waitUntilStarted(cli, task!);
          if (code === 0) cli.out.write(`${ref}\n`);
          else cli.exit(1);
        });
        return;
      }
      const [ref = "", ...others] = refs;
      if (others.length > 0)
        throw new TswarmError("invalid", "--attach: only one container can be attached. Start the others without it.");
      cli.interrupt();
      exitSafely();
      const { task } = await control.startContainer({ ref, awaitAttach: true });
      const tty = task!.spec?.container?.tty ?? false;
      cli.exit((await followContainer(cli, task!, { tty, interactive, detachKeys, sigProxy })) ?? 0);
    });
