// Names what becomes more open when a spec replaces another one. Updates, deployments, removals and rollbacks ask here.

import { firstOf } from "#base/errors.ts";
import { getsUserNamespace } from "#control-plane/scheduler/user-namespaces.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { bridgeOptions } from "#net/model/driver-options.ts";
import { PolicyMode, type PolicyRule, type Workload } from "#proto/gen/policy.ts";
import type { Route } from "#proto/gen/route.ts";
import { type ContainerSpec, type Network, type PortConfig, ServiceSpec } from "#proto/gen/types.ts";
import { forbidsNewPrivileges } from "#proto/model/container.ts";
import { specName } from "#proto/model/object-names.ts";
import type { Change } from "#proto/model/opening.ts";
import { routeKey, routesOf } from "#proto/model/route.ts";
import { plainCapability } from "#specs/container/container.ts";
import { seccompSetting } from "#specs/container/seccomp-profile.ts";
import { isEncrypted } from "#specs/network/encrypted-network.ts";
import { DIRECTION_NAMES, DIRECTIONS, ruleText } from "#specs/policy/rule-text.ts";
import { widerRules } from "#specs/policy/wider-rules.ts";
import { deniesByDefault, type NetworkOf, workloadOfService } from "#specs/policy/workload.ts";

/** The part of a spec that holds a restriction. */
export type Part = "policy" | "networks" | "ports" | "routes";

export type Opening = {
  readonly verb: "removes" | "adds";
  /** Whoever sees the changed object may read it. */
  readonly what: string;
  /** A better text, for those who may see this stack too. */
  readonly inFull?: { readonly stack: string; readonly what: string };
  /** A port or right that a user has to write down. Only a rollback reports it, since nobody has written down what that changes. */
  readonly isExplicit?: true;
  /** Set if a whole restriction of access goes, which needs --allow-opening. All other openings are warnings. */
  readonly lifts?: Part;
  /** Of the route that has the restriction. */
  readonly host?: string;
};

const removes = (what: string): Opening => ({ verb: "removes", what });
const lifts = (part: Part, what: string): Opening => ({ verb: "removes", what, lifts: part });
const adds = (what: string): Opening => ({ verb: "adds", what });
const grants = (what: string): Opening => ({ verb: "adds", what, isExplicit: true });

/** A spec with what protects it from outside. Read it before a transaction changes the networks. */
export type Protection = {
  readonly spec: ServiceSpec;
  readonly workload: Workload;
  readonly hasUserNamespace: boolean;
  /** None of its networks leads outside. */
  readonly isInternal: boolean;
};

export const protectionOf = (
  tx: ReadTx,
  spec: ServiceSpec,
  networkOf: NetworkOf = (id) => tx.get("network", id),
): Protection => {
  const networks = (spec.task?.networks ?? []).map(({ target }) => networkOf(target)?.spec);
  return {
    spec,
    workload: workloadOfService({ id: "", spec }, networkOf),
    hasUserNamespace: getsUserNamespace(tx, spec.task),
    isInternal: networks.length > 0 && networks.every((network) => network?.internal || network?.driver === "none"),
  };
};

const missingIn = (list: readonly string[], items: readonly string[]): string[] => {
  const known = new Set(list);
  return items.filter((item) => !known.has(item));
};

/** The names of the settings that are on. */
const namesOf = (settings: Readonly<Record<string, boolean>>): string[] =>
  Object.keys(settings).filter((name) => settings[name]);

const policyOpenings = (before: Protection, after: Protection): Opening[] => {
  const { name, policy } = after.workload;
  const former = before.workload.policy;
  if (former === undefined || former.mode === PolicyMode.POLICY_AUDIT) return [];
  const ofLists = DIRECTIONS.flatMap((direction): Opening[] => {
    const [old, next] = [former[direction], policy?.[direction]];
    const list = `${DIRECTION_NAMES[direction].key} of ${name}`;
    if (old === undefined) return [];
    if (next !== undefined)
      return widerRules(old.rules, next.rules).map((rule) => adds(`"${ruleText(rule)}" to ${list}`));
    const wasOwn = before.spec.task?.policy?.[direction] !== undefined;
    return [wasOwn ? lifts("policy", list) : lifts("networks", `\`default: deny\` for ${name}`)];
  });
  const isAudited = policy?.mode === PolicyMode.POLICY_AUDIT;
  return isAudited ? [...ofLists, lifts("policy", `the enforcement of the policy of ${name}`)] : ofLists;
};

const wildcardFor = (host: string): string => host.replace(/^[^.]+/, "*");

/**
 * Finds the route that answers for a host and path. The proxy uses a wildcard only for hosts without routes. Here it also
 * answers for the paths that a host leaves unserved, so a host can't leave or join it unnoticed, path by path.
 */
export const routeFinder = (routes: readonly Route[]): ((place: Route) => Route | undefined) => {
  // Of two routes for one place, the first counts.
  const byPlace = new Map(routes.toReversed().map((route) => [route.host + route.path, route]));
  const longest = (parts: readonly string[]): Route | undefined =>
    parts.flatMap((_, i) => byPlace.get(parts.slice(0, i + 1).join("/")) ?? []).at(-1);
  return ({ host, path }) => longest((host + path).split("/")) ?? longest((wildcardFor(host) + path).split("/"));
};

/**
 * The routes that all other services have for the hosts of these specs. They may belong to stacks that the caller can't
 * see, so the result does not name them.
 * @param own the ids of the services that the specs stand for
 */
export const routesBeside = (tx: ReadTx, specs: readonly ServiceSpec[], own: ReadonlySet<string>): ServiceSpec => {
  const hosts = new Set(specs.flatMap(({ routes }) => routes.flatMap(({ host }) => [host, wildcardFor(host)])));
  const others = new Set([...hosts].flatMap((host) => tx.servicesByHost(host)).filter(({ id }) => !own.has(id)));
  const routes = [...others].flatMap(routesOf).filter(({ host }) => hosts.has(host));
  return { ...ServiceSpec.fromPartial({ annotations: { name: "another service" } }), routes };
};

const sourcesOf = ({ allowFrom }: Route): PolicyRule[] => allowFrom.map((peer) => ({ peer, ports: [] }));

const routesIn = (specs: readonly ServiceSpec[]): Route[] => specs.flatMap(({ routes }) => routes);

const ownersOf = (specs: readonly ServiceSpec[]): Map<Route, string> =>
  new Map(specs.flatMap((spec) => spec.routes.map((route) => [route, specName(spec)])));

/** Where the answer for these routes may change: at their own paths, and at those of the wildcard for each host. */
const placesOf = (routes: readonly Route[]): Route[] => {
  const byHost = Map.groupBy(routes, ({ host }) => host);
  const ofWildcard = (host: string): Route[] => (byHost.get(wildcardFor(host)) ?? []).map((one) => ({ ...one, host }));
  return [...routes, ...byHost.keys().flatMap(ofWildcard)];
};

/**
 * Compares the routes that serve each host and path. A restricted path also opens if another route takes over.
 * @param removed services that went earlier. They count only for unserved paths: the others were compared at the removal
 */
export const routeOpenings = (
  before: readonly ServiceSpec[],
  after: readonly ServiceSpec[],
  removed: readonly ServiceSpec[] = [],
): Opening[] => {
  const [former, owners] = [ownersOf([...before, ...removed]), ownersOf(after)];
  const finderOf = (specs: readonly ServiceSpec[]): ReturnType<typeof routeFinder> => routeFinder(routesIn(specs));
  const [findOld, findNext, findGone] = [finderOf(before), finderOf(after), finderOf(removed)];
  return placesOf([...owners.keys(), ...former.keys()]).flatMap((place) => {
    const [old, next] = [[findOld(place), findGone(place)].find((one) => one && !one.redirect), findNext(place)];
    const route = `route ${routeKey(place)}`;
    if (next === undefined || next.redirect) return [];
    const added = grants(`${route} to ${owners.get(next)}`);
    if (old === undefined) return [added];
    // A TLS route that stays keeps all its connections, because the proxy can't see their paths.
    if (old.scheme === "tls" && next.scheme === "http" && findNext(old)?.scheme === "tls") return [added];
    // Whoever edits a route sees its users and addresses. The author of another route may not know of them.
    const isEdited = routeKey(next) === routeKey(old);
    const where = isEdited ? "" : ` (where ${routeKey(next)} would replace ${routeKey(old)})`;
    const loses = (option: string): Opening => ({
      ...lifts("routes", `${option} of ${route}${where}`),
      host: old.host,
    });
    const hasOtherUsers = Boolean(old.basicAuth) && old.basicAuth !== next.basicAuth;
    const ofOptions = [
      former.get(old) !== owners.get(next) && added,
      old.scheme !== "http" && next.scheme === "http" && loses("HTTPS"),
      hasOtherUsers &&
        (next.basicAuth && isEdited
          ? grants(`the users of secret ${next.basicAuth} to ${route}`)
          : loses("basic_auth")),
      !old.stripPath && Boolean(next.stripPath) && grants(`strip_path to ${route}`),
    ].filter((opening) => opening !== false);
    if (old.allowFrom.length === 0) return ofOptions;
    const wider = widerRules(sourcesOf(old), sourcesOf(next));
    if (next.allowFrom.length === 0 || (wider.length > 0 && !isEdited)) return [...ofOptions, loses("allow_from")];
    return [...ofOptions, ...wider.map(({ peer }) => adds(`${peer} to allow_from of ${route}`))];
  });
};

const targetOf = ({ target, protocol }: PortConfig): string => `${target}/${protocol}`;
const numberOf = ({ published, protocol }: PortConfig): string => `${published}/${protocol}`;

/** Finds the former ports whose addresses a port on all addresses gives up: those with its target, or else with its number. */
export const lostAddressFinder = (before: readonly PortConfig[]): ((port: PortConfig) => PortConfig[]) => {
  const [byTarget, byNumber] = [Map.groupBy(before, targetOf), Map.groupBy(before, numberOf)];
  return (port) => {
    const former = byTarget.get(targetOf(port)) ?? (port.published === 0 ? [] : (byNumber.get(numberOf(port)) ?? []));
    return port.hostIp === "" && former.every(({ hostIp }) => hostIp !== "") ? former : [];
  };
};

const portOpenings = ({ spec: before }: Protection, { spec: after }: Protection): Opening[] => {
  const [byTarget, lostBy] = [Map.groupBy(before.ports, targetOf), lostAddressFinder(before.ports)];
  const name = specName(after);
  return after.ports.flatMap((port) => {
    const [lost] = lostBy(port);
    if (lost !== undefined) return [lifts("ports", `host_ip ${lost.hostIp} of port ${port.target} of ${name}`)];
    const asOpen = (byTarget.get(targetOf(port)) ?? []).filter(({ hostIp }) => hostIp === "" || hostIp === port.hostIp);
    if (asOpen.some(({ published, mode }) => published === port.published && mode === port.mode)) return [];
    return [grants(`a published port for ${port.target} to ${name}`)];
  });
};

const restrictionsOf = (container: ContainerSpec): string[] => [
  ...namesOf({
    read_only: container.readOnly,
    "the user other than root": !/^(root|0|)(:|$)/.test(container.user),
    "no-new-privileges": container.securityOpts.some(forbidsNewPrivileges),
    "the AppArmor profile": container.securityOpts.some((option) => /^apparmor[:=](?!unconfined$)/.test(option)),
  }),
  ...container.capDrop.map((name) => `cap_drop ${plainCapability(name)}`),
];

const rightsOf = (container: ContainerSpec): string[] => [
  ...namesOf({
    privileged: container.privileged,
    "`pid: host`": container.pidMode === "host",
    "`ipc: host`": container.ipcMode === "host",
    "`uts: host`": container.utsMode === "host",
    "`cgroup: host`": container.cgroupMode === "host",
    "another seccomp profile": seccompSetting(container.securityOpts) !== "builtin",
    "a device": container.devices.length + container.deviceRules.length > 0,
  }),
  ...container.securityOpts.filter((option) => /^(apparmor|systempaths)[:=]unconfined$/.test(option)),
  ...container.capAdd.map((name) => `cap_add ${plainCapability(name)}`),
  ...container.mounts.filter(({ type }) => type === "bind").map(({ source }) => `a bind mount of ${source}`),
];

const containerOpenings = (before: Protection, after: Protection): Opening[] => {
  const [old, next] = [before.spec.task?.container, after.spec.task?.container];
  if (old === undefined || next === undefined) return [];
  const { name } = after.workload;
  const dropsAll = next.capDrop.map(plainCapability).includes("ALL");
  const kept = restrictionsOf(dropsAll ? { ...next, capDrop: old.capDrop } : next);
  const readOnly = new Set(old.mounts.filter((mount) => mount.readOnly).map(({ target }) => target));
  const writable = next.mounts.filter((mount) => !mount.readOnly && readOnly.has(mount.target));
  const lost = [
    ...namesOf({ "the user namespace": before.hasUserNamespace && !after.hasUserNamespace }),
    ...missingIn(kept, restrictionsOf(old)),
    ...writable.map(({ target }) => `read_only of mount ${target}`),
  ];
  return [
    ...lost.map((what) => removes(`${what} of ${name}`)),
    ...missingIn(rightsOf(old), rightsOf(next)).map((what) => grants(`${what} to ${name}`)),
  ];
};

const attachmentOpenings = (before: Protection, { workload, isInternal }: Protection): Opening[] => [
  ...(before.isInternal && !isInternal
    ? [lifts("networks", `the limit of ${workload.name} to internal networks`)]
    : []),
  ...missingIn(before.workload.networks, workload.networks).map((network) =>
    grants(`network ${network} to ${workload.name}`),
  ),
];

export const openingsBesideRoutes = (before: Protection, after: Protection): Opening[] =>
  [policyOpenings, portOpenings, attachmentOpenings, containerOpenings].flatMap((compare) => compare(before, after));

export const serviceOpenings = (before: Protection, after: Protection): Opening[] => [
  ...openingsBesideRoutes(before, after),
  ...routeOpenings([before.spec], [after.spec]),
];

const networkRestrictionsOf = (network: Network): string[] =>
  namesOf({
    "`default: deny`": deniesByDefault(network),
    "`internal`": network.spec?.internal === true,
    "the encryption": isEncrypted(network),
    "`enable_icc: false`": !bridgeOptions(network.spec?.options ?? {}).icc,
  });

export const networkOpenings = (before: Network, after: Network): Opening[] =>
  missingIn(networkRestrictionsOf(after), networkRestrictionsOf(before)).map((what) =>
    lifts("networks", `${what} of network ${specName(after.spec)}`),
  );

/** One text for each verb, such as "removes allow_from of db". */
export const openingTexts = (change: Change, openings: readonly Opening[]): string[] => {
  const reported = openings.filter(({ isExplicit }) => !isExplicit || change === "rollback");
  return [...Map.groupBy(reported, ({ verb }) => verb)].map(([verb, same]) => {
    const list = firstOf([...new Set(same.map(({ what }) => what))], "more").join(", ");
    return `${verb} ${list}`;
  });
};

/** The whole restrictions that go, such as "allow_from of db". */
export const liftedBy = (openings: readonly Opening[]): string[] => [
  ...new Set(openings.flatMap(({ lifts, what }) => (lifts ? what : []))),
];

/** The openings that need no permission. */
export const partialOf = (openings: readonly Opening[]): Opening[] => openings.filter(({ lifts }) => !lifts);

/** Sentences such as "this rollback removes read_only of db". */
export const openingWarnings = (change: Change, openings: readonly Opening[]): string[] =>
  openingTexts(change, partialOf(openings)).map((text) => `this ${change} ${text}`);
