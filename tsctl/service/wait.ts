import type { Verb } from "#tsctl/cli.ts";
import { findEach } from "#tsctl/output/each.ts";
import { type FollowOptions, followServices } from "#tsctl/service/follow.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

export const serviceWait: Verb = (noun, cli) =>
  timeoutOption(noun.command("wait").description("Wait until the tasks of services are stable or have completed"))
    .argument("<service...>", "name, id or unique prefix of an id")
    .option("--stopped", "also wait until their former tasks have stopped, unless their host is lost")
    .option("-q, --quiet", "hide progress output")
    .action(async (refs: string[], options: FollowOptions) => {
      const control = await cli.control();
      const services = await findEach(cli, refs, async (ref) => (await control.getService({ ref })).service!);
      await followServices(cli, services, { ...options, includesRuns: true });
    });
