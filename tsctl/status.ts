// `tsctl status` prints what the head of the dashboard shows. The exit code is 1 if something is wrong.

import type { Finding } from "#diagnosis/findings/findings.ts";
import { nodesConnecting } from "#diagnosis/findings/kinds/nodes.ts";
import { count } from "#diagnosis/records/text.ts";
import type { Verb } from "#tsctl/cli.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { findingText } from "#tsctl/output/finding.ts";

const HEADINGS: Readonly<Record<Finding["kind"], string>> = { wrong: "Wrong", change: "Changing", advice: "Advice" };

export const status: Verb = (program, cli) =>
  program
    .command("status")
    .description("Show what is wrong in the cluster, what changes now, and which command helps")
    .option("--format <format>", '"json" prints one JSON object for each finding')
    .addHelpText(
      "after",
      "\nIt takes two seconds, in which the nodes count connections, and longer if there are failures to explain. " +
        "The exit code is 1 if something is wrong. Advice does not change it.",
    )
    .action(async ({ format }: { format?: string }) => {
      // Loaded when it is needed, so that other commands start faster.
      const { readCluster } = await import("#diagnosis/sources/read-cluster.ts");
      const { findings, isComplete, nodes, services, tasks, now, warnings } = await readCluster(cli);
      for (const warning of warnings) warn(cli, warning);
      const sections = Map.groupBy(findings, ({ kind }) => kind);
      const wrong = sections.get("wrong") ?? [];
      if (format === "json") for (const finding of findings) cli.out.write(`${JSON.stringify(finding)}\n`);
      else {
        const isInDoubt = findings.some(({ code }) => code === nodesConnecting.code);
        const verdict = isInDoubt ? "Not all nodes have reported yet" : "Nothing is wrong";
        const summary = wrong.length === 0 ? verdict : count(wrong.length, "problem");
        const containers = tasks.filter(({ task }) => !task.isVpnClient);
        const sizes = [
          count(nodes.length, "node"),
          count(services.length, "service"),
          count(containers.length, "task"),
        ];
        const rest = isComplete ? sizes.join(", ") : "Without a leader, nothing else is known";
        cli.out.write(`${summary}. ${rest}.\n`);
        for (const [kind, own] of sections) {
          const texts = own.map((finding) => findingText(finding, now, cli.out.hasColours));
          cli.out.write(`\n${HEADINGS[kind]}:\n${texts.join("\n")}`);
        }
      }
      if (wrong.length > 0) cli.exit(1);
    });
