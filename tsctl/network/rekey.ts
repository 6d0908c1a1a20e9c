import type { Control } from "#client/connection.ts";
import { followChanges } from "#client/watch.ts";
import type { Encryption } from "#proto/gen/types.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { startWaiting, type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = TimeoutOption & { readonly detach?: true };

/** Resolves with true when all nodes use the keys of this epoch only, with false when `signal` is aborted. */
const followRekey = async (cli: Cli, epoch: number, signal: AbortSignal): Promise<boolean> => {
  let encryption: Encryption | undefined;
  const load = async (control: Control): Promise<void> => {
    encryption = (await control.getCluster({})).view?.cluster?.encryption;
  };
  for await (const changes of followChanges(cli, { selectors: [{ table: "cluster" }], load }, signal)) {
    for (const { $case, value } of changes) if ($case === "cluster") encryption = value.encryption;
    if (encryption !== undefined && encryption.active >= epoch && encryption.former === 0) return true;
  }
  return false;
};

export const networkRekey: Verb = (noun, cli) =>
  timeoutOption(noun.command("rekey"))
    .description("Change the keys of all encrypted networks, without losing packets")
    .option("-d, --detach", "return immediately instead of waiting until all nodes use the new keys")
    .addHelpText("after", "\nThe keys are also changed every 12 hours.")
    .action(async (options: Options) => {
      const { encryption } = await (await cli.control()).rekeyNetworks({});
      if (options.detach) return;
      const waiting = startWaiting(cli, options);
      const isOver = await followRekey(cli, encryption!.next, waiting.signal);
      waiting.stop();
      if (isOver) cli.out.write("All nodes use new keys.\n");
      else waiting.reportEarlyEnd("all nodes to use new keys", "tsctl node ls");
    });
