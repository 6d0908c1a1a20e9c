// What a release keeps of its stack: enough to deploy it again without its files. Values of secrets are no part of that.

import { sha256 } from "#base/node/sha256.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { hasRunningTask, isMigration } from "#control-plane/orchestrator/rollout/migrations.ts";
import { onPresentNetworks } from "#control-plane/orchestrator/rollout/present-networks.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { type Release, type ReleasedService, Revision, type Service, type ServiceSpec } from "#proto/gen/types.ts";
import { specName, stackOf } from "#proto/model/object-names.ts";
import { stableSpecOf } from "#proto/model/revision.ts";

export type Content = Pick<Release, "services" | "networks" | "configs"> & { readonly revisions: readonly Revision[] };

/** The spec with the names of its networks, which outlast their ids. */
export const portableSpec = (tx: ReadTx, spec: ServiceSpec): ServiceSpec => {
  const networks = spec.task!.networks.map((config) => ({
    ...config,
    target: specName(tx.get("network", config.target)?.spec) || config.target,
  }));
  return { ...spec, task: { ...spec.task!, networks, forceUpdate: 0 } };
};

const revisionOf = (tx: ReadTx, service: Service, spec: ServiceSpec): Revision => {
  const { imagePlatforms } = service;
  const content = {
    id: "",
    meta: undefined,
    stack: stackOf(service),
    spec: portableSpec(tx, spec),
    imagePlatforms,
    bytes: 0,
  };
  const encoded = Buffer.from(Revision.encode(content).finish());
  return { ...content, id: sha256(encoded).toString("hex", 0, 16), bytes: encoded.length };
};

/** The ids of those services of a stack that are migrations. @param latest the stack's latest release */
export const migrationsOf = (tx: ReadTx, services: readonly Service[], latest: Release | undefined): Set<string> => {
  const known = new Set(latest?.services.flatMap((one) => (one.isMigration ? one.serviceId : [])));
  return new Set(services.filter((service) => isMigration(tx, service, known.has(service.id))).map(({ id }) => id));
};

/**
 * The whole stack as it is now, because several files may each deploy a part of it.
 * @param deployed the ids of the services whose candidates belong to the release. The others count with their stable revisions
 */
export const contentOf = function* (tx: ReadTx, stack: string, deployed: ReadonlySet<string>): Steps<Content> {
  const members = tx.servicesOfStack(stack).filter(({ pendingDelete }) => !pendingDelete);
  const migrations = migrationsOf(tx, members, tx.releasesOf(stack)[0]);
  const services: ReleasedService[] = [];
  const revisions: Revision[] = [];
  const networkIds = new Set<string>();
  const configs: Record<string, string> = {};
  yield* forEachInSteps(members, (service) => {
    const { id: serviceId, specVersion } = service;
    const isDeployed = deployed.has(serviceId);
    const stable = isDeployed ? undefined : onPresentNetworks(tx, stableSpecOf(service), service.spec);
    const spec = stable ?? service.spec!;
    const revision = revisionOf(tx, service, spec);
    revisions.push(revision);
    services.push({
      serviceId,
      specVersion,
      revisionId: revision.id,
      isDeployed,
      isMigration: migrations.has(serviceId),
      wasRunning: hasRunningTask(tx, serviceId),
    });
    for (const { target } of spec.task!.networks) networkIds.add(target);
    for (const { id, name } of spec.task!.container!.configs) configs[id] = name;
  });
  const networks = [...networkIds].flatMap((id) => tx.get("network", id) ?? []).filter((one) => stackOf(one) === stack);
  return { services, revisions, configs, networks: networks.map(({ spec }) => spec!) };
};
