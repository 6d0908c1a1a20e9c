// What the changes of users mean for canaries and autoscaling.

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { resolveService } from "#control-plane/operations/references.ts";
import { setCanary } from "#control-plane/orchestrator/rollout/canary.ts";
import { hasRunningTask } from "#control-plane/orchestrator/rollout/migrations.ts";
import { isOnMesh } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { PromoteServiceRequest } from "#proto/gen/control.ts";
import type { Service, ServiceSpec } from "#proto/gen/types.ts";
import { withAutoscaledCount } from "#proto/model/autoscale.ts";
import { hasCanary, isCanaryDue } from "#proto/model/canary.ts";
import { objectName } from "#proto/model/object-names.ts";
import { routeKey } from "#proto/model/route.ts";

/** Lets the update go on to the replicas. It may be repeated while they are updated. Throws `conflict`. */
export const promoteService = (tx: Tx, { now }: WriteContext, { id, specVersion }: PromoteServiceRequest): Service => {
  const service = resolveService(tx, id);
  const name = objectName(service);
  const remedy = `See \`tsctl service inspect --pretty ${name}\``;
  if (service.specVersion !== specVersion)
    throw fieldError("conflict", "promote", `${name} was updated or rolled back at the same time`, remedy);
  if (service.updateStatus?.canary?.promotedAt) return service;
  if (!hasCanary(service)) throw fieldError("conflict", "promote", `${name} has no canary now`, remedy);
  return setCanary(tx, service, { promotedAt: now, undecided: "" });
};

/** Brings the replicas within the limits of autoscaling. Throws `invalid` if the user has asked for a number outside of them. */
export const withinAutoscale = (spec: ServiceSpec, before: ServiceSpec | undefined): ServiceSpec => {
  const limited = withAutoscaledCount(spec);
  if (limited.replicas === spec.replicas || before === undefined || before.replicas === spec.replicas) return limited;
  const { min, max } = spec.autoscale!;
  throw fieldError(
    "invalid",
    "replicas",
    `the service is autoscaled from ${min} to ${max}`,
    "Use a number in that range or 0, or change --autoscale",
  );
};

/** The ports of containers, by what leads to them. */
const targetsOf = ({ ports, routes }: ServiceSpec): Map<string, number> =>
  new Map([
    ...ports.flatMap(({ published, protocol, target }) =>
      published ? [[`${published}/${protocol}`, target] as const] : [],
    ),
    ...routes.flatMap((route) => (route.port ? [[routeKey(route), route.port] as const] : [])),
  ]);

const networksOf = ({ spec }: Service): string[] => spec!.task!.networks.map(({ target }) => target).sort();

const whyUnshared = (before: Service, after: Service): string | undefined => {
  if (!sameData(networksOf(before), networksOf(after)))
    return "this update changes the networks of the service, so the two versions can't share its traffic";
  if (isOnMesh(after) && !isOnMesh(before))
    return "this update adds the first published port or route, which the former version can't serve";
  const former = targetsOf(before.spec!);
  for (const [entrance, port] of targetsOf(after.spec!))
    if ((former.get(entrance) ?? port) !== port)
      return `this update moves the traffic from port ${former.get(entrance)} to ${port}, and both versions would get it there`;
  return undefined;
};

/** Virtual IPs, ports and routes change at once, so the former version could be out of reach for the whole canary. */
export const refuseUnsharedTraffic = (before: Service, after: Service): void => {
  if (after.spec!.canary === undefined || before.spec!.replicas === 0) return;
  const reason = whyUnshared(before, after);
  if (reason !== undefined && (after.specVersion !== before.specVersion || hasCanary(before)))
    throw fieldError("invalid", "canary", reason, "Make this one update without a canary");
};

/** Warns if an update that should have a canary goes to all replicas. */
export const canaryWarnings = (tx: ReadTx, service: Service): string[] => {
  if (!isCanaryDue(service)) return [];
  if (service.spec!.replicas > 0 && hasRunningTask(tx, service.id)) return [];
  return [
    `service ${objectName(service)} gets no canary, because none of its replicas runs. All of them get the new version`,
  ];
};
