// Warnings about policies that are valid, but probably not what the user means.
import { firstOf } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { PolicyRule, Workload } from "#proto/gen/policy.ts";
import type { PortConfig, Service, Task } from "#proto/gen/types.ts";
import { LABEL_PREFIX } from "#specs/policy/labels.ts";
import { mistakenPort } from "#specs/policy/mistaken-port.ts";
import { DIRECTION_NAMES, DIRECTIONS } from "#specs/policy/rule-text.ts";
import { type NetworkOf, workloadOfContainer, workloadOfService } from "#specs/policy/workload.ts";
import { closestName } from "#specs/stack/closest.ts";
import { containerPortWarnings, databaseWarnings } from "./database-ports.ts";
import { peerWarnings } from "./peers.ts";
import { closedRouteWarnings } from "./routes.ts";
import { sharedNameWarnings } from "./shared-names.ts";

const portWarnings = (tx: ReadTx, { name, stack, policy }: Workload, own: readonly PortConfig[]): string[] => {
  const portsOf = ({ peer }: PolicyRule): readonly PortConfig[] =>
    (tx.serviceByName(`${stack}_${peer}`) ?? tx.serviceByName(peer))?.ports ?? [];
  return DIRECTIONS.flatMap((direction) =>
    (policy?.[direction]?.rules ?? []).flatMap((rule) => {
      const port = mistakenPort(rule.ports, direction === "allowFrom" ? own : portsOf(rule));
      if (port === undefined) return [];
      const list = `${DIRECTION_NAMES[direction].key} of ${name}`;
      return `${port.published} in ${list} is a published port, but rules name the container's. Write ${port.target}`;
    }),
  );
};

const labelWarnings = ({ name, labels }: Workload): string[] =>
  Object.keys(labels).flatMap((key) => {
    const [, prefix = "", rest] = /^(.*?)(allow[-_](?:from|to).*)$/.exec(key) ?? [];
    if (prefix.toLowerCase() === LABEL_PREFIX) return [];
    if (!prefix.includes("tswarm.") && closestName(prefix, [LABEL_PREFIX]) === undefined) return [];
    return `the label ${key} of ${name} sets no policy. Did you mean ${LABEL_PREFIX}${rest}?`;
  });

export const policyWarnings = (
  tx: ReadTx,
  services: readonly Pick<Service, "id" | "spec" | "ports">[],
  containers: readonly Task[] = [],
): string[] => {
  const networkOf: NetworkOf = (id) => tx.get("network", id);
  const warnings = [
    ...services.map((service) => ({ owner: workloadOfService(service, networkOf), ports: service.ports })),
    ...containers.map((task) => ({ owner: workloadOfContainer(task, networkOf), ports: task.requestedPorts })),
  ].flatMap(({ owner, ports }) => [
    ...portWarnings(tx, owner, ports),
    ...labelWarnings(owner),
    ...sharedNameWarnings(tx, owner),
  ]);
  const ofRoutes = services.flatMap((service) => closedRouteWarnings(tx, service));
  return [
    ...peerWarnings(tx, services, containers),
    ...firstOf([...ofRoutes, ...new Set(warnings)], "more warnings"),
    ...services.flatMap((service) =>
      databaseWarnings(workloadOfService(service, networkOf), service.spec?.ports ?? [], "service"),
    ),
    ...containers.flatMap(containerPortWarnings),
  ];
};
