import type { Verb } from "#tsctl/cli.ts";
import { FAILED } from "#tsctl/output/errors.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { observationMs } from "#tsctl/policy/observe.ts";
import { describePlannedTraffic } from "#tsctl/service/traffic-text.ts";
import {
  CHANGES,
  describePlanned,
  describeRemovedRestrictions,
  shownAction,
  showValuesOption,
  type ValueOptions,
} from "#tsctl/stack/describe-plan.ts";
import { describeShipped } from "#tsctl/stack/describe-shipped.ts";
import { stackFileOptions } from "#tsctl/stack/read.ts";
import { pruneOption, registryOptions, type StackRequestOptions, sendStack } from "#tsctl/stack/request.ts";

export const stackPlan: Verb = (noun, cli) =>
  registryOptions(inspectOptions("{{.PlanID}}", pruneOption(stackFileOptions(noun.command("plan")))))
    .description("Show what `stack deploy` would change")
    .argument("[stack]", "name of the stack (default: the name in the file)")
    .option("--build", "plan a deployment with --build, but build nothing")
    .addOption(showValuesOption())
    .option("--observe <duration>", "time to look for flows that a change of policy would deny; 0 skips it", "5s")
    .addHelpText("after", `\nExit codes: 0 without changes, ${CHANGES} with changes, ${FAILED} after an error.`)
    .action(
      async (
        name: string | undefined,
        options: StackRequestOptions & InspectOptions & ValueOptions & { readonly observe: string },
      ) => {
        const ms = /^0s?$/.test(options.observe) ? 0 : observationMs(options.observe);
        const { specs, builds = [], ...plan } = await sendStack(cli, "planStack", name, options);
        const { describeImpact, impactOf } = await import("#tsctl/policy/impact.ts");
        const policyImpact = ms === 0 ? undefined : await impactOf(cli, plan.actions, specs, ms);
        const changed = plan.actions.filter(({ action }) => action !== "unchanged");
        if (options.format === undefined) for (const each of plan.shipped) cli.out.write(describeShipped(each));
        const hasChanges = changed.length + builds.length > 0;
        if (options.format !== undefined) {
          const actions = plan.actions.map((action) => shownAction(action, options));
          printInspect(cli, [{ ...plan, actions, builds, policyImpact }], options);
        } else if (!hasChanges) cli.out.write("No changes\n");
        else {
          for (const image of builds) cli.out.write(`build image ${image}, and update its services if it changes\n`);
          for (const action of changed)
            cli.out.write(describePlanned(action, options) + describePlannedTraffic(action, specs.services));
          if (policyImpact !== undefined) cli.out.write(describeImpact(policyImpact));
          cli.out.write(describeRemovedRestrictions(plan.removedRestrictions));
          const advice =
            builds.length > 0 ? "this plan, add --build" : `exactly this plan, add --plan-id ${plan.planId}`;
          cli.out.write(`\nTo deploy ${advice} to \`tsctl stack deploy\`.\n`);
        }
        if (hasChanges) cli.exit(CHANGES);
      },
    );
