import type { Verb } from "#tsctl/cli.ts";
import { type ListOptions, listOptions, printList, toFilters } from "#tsctl/output/list.ts";
import { SERVICE_FILTERS, SERVICE_LAYOUT, serviceRows } from "#tsctl/output/services.ts";

export const serviceLs: Verb = (noun, cli) =>
  listOptions(SERVICE_LAYOUT, noun.command("ls").alias("list"), SERVICE_FILTERS)
    .description("List services")
    .action(async (options: ListOptions) => {
      const filters = toFilters(options.filter);
      const { services } = await (await cli.control()).listServices({ filters });
      printList(cli, SERVICE_LAYOUT, serviceRows(services, cli.now(), options), options);
    });
