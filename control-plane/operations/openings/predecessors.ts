// Finds the service whose place a new one takes. No request says so, but the two have something in common.
import { type Protection, protectionOf } from "#control-plane/orchestrator/rollout/openings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Network, Service, ServiceSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { specName, stackOf } from "#proto/model/object-names.ts";
import { routeKey } from "#proto/model/route.ts";
import { withoutDigest } from "#proto/model/used-images.ts";
import { splitName } from "#specs/image-filters.ts";

export type Candidate = { readonly id: string; readonly protection: Protection };

const imageOf = ({ task }: ServiceSpec): string =>
  `image ${splitName(withoutDigest(task!.container!.image)).repository}`;

const volumesOf = ({ task }: ServiceSpec): string[] =>
  task!.container!.mounts.filter(isLocalVolume).map(({ source, target }) => `volume ${source}:${target}`);

/** Services that run side by side often share an image or a volume, so only both together count for them. */
const traitsOfRunning = (spec: ServiceSpec): string[] => volumesOf(spec).map((volume) => `${imageOf(spec)} ${volume}`);

/** The most telling first. */
const traitsOf = (spec: ServiceSpec): string[] => [
  `name ${specName(spec)}`,
  ...spec.routes.map((route) => `route ${routeKey(route)}`),
  ...spec.ports.flatMap(({ published, protocol }) => (published ? `port ${published}/${protocol}` : [])),
  ...traitsOfRunning(spec),
  ...volumesOf(spec),
  imageOf(spec),
];

/** The services of the stack's latest release that no longer exist. Their specs have the names of networks. */
const deletedOf = (tx: ReadTx, stack: string): Candidate[] =>
  (tx.releasesOf(stack)[0]?.services ?? []).flatMap(({ serviceId, revisionId }) => {
    const spec = tx.get("service", serviceId) ? undefined : tx.get("revision", revisionId)?.spec;
    return spec ? { id: serviceId, protection: protectionOf(tx, spec, (name) => tx.networkByName(name)) } : [];
  });

/** Whether the stack has not been removed as a whole. Docker's client prunes all renamed services first, but no network. */
const lasts = (tx: ReadTx, stack: string, services: readonly Service[]): boolean => {
  const networks = services.flatMap(({ spec }) =>
    spec!.task!.networks.flatMap(({ target }) => tx.get("network", target) ?? []),
  );
  const isLasting = (part: Service | Network): boolean => stackOf(part) === stack && !part.pendingDelete;
  return tx.releasesOf(stack).length > 0 || [...services, ...networks].some(isLasting);
};

/**
 * The removed services that those with these names may replace. Read them before the change.
 * @param isWhole the names are the whole stack, so its other services are candidates too
 */
export const candidatesFor = (tx: ReadTx, names: readonly string[], stack: string, isWhole: boolean): Candidate[] => {
  const listed = new Set(names);
  const services = stack === "" ? [] : tx.servicesOfStack(stack);
  // Otherwise a refusal would depend on how fast the tasks of a removed stack end.
  if (!lasts(tx, stack, services)) return [];
  const leaving = services.filter(({ spec, pendingDelete }) => {
    const name = specName(spec);
    return name !== "" && (pendingDelete || (isWhole && !listed.has(name)));
  });
  return [...deletedOf(tx, stack), ...leaving.map(({ id, spec }) => ({ id, protection: protectionOf(tx, spec!) }))];
};

/** Call it after the change. */
export const predecessorFinder = (
  tx: ReadTx,
  candidates: readonly Candidate[],
): ((spec: ServiceSpec) => Protection | undefined) => {
  const byTrait = new Map<string, Protection>();
  for (const { id, protection } of candidates) {
    const keepsRunning = tx.get("service", id)?.pendingDelete === false;
    for (const trait of (keepsRunning ? traitsOfRunning : traitsOf)(protection.spec)) byTrait.set(trait, protection);
  }
  return (spec) => traitsOf(spec).flatMap((trait) => byTrait.get(trait) ?? [])[0];
};
