import { Option } from "commander";
import { fieldError, undefinedIfMissing } from "#base/errors.ts";
import type { StackAction } from "#proto/gen/control.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { removingTogether } from "#tsctl/connection/remove-together.ts";
import { waitUntilRemoved } from "#tsctl/connection/wait-until-removed.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { describeAction } from "#tsctl/stack/describe-action.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = TimeoutOption & OpeningFlag & { detach?: true; volumes?: boolean; images?: boolean };

const removeData = async (cli: Cli, name: string, { volumes = false, images = false }: Options): Promise<void> => {
  const { actions, warnings, errors } = await (await cli.control()).removeStackData({ name, volumes, images });
  for (const action of actions) cli.out.write(describeAction(action));
  for (const warning of warnings) cli.err.write(`warning: ${warning}\n`);
  for (const error of errors) cli.err.write(`${error}\n`);
  if (errors.length > 0)
    throw fieldError("conflict", "--volumes", `stack ${name} still has some`, "Repeat the command later");
};

export const stackRm: Verb = (noun, cli) =>
  timeoutOption(noun.command("rm"))
    .alias("down")
    .description("Remove the services and networks of stacks and wait until all tasks have stopped")
    .argument("<stack...>", "names of stacks")
    .option("-d, --detach", "return immediately instead of waiting")
    .addOption(new Option("--volumes", "also remove their volumes on all nodes, with all data").conflicts("detach"))
    .addOption(
      new Option("--images", "also remove the images that were built for them, on all nodes").conflicts("detach"),
    )
    .addOption(allowOpeningOption())
    .addHelpText(
      "after",
      "\nExternal volumes stay, and so does what other services or containers use.\nRotated secrets stay as long as the volumes.\nWith --volumes or --images, a stack that does not exist is no error, so the command can be repeated.",
    )
    .action(async (names: string[], options: Options) => {
      const withData = options.volumes || options.images;
      const gone: string[] = [];
      const control = await cli.control();
      const removed: StackAction[] = [];
      const remove = removingTogether(names, async (name, together) => {
        const { actions } = await control.removeStack({ name, together, allowOpening: options.allowOpening });
        for (const action of actions) {
          cli.out.write(describeAction(action));
          removed.push(action);
        }
      });
      await forEachName(cli, names, async (name) => {
        await (withData ? undefinedIfMissing(remove(name)) : remove(name));
        gone.push(name);
      });
      // The managers delete secrets and configs together with the last service that uses them.
      const idsOf = (wanted: string) => removed.filter(({ kind }) => kind === wanted).map(({ id }) => id);
      const { timeout } = options;
      if (options.detach) return;
      const isOver = await waitUntilRemoved(cli, "service", idsOf("service"), { timeout, networks: idsOf("network") });
      if (withData && isOver) await forEachName(cli, gone, (name) => removeData(cli, name, options));
      else if (withData) cli.err.write("No volumes or images were removed. Repeat the command for that.\n");
    });
