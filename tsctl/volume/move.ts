import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { checkMoved, followMove } from "#tsctl/volume/follow-move.ts";
import { startWaiting, type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = TimeoutOption & { to?: string; from?: string; cancel?: true; detach?: true };

export const volumeMove: Verb = (noun, cli) =>
  timeoutOption(noun.command("move"))
    .description("Move a volume to another node, together with its tasks")
    .argument("<volume>", "name of the volume")
    .option("--to <node>", "the node that gets it")
    .option("--from <node>", "the node with the volume, if several have one with this name")
    .option("--cancel", "end the move in progress, and leave the volume where it was")
    .option("-d, --detach", "return without waiting for the move")
    .addHelpText(
      "after",
      `
The files are copied while the tasks run. The tasks are only stopped for the last changes, and their other volumes move too.
The original is removed when the new tasks are stable. The move goes on if you interrupt the command: repeat it to watch again.

Examples:
  tsctl volume move shop_data --to node3
  tsctl volume move shop_members --from node2 --to node4`,
    )
    .action(async (name: string, { to = "", from = "", cancel, detach, ...limit }: Options) => {
      if (to === "" && !cancel) throw fieldError("invalid", "--to", "the node is missing", "Add --to NODE");
      const { move } = await (await cli.control()).moveVolume({ name, from, to, cancel: cancel ?? false });
      if (move === undefined) writeLine(cli.err, `volume ${name} is on ${to} already`);
      else if (!detach) {
        const waiting = startWaiting(cli, limit);
        const ended = await followMove(cli, move, waiting.signal).finally(waiting.stop);
        if (ended === undefined) return void waiting.reportEarlyEnd(`the move of ${name}`, "the same command");
        if (!cancel) checkMoved(ended);
      }
      writeLine(cli.out, name);
    });
