import type { Verb } from "#tsctl/cli.ts";
import { type ListOptions, listOptions, printList, toFilters } from "#tsctl/output/list.ts";
import { SERVICE_FILTERS, SERVICE_LAYOUT, serviceRows } from "#tsctl/output/services.ts";
import { servicesOfStack } from "#tsctl/stack/members.ts";

export const stackServices: Verb = (noun, cli) =>
  listOptions(SERVICE_LAYOUT, noun.command("services"), SERVICE_FILTERS)
    .description("List the services of a stack")
    .argument("<stack>", "name of the stack")
    .action(async (stack: string, options: ListOptions) => {
      const wanted = toFilters(options.filter);
      const services = await servicesOfStack(cli, stack);
      if (wanted.length === 0)
        return printList(cli, SERVICE_LAYOUT, serviceRows(services, cli.now(), options), options);
      const { services: matching } = await (await cli.control()).listServices({ filters: wanted });
      const ids = new Set(services.map((view) => view.service?.id));
      const both = matching.filter((view) => ids.has(view.service?.id));
      printList(cli, SERVICE_LAYOUT, serviceRows(both, cli.now(), options), options);
    });
