// Compares services and networks before and after an operation.
import { automaticRollbackOf } from "#control-plane/orchestrator/rollout/kept-restrictions.ts";
import {
  networkOpenings,
  type Opening,
  openingsBesideRoutes,
  openingTexts,
  type Protection,
  partialOf,
  protectionOf,
  routeOpenings,
  routesBeside,
} from "#control-plane/orchestrator/rollout/openings.ts";
import { rollbackTarget } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { updateStateOf } from "#control-plane/orchestrator/rollout/status.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { FailureAction, type Service, type ServiceSpec, UpdateState } from "#proto/gen/types.ts";
import { hasCanary, isCanaryDue } from "#proto/model/canary.ts";
import { specName, stackOf } from "#proto/model/object-names.ts";
import { failureActionOf } from "#specs/update-policy.ts";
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

const isPresent = ({ pendingDelete }: { readonly pendingDelete: boolean }): boolean => !pendingDelete;

/** The services whose routes may change. A deployment also removes services that it does not name. */
const servicesAround = (tx: ReadTx, { services: names, stack = "" }: Watched): Service[] => {
  const named = names.flatMap((name) => tx.serviceByName(name) ?? []);
  const stacks = [...new Set([stack, ...named.map(stackOf)])].filter((name) => name !== "");
  const services = new Set([...named, ...stacks.flatMap((name) => tx.servicesOfStack(name))]);
  return [...services].filter(isPresent);
};

const specsOf = (services: readonly Service[]): ServiceSpec[] => services.map(({ spec }) => spec!);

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
  const networks = watched.networks.flatMap((name) => tx.networkByName(name) ?? []).filter(isPresent);
  const services = watched.services.map((name) => {
    const service = tx.serviceByName(name);
    return { name, own: service && isPresent(service) ? protectionOf(tx, service.spec!) : undefined };
  });
  const candidates = candidatesFor(tx, watched.services, stack, isWhole);
  const around = servicesAround(tx, watched);
  const openingsOfRoutes = (): Opening[] => {
    const present = servicesAround(tx, watched);
    const [before, after] = [specsOf(around), specsOf(present)];
    const others = routesBeside(tx, [...before, ...after], new Set([...around, ...present].map(({ id }) => id)));
    const removed = candidates.map(({ protection }) => protection.spec);
    return routeOpenings([...before, others], [...after, others], removed);
  };
  return (created) => {
    const predecessorOf = predecessorFinder(tx, candidates);
    const changed = new Map(services.map(({ name, own }) => [tx.serviceByName(name)?.id ?? "", own]));
    // Its name may have been generated.
    if (created) changed.set(created.id, undefined);
    const formerOf: FormerOf = (service) => (changed.has(service.id) ? changed.get(service.id) : service);
    const openingsOf = ({ id, spec }: Service): Opening[] => {
      const after = protectionOf(tx, spec!);
      const before = changed.get(id) ?? predecessorOf(spec!);
      return [
        ...(before ? openingsBesideRoutes(before, inPlaceOf(before, after)) : []),
        ...matchOpenings(tx, before?.workload, after.workload, formerOf),
      ];
    };
    return [
      ...networks.flatMap((before) => networkOpenings(before, tx.networkByName(specName(before.spec))!)),
      ...[...changed.keys()].flatMap((id) => tx.get("service", id) ?? []).flatMap(openingsOf),
      ...openingsOfRoutes(),
    ];
  };
};

/** What other routes take over when these services go. Call it before their removal. */
export const removalOpenings = (tx: ReadTx, services: readonly Service[]): Opening[] => {
  const specs = specsOf(services.filter(isPresent));
  const others = routesBeside(tx, specs, new Set(services.map(({ id }) => id)));
  return routeOpenings([...specs, others], [others]);
};

const openingsOfFailure = (tx: ReadTx, service: Service): Opening[] => {
  const isAsked = failureActionOf(service) === FailureAction.FAILURE_ROLLBACK;
  const rollsBack = isAsked || isCanaryDue(service) || hasCanary(service);
  if (!rollsBack || updateStateOf(service) !== UpdateState.UPDATE_UPDATING) return [];
  const target = rollbackTarget(tx, service);
  if (target === undefined) return [];
  const { spec, openings } = automaticRollbackOf(tx, { service, former: target });
  const [before, after] = [protectionOf(tx, service.spec!), protectionOf(tx, spec)];
  return [...partialOf(openings), ...matchOpenings(tx, before.workload, after.workload)];
};

/** No command may be waiting when an update fails, so the one that begins it says what a rollback would open. */
export const automaticRollbackWarnings = (tx: ReadTx, services: readonly Service[]): string[] => {
  const openings = services.flatMap((service) => openingsOfFailure(tx, service));
  return openingTexts("rollback", openings).map((text) => `if the update fails, its automatic rollback ${text}`);
};
