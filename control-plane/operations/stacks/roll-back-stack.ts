// Undoes the deployment of a stack: its services and networks return to what they were before.

import { TswarmError } from "#base/errors.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { refuseLeftBehind, restoreNetwork } from "#control-plane/operations/networks/networks.ts";
import { watchOpenings } from "#control-plane/operations/openings/watch.ts";
import { watchResets } from "#control-plane/operations/policy/resets.ts";
import { store } from "#control-plane/operations/references.ts";
import { refuseRouteConflicts } from "#control-plane/operations/routes/checks.ts";
import { keptSecretWarnings } from "#control-plane/operations/services/rollback.ts";
import { updateService } from "#control-plane/operations/services/services.ts";
import {
  keptText,
  type Rollback,
  routeOpeningsOf,
  withRestrictionsOf,
} from "#control-plane/orchestrator/rollout/kept-restrictions.ts";
import { skippedRunWarnings } from "#control-plane/orchestrator/rollout/migrations.ts";
import { liftedBy, networkOpenings, openingWarnings } from "#control-plane/orchestrator/rollout/openings.ts";
import { routeConflicts, withSharedCertificates } from "#control-plane/orchestrator/rollout/route-conflicts.ts";
import { rollbackTarget } from "#control-plane/orchestrator/rollout/stable-revision.ts";
import { amendStatus } from "#control-plane/orchestrator/rollout/status.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import type { RollBackStackRequest, RollBackStackResponse, StackAction } from "#proto/gen/control.ts";
import { type Network, type Service, type ServiceSpec, StableRevision } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";
import { openingRefusal } from "#proto/model/opening.ts";
import { stableRevisionOf } from "#proto/model/revision.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { restoreConfigs } from "./restore-configs.ts";
import { actionOf } from "./stacks.ts";

/** A network that the deployment has created, and the former one that has its name again. */
type Restored = { readonly network: Network; readonly former: Network };

/** The spec with its attachment on another network. Pinned addresses are only in the subnets of the present one. */
const movedSpec = (spec: ServiceSpec, { network, former }: Restored): ServiceSpec => ({
  ...spec,
  task: {
    ...spec.task!,
    networks: spec.task!.networks.map((config) =>
      config.target === network.id ? { ...config, target: former.id, ipv4: [], ipv6: [] } : config,
    ),
  },
});

const moveService = (tx: Tx, ctx: WriteContext, service: Service, restored: Restored): void => {
  const { id, meta, previousSpec } = service;
  const spec = movedSpec(service.spec!, restored);
  // The images stay the same, also if they were never pinned to a digest.
  const answers = new Map(usedImages(spec.task!.container!).map(({ image }) => [image, ""]));
  const moved = updateService(tx, ctx, { id, version: meta?.version ?? 0, spec, rollback: false, answers });
  // The network is no other version of the service.
  const stable = stableRevisionOf(service) ?? StableRevision.fromPartial({ specVersion: moved.specVersion });
  const updateStatus = moved.updateStatus && { ...moved.updateStatus, stable };
  tx.put("service", { ...moved, previousSpec, updateStatus });
};

/** Gives the previous specs the restrictions of the present ones. Returns notes for the user. */
const keepRestrictions = function* (
  tx: Tx,
  services: readonly Service[],
  restored: readonly Restored[],
): Steps<string[]> {
  const rollbacks: Rollback[] = [];
  yield* forEachInSteps(services, (service) => {
    const former = rollbackTarget(tx, service);
    if (former) rollbacks.push({ service: { ...service, spec: restored.reduce(movedSpec, service.spec!) }, former });
  });
  const ofRoutes = routeOpeningsOf(tx, rollbacks);
  const all: string[] = [];
  yield* forEachInSteps(rollbacks, (rollback) => {
    const { spec, notes } = withRestrictionsOf(tx, rollback, ofRoutes);
    if (notes.length > 0) store(tx, "service", { ...tx.get("service", rollback.service.id)!, previousSpec: spec });
    all.push(...notes);
  });
  return all;
};

/** The ids of the services whose previous routes and ports are free if all of these are rolled back. */
const returningTogether = function* (tx: Tx, services: readonly Service[]): Steps<ReadonlySet<string>> {
  const ids = new Set(services.filter(({ previousSpec }) => previousSpec !== undefined).map(({ id }) => id));
  // A service that stays keeps its routes, which may hold back another one.
  for (let before = 0; before !== ids.size;) {
    before = ids.size;
    yield* forEachInSteps(services, (service) => {
      const target = ids.has(service.id) ? rollbackTarget(tx, service) : undefined;
      if (target && routeConflicts(tx, withSharedCertificates(tx, target, ids), ids).length > 0) ids.delete(service.id);
    });
  }
  return ids;
};

/**
 * Returns updated services to their previous specs and recreated networks to their former ones. Other services on these
 * networks move with them. Services and networks for which that is not possible stay as they are, with a warning. Services
 * that were changed since the deployment, for example by an automatic rollback, keep their version. Without `allowOpening`,
 * all keep their restrictions.
 */
export const rollBackStack = function* (
  tx: Tx,
  ctx: WriteContext,
  { networks, services, releaseId = "", allowOpening }: RollBackStackRequest,
): Steps<RollBackStackResponse> {
  const actions: StackAction[] = [];
  const warnings: string[] = [];
  const attempt = (kind: "network" | "service", object: Network | Service, work: () => void): void => {
    try {
      work();
      actions.push(actionOf(kind, object, "roll back"));
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      warnings.push(`${kind} ${objectName(object)} was not rolled back: ${error.message}`);
    }
  };
  const resets = watchResets(
    tx,
    Object.keys(services)
      .flatMap((id) => tx.get("service", id) ?? [])
      .map(objectName),
  );
  const openings = watchOpenings(tx, {
    networks: networks.flatMap((id) => tx.get("network", id) ?? []).map(objectName),
    services: [
      ...Object.keys(services).flatMap((id) => tx.get("service", id) ?? []),
      ...networks.flatMap((id) => tx.servicesOfNetwork(id)),
    ].map(objectName),
  });
  const restored: Restored[] = [];
  for (const network of networks.map((id) => tx.get("network", id))) {
    if (network?.former === undefined || network.pendingDelete) continue;
    const kept = allowOpening ? [] : liftedBy(networkOpenings(network, { ...network, spec: network.former.spec }));
    if (kept.length > 0) warnings.push(keptText(kept));
    else attempt("network", network, () => restored.push({ network, former: restoreNetwork(tx, network) }));
  }
  const unchanged = Object.entries(services).flatMap(([id, specVersion]) => {
    const service = tx.get("service", id);
    return service === undefined || service.pendingDelete || service.specVersion !== specVersion ? [] : service;
  });
  warnings.push(...unchanged.flatMap((service) => keptSecretWarnings(tx, service)));
  if (!allowOpening) warnings.push(...new Set(yield* keepRestrictions(tx, unchanged, restored)));
  const deployed = unchanged.map(({ id }) => tx.get("service", id)!);
  const together = yield* returningTogether(tx, deployed);
  yield* forEachInSteps(deployed, (service) => {
    const { id } = service;
    const input = { id, version: service.meta?.version ?? 0, spec: undefined, rollback: true };
    attempt("service", service, () => {
      const undone = updateService(tx, ctx, together.has(id) ? { ...input, together } : input);
      const message = service.updateStatus?.message || "the deployment of its stack has failed";
      warnings.push(...skippedRunWarnings(undone));
      if (undone.updateStatus) amendStatus(tx, undone, { message });
    });
  });
  yield* forEachInSteps([...together], (id) => refuseRouteConflicts(tx, tx.get("service", id)!));
  for (const one of restored) {
    const others = tx.servicesOfNetwork(one.network.id).filter(({ pendingDelete }) => !pendingDelete);
    yield* forEachInSteps([...others], (service) => {
      moveService(tx, ctx, service, one);
      actions.push(actionOf("service", service, "move"));
    });
    refuseLeftBehind(tx, one.network);
  }
  yield* forEachInSteps(Object.keys(services), (id) => restoreConfigs(tx, tx.get("service", id)));
  const release = tx.get("release", releaseId);
  if (release?.services.length) tx.put("release", { ...release, status: "rolled back" });
  const opened = openings();
  // A service that could not be rolled back may take over a restricted path.
  const lifted = allowOpening ? [] : liftedBy(opened);
  if (lifted.length > 0) {
    const command = `tsctl stack rollback --allow-opening ${stackOf(deployed[0] ?? restored[0]!.former)}`;
    throw openingRefusal("rollback", lifted, `If you mean that, run \`${command}\``);
  }
  return { actions, warnings: [...warnings, ...openingWarnings("rollback", opened), ...resets()] };
};
