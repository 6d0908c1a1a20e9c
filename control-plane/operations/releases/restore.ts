// `tsctl stack rollback`: turns a kept release into the input of a deployment.

import { fieldError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { someOf } from "#base/text/some-of.ts";
import { isDeclaredMigration, mayEnd } from "#control-plane/orchestrator/rollout/migrations.ts";
import {
  removedSecretOfService,
  withOwnSecrets,
  withPresentSecrets,
} from "#control-plane/scheduler/present-secrets.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { DeployStackRequest, RestoreReleaseRequest } from "#proto/gen/control.ts";
import type { FileReference, PlatformList, Release, Service, ServiceSpec, SharedFileSpec } from "#proto/gen/types.ts";
import { objectName, STACK_LABEL, specName, stackOf } from "#proto/model/object-names.ts";
import { recreateSecretCommand } from "#proto/model/recreate-secret.ts";
import { isScaledToZero } from "#proto/model/revision.ts";
import { migrationsOf } from "./content.ts";
import { historyOf, isGood } from "./history.ts";
import { refuseOtherVariables, withImagesOf } from "./images-only.ts";
import { migrationWarnings, pendingMigrations } from "./later-migrations.ts";
import { changedSince, isOpen } from "./result.ts";

/** In what the deployment of an earlier release differs from that of a file. */
export type Restored = {
  readonly number: number;
  /** By the name of a service. Its images are pinned already. */
  readonly imagePlatforms: ReadonlyMap<string, PlatformList[]>;
  /** The names of the migrations of the release, which are neither run nor pruned. */
  readonly migrations: ReadonlySet<string>;
  /** The migrations that later releases have added, and that must not start any more. */
  readonly pending: readonly Service[];
  readonly warnings: readonly string[];
};

const chooseRelease = (history: readonly Release[], { name, number }: RestoreReleaseRequest): Release => {
  const choose = `Choose one from \`tsctl stack history ${name}\` with --to`;
  const [latest, ...earlier] = history;
  if (latest === undefined)
    throw fieldError(
      "conflict",
      "stack",
      `${name} has no releases, because \`tsctl stack deploy\` has not changed it since all nodes were upgraded`,
      "Deploy its former file, or use `tsctl service rollback`",
    );
  if (number !== 0) {
    const chosen = history.find((release) => release.number === number && release.status !== "too large");
    if (chosen !== undefined) return chosen;
    throw fieldError("not_found", "release", `stack ${name} keeps no release ${number}`, choose);
  }
  // A second rollback must not bring the bad release back: two people may react to the same alert.
  if (latest.rollbackTo !== 0 && isOpen(latest))
    return history.find((one) => one.number === latest.rollbackTo) ?? latest;
  if (latest.rollbackTo !== 0 && latest.status === "succeeded")
    throw fieldError("conflict", "release", `${name} was already rolled back, to release ${latest.rollbackTo}`, choose);
  const good = earlier.find(isGood);
  if (good !== undefined) return good;
  throw fieldError("conflict", "release", `${name} keeps no good release before release ${latest.number}`, choose);
};

/** The stack's own configs, by the id of their version. Of several versions with one name, only the first gets that name back. */
const ownConfigs = (tx: ReadTx, { stack, configs }: Release): Map<string, SharedFileSpec> => {
  const byName = new Map<string, [string, SharedFileSpec]>();
  for (const [id, name] of Object.entries(configs)) {
    const file = tx.get("file", id);
    if (file !== undefined && stackOf(file) === stack && !byName.has(name))
      byName.set(name, [id, { ...file.spec!, annotations: { ...file.spec!.annotations!, name } }]);
  }
  return new Map(byName.values());
};

const presentLogin = (tx: ReadTx, login: FileReference | undefined): FileReference | undefined => {
  const file = login && tx.fileByName("secret", login.name);
  return file && { ...login!, id: file.id };
};

/** It has no replicas because its latest release says so, and not because somebody has scaled it. */
const wasStoppedByRelease = (tx: ReadTx, service: Service): boolean => {
  const released = tx.releasesOf(stackOf(service))[0]?.services.find(({ serviceId }) => serviceId === service.id);
  const spec = released?.isDeployed ? tx.get("revision", released.revisionId)?.spec : undefined;
  return isScaledToZero(service.spec!) && spec !== undefined && isScaledToZero(spec);
};

/** The kept spec with today's secrets and number of replicas. Throws TswarmError `conflict` if a secret was removed. */
const specToDeploy = (
  tx: ReadTx,
  kept: ServiceSpec,
  present: Service | undefined,
  deployedConfigs: ReadonlyMap<string, unknown>,
): ServiceSpec => {
  const spec = present ? withOwnSecrets(tx, present, kept) : { ...kept, task: withPresentSecrets(tx, kept.task) };
  const removed = removedSecretOfService(tx, spec, present?.spec);
  if (removed !== undefined)
    throw fieldError(
      "conflict",
      "release",
      `its service ${specName(kept)} needs the secret ${removed}, which was removed`,
      `Create it again with \`${recreateSecretCommand(removed, kept.annotations!.labels[STACK_LABEL] ?? "")}\``,
    );
  const container = spec.task!.container!;
  const configs = container.configs.map((config) => (deployedConfigs.has(config.id) ? { ...config, id: "" } : config));
  const registryAuth = presentLogin(tx, container.registryAuth);
  const keepsCount = present?.spec?.serviceMode === spec.serviceMode && !wasStoppedByRelease(tx, present);
  const replicas = keepsCount ? present.spec!.replicas : spec.replicas;
  return { ...spec, replicas, task: { ...spec.task!, container: { ...container, configs, registryAuth } } };
};

/** @param deployed the specs that the rollback deploys */
const secretWarnings = (tx: ReadTx, { number, services }: Release, deployed: readonly ServiceSpec[]): string[] => {
  const secretsOf = (spec: ServiceSpec | undefined): FileReference[] => spec?.task?.container?.secrets ?? [];
  const kept = new Set(
    services.flatMap((one) => secretsOf(tx.get("revision", one.revisionId)?.spec).map(({ id }) => id)),
  );
  const newer = deployed.flatMap((spec) =>
    secretsOf(spec).flatMap(({ id, name }) => (kept.has(id) ? [] : { name, service: specName(spec) })),
  );
  return [...Map.groupBy(newer, ({ name }) => name)].map(
    ([name, uses]) =>
      `secret ${name} does not return to its value of release ${number} in ${someOf(uses.map(({ service }) => service))}. ` +
      `To change it: tsctl secret rotate ${name} FILE`,
  );
};

const manualChangeWarnings = (tx: ReadTx, latest: Release, restored: Release): string[] => {
  const changed = latest === restored || !isGood(latest) ? [] : changedSince(tx, latest).map(objectName);
  if (changed.length === 0) return [];
  return [
    `the rollback also undoes a change of ${someOf(changed)} after release ${latest.number}. To undo only that, use --to ${latest.number}`,
  ];
};

/** Throws TswarmError: not_found (stack, release), conflict (no release to return to, removed secret). */
export const deploymentOfRelease = (
  tx: ReadTx,
  request: RestoreReleaseRequest,
  now: number,
): Pick<DeployStackRequest, "networks" | "files" | "services"> & { readonly restored: Restored } => {
  const history = historyOf(tx, request.name, now);
  const release = chooseRelease(history, request);
  const members = tx.servicesOfStack(request.name).filter(({ pendingDelete }) => !pendingDelete);
  const byName = new Map(members.map((service) => [objectName(service), service]));
  const migrationIds = migrationsOf(tx, members, history[0]);
  const since = history.slice(0, history.indexOf(release) + 1);
  // What has run until the next release is a server, even if a later version of it has exited with 0.
  const servers = members.filter(
    (service) =>
      since.at(-2)?.services.some(({ serviceId, wasRunning }) => serviceId === service.id && wasRunning) &&
      !isDeclaredMigration(tx, service),
  );
  for (const { id } of servers) migrationIds.delete(id);
  const kept = release.services.flatMap((one) => {
    const { spec, imagePlatforms } = tx.get("revision", one.revisionId)!;
    const name = specName(spec);
    const present = byName.get(name);
    if (request.imagesOnly && present === undefined) return [];
    const isOneNow = present !== undefined && migrationIds.has(present.id) && mayEnd({ ...present, spec });
    const isMigration = (one.isMigration || isOneNow) && !servers.includes(present!);
    // A migration gets its whole spec, because that is the one which has completed.
    const restored = request.imagesOnly && !isMigration ? withImagesOf(present!, spec!) : spec!;
    return { name, spec: restored, imagePlatforms, isMigration };
  });
  const migrations = new Set(kept.flatMap(({ name, isMigration }) => (isMigration ? name : [])));
  const configs = request.imagesOnly ? new Map<string, SharedFileSpec>() : ownConfigs(tx, release);
  const services = kept.flatMap(({ name, spec, isMigration }) => {
    // A restored migration counts as completed, which that of a failed release may never have.
    const isRestorable = release.status === "succeeded" && byName.get(name)?.spec?.serviceMode === spec.serviceMode;
    if (isMigration && !isRestorable) return [];
    // A service that is created again would wait for a migration that was removed.
    const dependsOn = spec.dependsOn.filter(
      ({ service }) => byName.has(name) || byName.has(service) || !migrations.has(service),
    );
    return specToDeploy(tx, { ...spec, dependsOn }, byName.get(name), configs);
  });
  if (!request.imagesOnly && !request.allSettings && !request.plan) refuseOtherVariables(release, services, byName);
  const imagePlatforms = new Map(kept.map((one) => [one.name, one.imagePlatforms]));
  const later = request.prune ? [] : [...byName.keys()].filter((name) => !imagePlatforms.has(name));
  const pending = pendingMigrations(
    tx,
    release,
    [...migrations, ...later].flatMap((name) => byName.get(name) ?? []),
  );
  const warnings = [
    ...(release.status === "succeeded"
      ? []
      : [`release ${release.number} has not succeeded. Its status is: ${release.status}`]),
    ...migrationWarnings(tx, since, migrationIds, pending),
    ...secretWarnings(tx, release, services),
    ...manualChangeWarnings(tx, history[0]!, release),
    ...later.map(
      (name) =>
        `service ${name} is not in release ${release.number}, and stays. To remove it: tsctl service rm ${name}`,
    ),
  ];
  const networks = release.networks.filter((spec) => {
    const present = tx.networkByName(specName(spec));
    return !request.imagesOnly && (present?.pendingDelete !== false || !sameData(present.spec, spec));
  });
  const added = pending.filter((service) => !services.some((spec) => specName(spec) === objectName(service)));
  const restored = { number: release.number, imagePlatforms, migrations, pending: added, warnings };
  return { networks, files: [...configs.values()], services, restored };
};
