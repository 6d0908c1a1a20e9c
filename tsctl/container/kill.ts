import { TswarmError } from "#base/errors.ts";
import { killRestarting } from "#client/container-runs.ts";
import { readTask } from "#client/watch.ts";
import { containerState } from "#proto/model/container.ts";
import { isStandalone } from "#proto/model/task.ts";
import type { Verb } from "#tsctl/cli.ts";
import { changeEach } from "#tsctl/output/each.ts";

export const containerKill: Verb = (program, cli) =>
  program
    .command("kill")
    .description("Send a signal to containers")
    .argument("<container...>", 'name such as "web.1", id or unique prefix of an id')
    .option("-s, --signal <signal>", "name or number of the signal", "SIGKILL")
    .action(async (refs: string[], { signal }: { signal: string }) => {
      const control = await cli.control();
      await changeEach(cli, refs, async (ref) => {
        await control.killContainer({ ref, signal }).catch(async (error) => {
          const task = TswarmError.from(error).code === "conflict" ? await readTask(control, ref) : undefined;
          if (task === undefined || !isStandalone(task) || containerState(task) !== "restarting") throw error;
          await killRestarting(cli, task, signal, task.spec!.container!.stopSignal || "TERM");
        });
      });
    });
