import type { Verb } from "#tsctl/cli.ts";
import { changeEach } from "#tsctl/output/each.ts";

const pauseVerb =
  (name: string, text: string, unpause: boolean): Verb =>
  (program, cli) =>
    program
      .command(name)
      .description(text)
      .argument("<container...>", 'name such as "web.1", id or unique prefix of an id')
      .action(async (refs: string[]) => {
        const control = await cli.control();
        await changeEach(cli, refs, (ref) => control.pauseContainer({ ref, unpause }));
      });

export const containerPause = pauseVerb("pause", "Freeze all processes of containers", false);
export const containerUnpause = pauseVerb("unpause", "Continue the processes of paused containers", true);
