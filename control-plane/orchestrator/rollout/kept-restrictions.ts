// Nobody can allow an automatic rollback to open a service, and the failed version must still go. So the former version
// returns with the restrictions that the service has now, and with the permissions that came with them.
import { sameData } from "#base/same-data.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { PolicyMode } from "#proto/gen/policy.ts";
import type { Route } from "#proto/gen/route.ts";
import type { NetworkAttachmentConfig, PortConfig, Service, ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { restrictionList } from "#proto/model/opening.ts";
import { withPolicyOf } from "#specs/policy/labels.ts";
import { deniesByDefault } from "#specs/policy/workload.ts";
import {
  liftedBy,
  lostAddressFinder,
  type Opening,
  openingsBesideRoutes,
  type Part,
  protectionOf,
  routeFinder,
  routeOpenings,
  routesBeside,
} from "./openings.ts";

/** A service, and the spec to which it would return. */
export type Rollback = { readonly service: Service; readonly former: ServiceSpec };

const targetsOf = (spec: ServiceSpec): Set<string> => new Set(spec.task!.networks.map(({ target }) => target));

const leavesAccessToNetworks = ({ task }: ServiceSpec): boolean =>
  task!.policy?.allowFrom === undefined && task!.policy?.mode !== PolicyMode.POLICY_AUDIT;

/** Whether the service is on an internal or denying network for which its former version was not written. */
const hasNewClosedNetwork = (tx: ReadTx, { service, former }: Rollback): boolean => {
  // Unlike `former`, the previous spec still names the networks that were recreated.
  const known = targetsOf(service.previousSpec!);
  // A network begins to deny without being recreated, so only the first rules for it tell.
  const hasFirstRules = leavesAccessToNetworks(former) && !leavesAccessToNetworks(service.spec!);
  return service.spec!.task!.networks.some(({ target }) => {
    const network = tx.get("network", target);
    const old = [network, network?.former].find((one) => one && known.has(one.id));
    if (network?.spec?.internal && !old?.spec?.internal) return true;
    return deniesByDefault(network) && (hasFirstRules || !deniesByDefault(old));
  });
};

/** The present policy and networks stay. The former networks return too, unless that would remove a restriction. */
const keepAccess = (tx: ReadTx, former: ServiceSpec, present: ServiceSpec): ServiceSpec => {
  const interfacesOf = ({ target }: NetworkAttachmentConfig): string =>
    driverProperties(tx.get("network", target)?.spec?.driver).interfaces;
  const spec = withPolicyOf(former, present);
  const on = (networks: NetworkAttachmentConfig[]): ServiceSpec => ({ ...spec, task: { ...spec.task!, networks } });
  const [known, { networks }] = [targetsOf(former), present.task!];
  const both = [...former.task!.networks, ...networks.filter(({ target }) => !known.has(target))];
  const canCombine = both.length === 1 || both.every((one) => interfacesOf(one) === "own");
  const openings = openingsBesideRoutes(protectionOf(tx, present), protectionOf(tx, on(both)));
  const kept = canCombine && !openings.some(({ lifts }) => lifts === "networks") ? both : networks;
  return kept.some((one) => interfacesOf(one) === "none") ? { ...on(kept), ports: [], routes: [] } : on(kept);
};

/** Names what `keepAccess` has taken over. */
const keptAccess = (tx: ReadTx, former: ServiceSpec, spec: ServiceSpec): string[] => [
  ...(sameData(former.task!.policy, spec.task!.policy) ? [] : [`the policy of ${specName(spec)}`]),
  ...[...targetsOf(spec).difference(targetsOf(former))].map(
    (id) => `network ${specName(tx.get("network", id)?.spec)} of ${specName(spec)}`,
  ),
];

const keepAddresses = (former: ServiceSpec, present: ServiceSpec): ServiceSpec => {
  const lostBy = lostAddressFinder(present.ports);
  const onAddresses = (port: PortConfig): PortConfig[] => {
    const { allAddresses: _, ...rest } = port;
    const addresses = new Set(lostBy(port).map(({ hostIp }) => hostIp));
    return addresses.size === 0 ? [port] : [...addresses].map((hostIp) => ({ ...rest, hostIp }));
  };
  return { ...former, ports: former.ports.flatMap(onAddresses) };
};

/** The routes of a host must fit each other, so they all stay. They lead to where the former version listens. */
const keepRoutes = (former: ServiceSpec, present: ServiceSpec, lifted: readonly Opening[]): ServiceSpec => {
  const hosts = new Set(lifted.map(({ host }) => host));
  const findFormer = routeFinder(former.routes);
  const toFormerPort = (route: Route): Route => {
    const old = findFormer(route);
    if (old === undefined || old.redirect || route.redirect) return route;
    return { ...route, port: old.port, ...(route.scheme !== "tls" && { backend: old.backend }) };
  };
  const kept = present.routes.filter(({ host }) => hosts.has(host)).map(toFormerPort);
  return { ...former, routes: [...former.routes.filter(({ host }) => !hosts.has(host)), ...kept] };
};

/** What these rollbacks together open among the routes of the cluster. */
export const routeOpeningsOf = (tx: ReadTx, rollbacks: readonly Rollback[]): Opening[] => {
  const changing = rollbacks.filter(({ service, former }) => !sameData(service.spec!.routes, former.routes));
  const [before, after] = [changing.map(({ service }) => service.spec!), changing.map(({ former }) => former)];
  const others = routesBeside(tx, [...before, ...after], new Set(changing.map(({ service }) => service.id)));
  return routeOpenings([...before, others], [...after, others]);
};

export const keptText = (restrictions: readonly string[]): string =>
  `the rollback keeps ${restrictionList(restrictions)}. To remove that too, apply the former settings with --allow-opening`;

type Restricted = {
  readonly spec: ServiceSpec;
  /** Says what it has taken over from the present spec. Empty if there is nothing. */
  readonly notes: string[];
};

/** @param ofRoutes of all the services that are rolled back together */
export const withRestrictionsOf = (
  tx: ReadTx,
  rollback: Rollback,
  ofRoutes: readonly Opening[] = routeOpeningsOf(tx, [rollback]),
): Restricted => {
  const { former } = rollback;
  const present = rollback.service.spec!;
  const routesFor = ({ routes }: ServiceSpec, { host }: Opening): Route[] => routes.filter((one) => one.host === host);
  const openings = [
    ...openingsBesideRoutes(protectionOf(tx, present), protectionOf(tx, former)),
    ...ofRoutes.filter((one) => one.lifts && !sameData(routesFor(former, one), routesFor(present, one))),
  ];
  const lifted = (...parts: Part[]): Opening[] => openings.filter(({ lifts }) => lifts && parts.includes(lifts));
  const isRestricted = lifted("policy", "networks").length > 0 || hasNewClosedNetwork(tx, rollback);
  const withAccess = isRestricted ? keepAccess(tx, former, present) : former;
  const spec = keepRoutes(keepAddresses(withAccess, present), present, lifted("routes"));
  const kept = [...liftedBy(openings), ...keptAccess(tx, former, spec)];
  return { spec, notes: kept.length === 0 ? [] : [keptText(kept)] };
};

/** The automatic rollback of one service, with what it still opens. */
export const automaticRollbackOf = (tx: ReadTx, rollback: Rollback): Restricted & { readonly openings: Opening[] } => {
  const { service } = rollback;
  const { spec, notes } = withRestrictionsOf(tx, rollback);
  const openings = [
    ...openingsBesideRoutes(protectionOf(tx, service.spec!), protectionOf(tx, spec)),
    ...routeOpeningsOf(tx, [{ service, former: spec }]),
  ];
  return { spec, notes, openings };
};
