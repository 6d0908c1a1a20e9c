// Nobody can allow an automatic rollback to open a service, and the failed version must still go. So the former version
// returns with the restrictions that the service has now.
import type { ReadTx } from "#control-plane/state/types.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { Route } from "#proto/gen/route.ts";
import type { NetworkAttachmentConfig, PortConfig, Service, ServiceSpec } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { restrictionList } from "#proto/model/opening.ts";
import { withPolicyOf } from "#specs/policy/labels.ts";
import { deniesByDefault } from "#specs/policy/workload.ts";
import {
  liftedBy,
  lostAddressFinder,
  type Opening,
  type Part,
  protectionOf,
  routeFinder,
  serviceOpenings,
} from "./openings.ts";

type Keep = (former: ServiceSpec, present: ServiceSpec, lifted: readonly Opening[], tx: ReadTx) => ServiceSpec;

const keepNetworks: Keep = (former, present, _, tx) => {
  const { networks } = present.task!;
  const spec = { ...former, task: { ...former.task!, networks } };
  const driver = tx.get("network", networks[0]!.target)?.spec?.driver;
  return driverProperties(driver).interfaces === "none" ? { ...spec, ports: [], routes: [] } : spec;
};

const keepAddresses: Keep = (former, present) => {
  const lostBy = lostAddressFinder(present.ports);
  const onAddresses = (port: PortConfig): PortConfig[] => {
    const { allAddresses: _, ...rest } = port;
    const addresses = new Set(lostBy(port).map(({ hostIp }) => hostIp));
    return addresses.size === 0 ? [port] : [...addresses].map((hostIp) => ({ ...rest, hostIp }));
  };
  return { ...former, ports: former.ports.flatMap(onAddresses) };
};

/** The routes of a host must fit each other, so they all stay. They lead to where the former version listens. */
const keepRoutes: Keep = (former, present, lifted) => {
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

/** The policy comes first, because a network's `default: deny` only counts without an own one. */
const KEEPERS: Readonly<Record<Part, Keep>> = {
  policy: withPolicyOf,
  networks: keepNetworks,
  ports: keepAddresses,
  routes: keepRoutes,
};

/** Other services stay on their internal and denying networks. Returns the attachments without which `spec` would lose one of them. */
const sharedAttachments = (tx: ReadTx, spec: ServiceSpec, present: ServiceSpec): NetworkAttachmentConfig[] => {
  const own = new Set(spec.task!.networks.map(({ target }) => target));
  const isExclusive = (id: string): boolean =>
    driverProperties(tx.get("network", id)?.spec?.driver).interfaces === "none";
  if (own.values().some(isExclusive)) return [];
  const isApart = (other: Service): boolean =>
    !other.pendingDelete &&
    objectName(other) !== specName(present) &&
    !other.spec!.task!.networks.some(({ target }) => own.has(target));
  return present.task!.networks.filter(({ target }) => {
    const network = tx.get("network", target);
    // Without an own list, a denying network would shut out all clients.
    const mayStay = deniesByDefault(network) ? spec.task!.policy?.allowFrom !== undefined : network?.spec?.internal;
    return mayStay && !own.has(target) && tx.servicesOfNetwork(target).some(isApart);
  });
};

export const keptText = (restrictions: readonly string[]): string =>
  `the rollback keeps ${restrictionList(restrictions)}. To remove that too, apply the former settings with --allow-opening`;

export type Restricted = {
  readonly spec: ServiceSpec;
  /** Says which restrictions and networks it has taken over. Empty if there are none. */
  readonly notes: string[];
  /** What a change to `spec` still opens. */
  readonly openings: Opening[];
};

export const withRestrictionsOf = (tx: ReadTx, former: ServiceSpec, present: ServiceSpec): Restricted => {
  const before = protectionOf(tx, present);
  let spec = former;
  let openings = serviceOpenings(before, protectionOf(tx, spec));
  const kept = liftedBy(openings);
  for (const [part, keep] of Object.entries(KEEPERS)) {
    const lifted = openings.filter(({ lifts }) => lifts === part);
    if (lifted.length === 0) continue;
    spec = keep(spec, present, lifted, tx);
    openings = serviceOpenings(before, protectionOf(tx, spec));
  }
  const notes = kept.length === 0 ? [] : [keptText(kept)];
  for (const shared of sharedAttachments(tx, spec, present)) {
    spec = { ...spec, task: { ...spec.task!, networks: [...spec.task!.networks, shared] } };
    const network = objectName(tx.get("network", shared.target)!);
    notes.push(`${specName(spec)} stays on network ${network}, where it reaches services that it would otherwise lose`);
  }
  return { spec, openings, notes };
};
