import { fieldError } from "#base/errors.ts";
import { specName } from "#proto/model/object-names.ts";
import type { Verb } from "#tsctl/cli.ts";
import { type LogOptions, logOptions, printLogs } from "#tsctl/service/print-logs.ts";
import { servicesOfStack } from "#tsctl/stack/members.ts";

export const stackLogs: Verb = (noun, cli) =>
  logOptions(noun.command("logs"))
    .description("Show the logs of the services of a stack")
    .argument("<stack>", "name of the stack")
    .argument("[service...]", "only these services, as the stack file names them")
    .action(async (stack: string, wanted: string[], options: LogOptions) => {
      const services = await servicesOfStack(cli, stack);
      const ids = new Map(services.map(({ service }) => [specName(service!.spec), service!.id]));
      const idOf = (name: string): string => {
        const id = ids.get(`${stack}_${name}`) ?? ids.get(name);
        if (id !== undefined) return id;
        throw fieldError(
          "not_found",
          "service",
          `${stack} has no service "${name}"`,
          `See \`tsctl stack services ${stack}\``,
        );
      };
      await printLogs(cli, [...new Set(wanted.length === 0 ? ids.values() : wanted.map(idOf))], options);
    });
