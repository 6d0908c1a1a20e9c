import { untilTask } from "#client/watch.ts";
import { containerExitCode } from "#proto/model/container.ts";
import { hasEnded } from "#proto/model/task.ts";
import type { Verb } from "#tsctl/cli.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { startWaiting, type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

export const containerWait: Verb = (program, cli) =>
  timeoutOption(program.command("wait"))
    .description("Wait until containers have ended, and print their exit codes")
    .argument("<container...>", 'name such as "web.1", id or unique prefix of an id')
    .action(async (refs: string[], options: TimeoutOption) => {
      const control = await cli.control();
      const waiting = startWaiting(cli, options);
      await forEachName(cli, refs, async (ref) => {
        const { task } = await control.getTask({ ref });
        const last = await untilTask(cli, task!.id, waiting.signal, hasEnded);
        if (waiting.reportEarlyEnd(`container ${ref} to end`, "tsctl ps")) return;
        cli.out.write(`${containerExitCode(last ?? task!)}\n`);
      });
      waiting.stop();
    });
