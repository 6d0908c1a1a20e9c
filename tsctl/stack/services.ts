import { TswarmError } from "#base/errors.ts";
import type { Filter, ServiceView } from "#proto/gen/control.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { type ListOptions, listOptions, printList, toFilters } from "#tsctl/output/list.ts";
import { SERVICE_LAYOUT, serviceRows } from "#tsctl/service/ls.ts";

/**
 * The services of a stack. Throws `not_found` if there are none, because a stack exists only as a label of services.
 */
export const servicesOfStack = async (cli: Cli, stack: string): Promise<ServiceView[]> => {
  const filters: Filter[] = [{ key: "label", values: [`${STACK_LABEL}=${stack}`] }];
  const { services } = await (await cli.control()).listServices({ filters });
  if (services.length === 0) throw new TswarmError("not_found", `there is no stack "${stack}". See: tsctl stack ls`);
  return services;
};

export const stackServices: Verb = (noun, cli) =>
  listOptions(SERVICE_LAYOUT, noun.command("services").description("List the services of a stack"), [
    "id",
    "name",
    "label",
    "mode",
  ])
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
