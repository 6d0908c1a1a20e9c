// Compares services and networks before and after an operation.
import {
  networkOpenings,
  type Opening,
  openingTexts,
  type Protection,
  protectionOf,
  serviceOpenings,
} from "#control-plane/orchestrator/rollout/openings.ts";
import { isIrreversible, rollbackTarget } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import { FailureAction, type Service, UpdateState } from "#proto/gen/types.ts";
import { hasCanary, isCanaryDue } from "#proto/model/canary.ts";
import { specName } from "#proto/model/object-names.ts";
import { routeKey } from "#proto/model/route.ts";
import { type FormerOf, matchOpenings } from "./matches.ts";
import { candidatesFor, predecessorFinder } from "./predecessors.ts";

type Watched = {
  readonly networks: readonly string[];
  readonly services: readonly string[];
  /** Of the services, if some may be new. */
  readonly stack?: string;
  /** The services are all that the stack should have. */
  readonly isWhole?: boolean;
};

/** A route keeps its restrictions when it moves to another service. */
const withMovedRoutes = (before: Protection, after: Protection, former: ReadonlyMap<string, Route>): Protection => {
  const moved = after.spec.routes.flatMap((route) => former.get(routeKey(route)) ?? []);
  const restricted = moved.filter(({ allowFrom, basicAuth }) => allowFrom.length > 0 || basicAuth);
  return { ...before, spec: { ...before.spec, routes: [...new Set([...before.spec.routes, ...restricted])] } };
};

const inPlaceOf = (before: Protection, after: Protection): Protection => {
  const [former, name] = [before.workload.name, after.workload.name];
  return former === name
    ? after
    : { ...after, workload: { ...after.workload, name: `${name} (in place of ${former})` } };
};

/**
 * Remembers the services and networks with these names. The returned function compares them with what has their names
 * then, so it also covers those that were recreated. A new service is compared with the one whose place it takes.
 */
export const watchOpenings = (tx: ReadTx, watched: Watched): ((created?: Service) => Opening[]) => {
  const { stack = "", isWhole = false } = watched;
  const isPresent = ({ pendingDelete }: { readonly pendingDelete: boolean }): boolean => !pendingDelete;
  const networks = watched.networks.flatMap((name) => tx.networkByName(name) ?? []).filter(isPresent);
  const services = watched.services.map((name) => {
    const service = tx.serviceByName(name);
    return { name, own: service && isPresent(service) ? protectionOf(tx, service.spec!) : undefined };
  });
  const candidates = candidatesFor(tx, watched.services, stack, isWhole);
  const all = [...candidates.map(({ protection }) => protection), ...services.flatMap(({ own }) => own ?? [])];
  const routes = new Map(all.flatMap(({ spec }) => spec.routes.map((route) => [routeKey(route), route])));
  return (created) => {
    const predecessorOf = predecessorFinder(tx, candidates);
    const changed = new Map(services.map(({ name, own }) => [tx.serviceByName(name)?.id ?? "", own]));
    // Its name may have been generated.
    if (created) changed.set(created.id, undefined);
    const formerOf: FormerOf = (service) => (changed.has(service.id) ? changed.get(service.id) : service);
    const openingsOf = ({ id, spec }: Service): Opening[] => {
      const after = protectionOf(tx, spec!);
      const before = changed.get(id) ?? predecessorOf(spec!);
      const compared = before ?? { ...after, spec: { ...spec!, routes: [] } };
      return [
        ...serviceOpenings(withMovedRoutes(compared, after, routes), inPlaceOf(compared, after)),
        ...matchOpenings(tx, before?.workload, after.workload, formerOf),
      ];
    };
    return [
      ...networks.flatMap((before) => networkOpenings(before, tx.networkByName(specName(before.spec))!)),
      ...[...changed.keys()].flatMap((id) => tx.get("service", id) ?? []).flatMap(openingsOf),
    ];
  };
};

const openingsOfFailure = (tx: ReadTx, service: Service): Opening[] => {
  const isAsked = service.spec!.update?.failureAction === FailureAction.FAILURE_ROLLBACK;
  const rollsBack = isAsked || isCanaryDue(service) || hasCanary(service);
  if (!rollsBack || updateStateOf(service) !== UpdateState.UPDATE_UPDATING || isIrreversible(tx, service)) return [];
  const target = rollbackTarget(tx, service);
  if (target === undefined) return [];
  const [before, after] = [protectionOf(tx, service.spec!), protectionOf(tx, target)];
  return [...serviceOpenings(before, after), ...matchOpenings(tx, before.workload, after.workload)];
};

/** No command may be waiting when an update fails, so the one that begins it says what a rollback would open. */
export const automaticRollbackWarnings = (tx: ReadTx, services: readonly Service[]): string[] => {
  const openings = services.flatMap((service) => openingsOfFailure(tx, service));
  return openingTexts("rollback", openings).map((text) => `if the update fails, its automatic rollback ${text}`);
};
