import { TswarmError } from "#base/errors.ts";
import type { Filter, ServiceView } from "#proto/gen/control.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import type { Cli } from "#tsctl/cli.ts";

export const listStackServices = async (cli: Cli, stack: string): Promise<ServiceView[]> => {
  const filters: Filter[] = [{ key: "label", values: [`${STACK_LABEL}=${stack}`] }];
  return (await (await cli.control()).listServices({ filters })).services;
};

/**
 * The services of a stack. Throws `not_found` if there are none, because a stack exists only as a label of services.
 */
export const servicesOfStack = async (cli: Cli, stack: string): Promise<ServiceView[]> => {
  const services = await listStackServices(cli, stack);
  if (services.length === 0) throw new TswarmError("not_found", `there is no stack "${stack}". See: tsctl stack ls`);
  return services;
};
