import type { StackAction } from "#proto/gen/control.ts";
import type { Service } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { waitForRoutes } from "#tsctl/route/urls.ts";
import { type FollowOptions, type FollowOutcome, followChanged } from "#tsctl/service/follow.ts";
import { type Asked, askedBy } from "#tsctl/service/overtaken.ts";

/** Waits for the services of a deployment, and for their routes. `followed` has them as they were directly after it. */
export const followDeployment = async (
  cli: Cli,
  actions: readonly StackAction[],
  options: FollowOptions,
): Promise<{ readonly outcome: FollowOutcome; readonly followed: Service[] }> => {
  const control = await cli.control();
  const asked: Asked[] = [];
  // Also follow unchanged services. Stable ones take no time, and a deployment that failed before must fail again.
  for (const action of actions)
    if (action.kind === "service" && action.action !== "remove")
      asked.push(askedBy(action, (await control.getService({ ref: action.id })).service!));
  const followed = asked.map(({ service }) => service);
  const outcome = await followChanged(cli, asked, options);
  const changes = actions.flatMap((action) => action.changes ?? []);
  if (outcome === "stable") await waitForRoutes(cli, followed, changes);
  return { outcome, followed };
};
