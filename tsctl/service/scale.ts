import { type Service, ServiceSpec } from "#proto/gen/types.ts";
import { isGlobal } from "#proto/model/service.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { splitPair } from "#specs/quantities.ts";
import type { Verb } from "#tsctl/cli.ts";
import { forEachName } from "#tsctl/output/each.ts";
import { changeService, type ServiceChange } from "#tsctl/service/change.ts";
import { type FollowOptions, followChanged } from "#tsctl/service/follow.ts";
import { followOptions } from "#tsctl/service/options.ts";
import { type Asked, changesBetween } from "#tsctl/service/overtaken.ts";
import { pausedText } from "#tsctl/service/update-status.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

/** Parses "web=3" items. Throws `invalid` naming every wrong one. */
export const parseScales = (written: readonly string[]): [string, number][] =>
  readFlags((read) =>
    written.map((item): [string, number] => {
      const [name, count] = splitPair(item);
      if (name === "" || count === "") {
        read.issues.push({ field: item, reason: "the number of replicas is missing", remedy: 'Write it like "web=3"' });
        return [name, 0];
      }
      return [name, read.count(item, count) ?? 0];
    }),
  );

/** An update without a change would continue a paused one. */
const scaled = (service: Service, replicas: number): ServiceChange =>
  pausedText(service) !== undefined && service.spec!.replicas === replicas && !isGlobal(service.spec)
    ? "none"
    : { spec: { ...ServiceSpec.fromPartial(service.spec ?? {}), replicas } };

export const serviceScale: Verb = (noun, cli) =>
  followOptions(timeoutOption(noun.command("scale")))
    .description("Set the number of replicas of services")
    .argument("<service=replicas...>", 'service with its new number of replicas, such as "web=30"')
    .action(async (written: string[], options: FollowOptions & { detach?: true }) => {
      const changed: Asked[] = [];
      const scales = new Map(parseScales(written));
      const scale = async (ref: string): Promise<void> => {
        const replicas = scales.get(ref)!;
        const { service } = await changeService(cli, ref, (present) => scaled(present, replicas));
        // It asks for this number, also if the service had it before, and for nothing else.
        const changes = changesBetween({ ...service.spec!, replicas: replicas + 1 }, service.spec!);
        changed.push({ service, changes, isWhole: false, isScaling: true });
        cli.out.write(`${ref} scaled to ${replicas}\n`);
      };
      await forEachName(cli, [...scales.keys()], scale, "service scale");
      if (!options.detach && changed.length > 0)
        await followChanged(cli, changed, { ...options, acceptsFailedWait: true });
    });
