import { Option } from "commander";
import { fieldError } from "#base/errors.ts";
import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { printUrls } from "#tsctl/route/urls.ts";
import type { FollowOptions } from "#tsctl/service/follow.ts";
import { followOptions } from "#tsctl/service/options.ts";
import { describeAction } from "#tsctl/stack/describe-action.ts";
import {
  CHANGES,
  describePlanned,
  describeRemovedRestrictions,
  showValuesOption,
  type ValueOptions,
} from "#tsctl/stack/describe-plan.ts";
import { followDeployment } from "#tsctl/stack/follow-deployment.ts";
import { messageOption } from "#tsctl/stack/request.ts";
import { refuseSplitSecrets } from "#tsctl/stack/secret-values.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

type Options = FollowOptions &
  OpeningFlag &
  ValueOptions & {
    to?: number;
    plan?: true;
    prune?: true;
    detach?: true;
    message?: string;
    imagesOnly?: true;
    allSettings?: true;
  };

const parseRelease = (written: string): number => {
  if (/^[1-9]\d{0,14}$/.test(written)) return Number(written);
  throw fieldError("invalid", "--to", `"${written}" is not the number of a release`, "See `tsctl stack history`");
};

export const stackRollback: Verb = (noun, cli) =>
  messageOption(followOptions(timeoutOption(noun.command("rollback"))))
    .description("Deploy an earlier release of a stack again, and wait until its services are stable")
    .argument("<stack>", "name of the stack")
    .option(
      "--to <release>",
      "return to this release (default: the last good one before the present one)",
      parseRelease,
    )
    .addOption(
      new Option("--plan", "only show what would change, with the exit codes of `stack plan`").conflicts("detach"),
    )
    .addOption(
      new Option("--images-only", "bring back only the images, and keep all other settings").conflicts([
        "allSettings",
        "prune",
      ]),
    )
    .option("--all-settings", "bring back the variables of services with data too")
    .addOption(allowOpeningOption())
    .addOption(showValuesOption())
    .option("--prune", "remove services that are not in that release")
    .addHelpText(
      "after",
      `
A rollback needs no file and no build. It has no canary, keeps the numbers of replicas and the present secrets, and runs no migration.

Examples:
  tsctl stack history shop
  tsctl stack rollback shop
  tsctl stack rollback --to 12 --plan shop`,
    )
    .action(async (name: string, options: Options) => {
      const { to: number = 0, plan = false, prune = false, message = "" } = options;
      const control = await cli.control();
      const { actions, warnings, restoredRelease, removedRestrictions } = await control.restoreRelease({
        name,
        number,
        plan,
        prune,
        message,
        allowOpening: options.allowOpening,
        imagesOnly: options.imagesOnly,
        allSettings: options.allSettings,
      });
      cli.out.write(`${plan ? "Plan for rolling" : "Rolling"} back stack ${name} to release ${restoredRelease}\n`);
      warn(cli, ...warnings);
      if (plan) {
        const changed = actions.filter(({ action }) => action !== "unchanged");
        cli.out.write(changed.map((action) => describePlanned(action, options)).join("") || "No changes\n");
        cli.out.write(describeRemovedRestrictions(removedRestrictions));
        if (changed.length > 0) cli.exit(CHANGES);
        return;
      }
      for (const action of actions) cli.out.write(describeAction(action));
      if (options.detach) return;
      const { outcome, followed } = await followDeployment(cli, actions, options);
      if (outcome !== "stable") return;
      refuseSplitSecrets(followed);
      await printUrls(cli, followed, options);
    });
