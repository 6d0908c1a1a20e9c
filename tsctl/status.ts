// `tsctl status` prints what the head of the dashboard shows. The exit code is 1 if something is wrong.
import type { Finding } from "#diagnosis/findings/findings.ts";
import { count } from "#diagnosis/records/text.ts";
import type { Verb } from "#tsctl/cli.ts";
import { findingText } from "#tsctl/output/finding.ts";

/** The findings under a heading. Empty if there are none. */
const section = (heading: string, findings: readonly Finding[], now: number): string =>
  findings.length === 0 ? "" : `\n${heading}:\n${findings.map((finding) => findingText(finding, now)).join("\n")}`;

export const status: Verb = (program, cli) =>
  program
    .command("status")
    .description("Show what is wrong in the cluster, what changes now, and which command helps")
    .option("--format <format>", '"json" prints one JSON object for each finding')
    .addHelpText(
      "after",
      "\nIt takes two seconds, in which the nodes count connections. The exit code is 1 if something is wrong.",
    )
    .action(async ({ format }: { format?: string }) => {
      // Loaded when it is needed, so that other commands start faster.
      const { readCluster } = await import("#diagnosis/sources/read-cluster.ts");
      const { findings, isComplete, nodes, services, tasks, now } = await readCluster(cli);
      const { wrong = [], change = [] } = Object.groupBy(findings, ({ kind }) => kind);
      if (format === "json") for (const finding of findings) cli.out.write(`${JSON.stringify(finding)}\n`);
      else {
        const summary = wrong.length === 0 ? "Nothing is wrong" : count(wrong.length, "problem");
        const sizes = [count(nodes.length, "node"), count(services.length, "service"), count(tasks.length, "task")];
        const rest = isComplete ? sizes.join(", ") : "Without a leader, nothing else is known";
        cli.out.write(`${summary}. ${rest}.\n`);
        cli.out.write(section("Wrong", wrong, now) + section("Changing", change, now));
      }
      if (wrong.length > 0) cli.exit(1);
    });
