import { untilStopped } from "#client/container-runs.ts";
import type { Task } from "#proto/gen/types.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type StopOptions, stopOptions, stopRequest } from "#tsctl/container/stop-options.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { startWaiting } from "#tsctl/waiting.ts";

export const containerStop: Verb = (program, cli) =>
  stopOptions(program.command("stop"))
    .description("Stop standalone containers and wait until they have ended")
    .argument("<container...>", "name, id or unique prefix of an id")
    .action(async (refs: string[], options: StopOptions) => {
      const control = await cli.control();
      const stopped: { ref: string; task: Task }[] = [];
      await forEachName(cli, refs, async (ref) => {
        stopped.push({ ref, task: (await control.stopContainer({ ref, ...stopRequest(options) })).task! });
      });
      const waiting = startWaiting(cli, {});
      for (const { ref, task } of stopped) {
        await untilStopped(cli, task, waiting.signal);
        if (waiting.reportEarlyEnd(`container ${ref} to stop`, "tsctl ps")) return;
        cli.out.write(`${ref}\n`);
      }
      waiting.stop();
    });
