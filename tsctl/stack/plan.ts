import type { Verb } from "#tsctl/cli.ts";
import { FAILED } from "#tsctl/output/errors.ts";
import { type InspectOptions, inspectOptions, printInspect } from "#tsctl/output/inspect.ts";
import { observationMs } from "#tsctl/policy/observe.ts";
import { describePlannedTraffic } from "#tsctl/service/traffic-text.ts";
import { CHANGES, describePlanned } from "#tsctl/stack/describe-plan.ts";
import { describeShipped } from "#tsctl/stack/describe-shipped.ts";
import { stackFileOptions } from "#tsctl/stack/read.ts";
import { pruneOption, registryOptions, type StackRequestOptions, sendStack } from "#tsctl/stack/request.ts";

export const stackPlan: Verb = (noun, cli) =>
  registryOptions(inspectOptions("{{.PlanID}}", pruneOption(stackFileOptions(noun.command("plan")))))
    .description("Show what `stack deploy` would change")
    .argument("[stack]", "name of the stack (default: the name in the file)")
    .option("--observe <duration>", "time to look for flows that a change of policy would deny; 0 skips it", "5s")
    .addHelpText("after", `\nExit codes: 0 without changes, ${CHANGES} with changes, ${FAILED} after an error.`)
    .action(
      async (
        name: string | undefined,
        options: StackRequestOptions & InspectOptions & { readonly observe: string },
      ) => {
        const ms = /^0s?$/.test(options.observe) ? 0 : observationMs(options.observe);
        const { specs, ...plan } = await sendStack(cli, "planStack", name, options);
        const { describeImpact, impactOf } = await import("#tsctl/policy/impact.ts");
        const policyImpact = ms === 0 ? undefined : await impactOf(cli, plan.actions, specs, ms);
        const changed = plan.actions.filter(({ action }) => action !== "unchanged");
        if (options.format === undefined) for (const each of plan.shipped) cli.out.write(describeShipped(each));
        if (options.format !== undefined) printInspect(cli, [{ ...plan, policyImpact }], options);
        else if (changed.length === 0) cli.out.write("No changes\n");
        else {
          for (const action of changed)
            cli.out.write(describePlanned(action) + describePlannedTraffic(action, specs.services));
          if (policyImpact !== undefined) cli.out.write(describeImpact(policyImpact));
          cli.out.write(`\nTo deploy exactly this plan, add --plan-id ${plan.planId} to \`tsctl stack deploy\`.\n`);
        }
        if (changed.length > 0) cli.exit(CHANGES);
      },
    );
