import { type Command, Option } from "commander";
import { isChange } from "#proto/model/release.ts";
import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption } from "#tsctl/flags/allow-opening.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { printUrls } from "#tsctl/route/urls.ts";
import { describeAction } from "#tsctl/stack/describe-action.ts";
import { describeShipped } from "#tsctl/stack/describe-shipped.ts";
import { followDeployment } from "#tsctl/stack/follow-deployment.ts";
import { stackFileOptions } from "#tsctl/stack/read.ts";
import {
  messageOption,
  pruneOption,
  registryOptions,
  type StackRequestOptions,
  sendStack,
} from "#tsctl/stack/request.ts";
import { restoreStack } from "#tsctl/stack/restore.ts";
import { reportSecretValues } from "#tsctl/stack/secret-values.ts";
import { passesTests } from "#tsctl/stack/test-deployment.ts";
import { type TimeoutOption, timeoutOption } from "#tsctl/waiting.ts";

type Options = TimeoutOption & StackRequestOptions & { detach?: true; quiet?: true; rollbackOnFailure?: true };

const detachOption = (command: Command): Command =>
  command.option("-d, --detach", "return immediately instead of following the services");

export const stackDeploy: Verb = (noun, cli) =>
  detachOption(registryOptions(pruneOption(stackFileOptions(timeoutOption(messageOption(noun.command("deploy")))))))
    .alias("up")
    .description(
      "Create or update the objects of a stack file in one transaction, and wait until its services are stable",
    )
    .argument(
      "[stack]",
      "name of the stack, the prefix of all its names: stack_service (default: the name in the file)",
    )
    .addOption(
      new Option("--build", "first build the images of the services with `build`, on the connected node").conflicts(
        "planId",
      ),
    )
    .addOption(allowOpeningOption())
    .option("--plan-id <id>", "deploy only what this plan of `stack plan` has shown, and fail if anything has changed")
    .addOption(
      new Option(
        "--rollback-on-failure",
        "if a service fails, return the updated services to their previous versions",
      ).conflicts("detach"),
    )
    .addOption(
      new Option(
        "--test",
        "then run the x-tests of the file, and roll back as above if a service or a test fails",
      ).conflicts("detach"),
    )
    .option("-q, --quiet", "hide progress output")
    .addHelpText(
      "after",
      "\nExamples:\n  tsctl stack deploy --build\n  tsctl stack deploy -c deploy/stacks/demo.yaml demo\n\n" +
        "Files of docker compose work too. Keys without a meaning here are ignored with a warning.\n" +
        "See docs/reference/stack-files.md.",
    )
    .action(async (name: string | undefined, options: Options) => {
      const { actions, stack, tests, releaseId, shipped } = await sendStack(cli, "deployStack", name, options);
      for (const each of shipped) cli.out.write(describeShipped(each));
      for (const action of actions) cli.out.write(describeAction(action));
      if (options.message && !releaseId && actions.some(isChange))
        warn(cli, "the message is not kept, because stacks have no history until all nodes are upgraded");
      if (options.detach) return;
      const { outcome, followed } = await followDeployment(cli, actions, options);
      const hasFailed = outcome === "failed" || (outcome === "stable" && !(await passesTests(cli, stack, tests)));
      if (outcome === "stable" && !hasFailed) await printUrls(cli, followed, options);
      if (!hasFailed) return;
      const rollsBack = options.rollbackOnFailure || options.test;
      if (rollsBack) await restoreStack(cli, { actions, releaseId }, followed, options);
      await reportSecretValues(cli, stack, actions);
      // The rollback ends like a deployment that has succeeded.
      if (rollsBack) cli.err.write(`The deployment of stack ${stack} has failed\n`);
    });
