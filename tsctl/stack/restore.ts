import type { DeployStackResponse } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { writeLine } from "#tsctl/output/control-characters.ts";
import { type FollowOptions, followServices } from "#tsctl/service/follow.ts";
import { describeAction } from "#tsctl/stack/describe-action.ts";

/**
 * Returns the services that a deployment has updated to their previous versions, and the networks that it has recreated
 * to their former settings. Waits until the services are stable.
 * @param deployed the services as they were directly after the deployment
 */
export const restoreStack = async (
  cli: Cli,
  { actions, releaseId }: Pick<DeployStackResponse, "actions" | "releaseId">,
  deployed: readonly Service[],
  options: FollowOptions & OpeningFlag,
): Promise<void> => {
  const control = await cli.control();
  const idsOf = (kind: string, action: string): string[] =>
    actions.filter((one) => one.kind === kind && one.action === action).map(({ id }) => id);
  const updated = new Set(idsOf("service", "update"));
  const services = deployed.filter(({ id }) => updated.has(id)).map(({ id, specVersion }) => [id, specVersion]);
  const undone = await control.rollBackStack({
    networks: idsOf("network", "recreate"),
    services: Object.fromEntries(services),
    ...(options.allowOpening && { allowOpening: true }),
    ...(releaseId && { releaseId }),
  });
  for (const action of undone.actions) cli.out.write(describeAction(action));
  for (const warning of undone.warnings) writeLine(cli.err, warning);
  for (const { kind, action, name } of actions)
    if (kind === "service" && (action === "create" || action === "recreate"))
      writeLine(cli.err, `Service ${name} is new and was not rolled back. To remove it: tsctl service rm ${name}`);
  const restored: Service[] = [];
  for (const { kind, id } of undone.actions)
    if (kind === "service") restored.push((await control.getService({ ref: id })).service!);
  if (restored.length > 0) await followServices(cli, restored, options);
};
