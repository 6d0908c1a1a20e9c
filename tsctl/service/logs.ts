import type { Verb } from "#tsctl/cli.ts";
import { type LogOptions, logOptions, printLogs } from "#tsctl/service/print-logs.ts";

export const serviceLogs: Verb = (noun, cli) =>
  logOptions(noun.command("logs"))
    .description("Show the logs of a service, task or container")
    .argument("<service|task>", 'name or id of a service or container, or a task such as "web.1"')
    .action((ref: string, options: LogOptions) => printLogs(cli, [ref], options));
