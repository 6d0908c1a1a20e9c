// A stack consists of the services and networks that carry its label. A deployment is one transaction: it is applied
// completely or not at all.

import { type ErrorCode, fieldError, type Issue, TswarmError, validationError } from "#base/errors.ts";
import { sameData } from "#base/same-data.ts";
import { forEachInSteps, type Steps } from "#base/steps.ts";
import { naturalOrder } from "#base/text/natural-order.ts";
import { nameKey } from "#base/text/same-name.ts";
import type { RegistryAnswers } from "#control-plane/operations/images/images.ts";
import {
  canCoexist,
  createNetwork,
  refuseLeftBehind,
  removalInProgress,
  replaceNetwork,
  retireNetwork,
  storedNetworkSpec,
  updateIssues,
  updateNetwork,
} from "#control-plane/operations/networks/networks.ts";
import { deleteHistory } from "#control-plane/operations/releases/history.ts";
import type { Restored } from "#control-plane/operations/releases/restore.ts";
import { refuseAcmeSecret } from "#control-plane/operations/routes/acme.ts";
import { moveRouteSecrets } from "#control-plane/operations/routes/certificates.ts";
import { refuseRouteConflicts } from "#control-plane/operations/routes/checks.ts";
import { createFile, deployData, retireFile, wasRotated } from "#control-plane/operations/secrets/files.ts";
import { outlivesStack } from "#control-plane/operations/secrets/kept-secrets.ts";
import { isPaused } from "#control-plane/operations/services/rollback.ts";
import {
  createService,
  removeService,
  type ServiceInput,
  updateService,
} from "#control-plane/operations/services/services.ts";
import { foreignVolumesCheck } from "#control-plane/operations/volumes/stack-volumes.ts";
import { discountEarlierRuns, retryFailed } from "#control-plane/orchestrator/jobs/retry-failed.ts";
import { skipped } from "#control-plane/orchestrator/rollout/migrations.ts";
import { rolloutOf } from "#control-plane/orchestrator/rollout/progress.ts";
import { isCurrent } from "#control-plane/orchestrator/slot.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import type { ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import { type ReplacedTask, RolloutPhase, StackAction } from "#proto/gen/control.ts";
import type {
  Annotations,
  Network,
  NetworkSpec,
  PortConfig,
  Service,
  ServiceSpec,
  SharedFile,
  SharedFileSpec,
} from "#proto/gen/types.ts";
import { withAutoscaledCount } from "#proto/model/autoscale.ts";
import { nodeNameOr, objectName, STACK_LABEL, specName, stackOf } from "#proto/model/object-names.ts";
import { isNot } from "#proto/model/reasons.ts";
import { isGlobal } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { portDefaults } from "#specs/network/ports.ts";
import { addressChanges, type NetworkNames, networkChanges, serviceChanges } from "#specs/spec-changes.ts";
import { externalVolumesCheck } from "./external-volumes.ts";

const labelled = (annotations: Annotations | undefined, stack: string): Annotations => ({
  name: annotations?.name ?? "",
  labels: { ...annotations?.labels, [STACK_LABEL]: stack },
});

const networksOf = (tx: ReadTx, stack: string): Network[] => [...tx.all("network")].filter((n) => stackOf(n) === stack);

const refuseForeign = (kind: string, name: string, owner: string): never => {
  const whose = owner === "" ? "no stack" : `stack ${owner}`;
  throw fieldError(
    "name_conflict",
    "annotations.name",
    `${kind} ${name} already exists and belongs to ${whose}`,
    `Rename the stack, or remove that ${kind}`,
  );
};

export const actionOf = (
  kind: string,
  { id, spec }: Service | Network | SharedFile,
  action: string,
  more: Partial<StackAction> = {},
): StackAction => StackAction.fromPartial({ kind, name: specName(spec), action, id, ...more });

const deployNetwork = (tx: Tx, ctx: WriteContext, stack: string, given: NetworkSpec): StackAction => {
  const spec = { ...given, annotations: labelled(given.annotations, stack) };
  const { name } = spec.annotations;
  const existing = tx.networkByName(name);
  if (existing === undefined) return actionOf("network", createNetwork(tx, ctx, { spec }), "create");
  if (stackOf(existing) !== stack) return refuseForeign("network", name, stackOf(existing));
  const before = existing.spec!;
  const stored = storedNetworkSpec(tx, spec);
  const wanted = withAddedSubnets(stored, before);
  const isSame = sameData(wanted, before);
  const replace = (): Network => replaceNetwork(tx, ctx, existing, spec);
  if (existing.pendingDelete) {
    // The stack was removed and is deployed again while the last tasks of the previous deployment still run.
    if (!isSame && !canCoexist(existing, spec)) throw removalInProgress(tx, existing);
    if (isSame) tx.put("network", { ...existing, pendingDelete: false });
    return actionOf("network", isSame ? existing : replace(), "create");
  }
  if (isSame) return actionOf("network", existing, "unchanged");
  if (updateIssues(before, wanted).length > 0 && canCoexist(existing, spec))
    return actionOf("network", replace(), "recreate", { changes: networkChanges(before, stored) });
  updateNetwork(tx, ctx, { id: existing.id, version: existing.meta?.version ?? 0, spec: wanted });
  return actionOf("network", existing, "update", { changes: networkChanges(before, wanted) });
};

/** Keeps subnets that were added to the existing network but are not in the stack file. */
const withAddedSubnets = (spec: NetworkSpec, before: NetworkSpec): NetworkSpec => ({
  ...spec,
  ipam: [...spec.ipam, ...before.ipam.slice(spec.ipam.length)],
});

const deployFile = (
  tx: Tx,
  ctx: WriteContext,
  stack: string,
  given: SharedFileSpec,
  services: readonly Service[],
): StackAction => {
  const annotations = labelled(given.annotations, stack);
  const { name } = annotations;
  const kind = kindOfFile(given);
  const existing = tx.fileByName(kind, name);
  const spec = {
    ...given,
    annotations,
    data: existing && wasRotated(existing, given.data) ? existing.spec!.data : given.data,
  };
  if (existing === undefined) return actionOf(kind, createFile(tx, ctx, { spec }), "create");
  if (stackOf(existing) !== stack) return refuseForeign(kind, name, stackOf(existing));
  if (sameData(existing.spec, spec)) return actionOf(kind, existing, "unchanged");
  // The services of the file are deployed after this, and refer to the new version.
  return actionOf(kind, deployData(tx, ctx, existing, spec, services), "update");
};

/** Routes of services that are not in the file get the new version of a secret too. */
const renewOtherRoutes = (tx: Tx, ctx: WriteContext, former: SharedFile | undefined): void => {
  if (!former?.spec?.secret) return;
  const present = tx.fileByName("secret", specName(former.spec))!;
  if (present.id !== former.id) moveRouteSecrets(tx, former.id, present, ctx.now);
};

/** The live tasks that don't match the service's spec. */
const replacedBy = (tx: ReadTx, service: Service): ReplacedTask[] =>
  tx
    .tasksOfService(service.id)
    .filter((task) => isLive(task) && !isCurrent({ tx, service }, task))
    .map(({ name, nodeId }) => ({ name, node: nodeNameOr(tx.get("node", nodeId), "") }))
    .sort((a, b) => naturalOrder(a.name, b.name));

type StackContext = {
  readonly stack: string;
  readonly nameOf: NetworkNames;
  /** What `createService` and `updateService` need besides the spec. */
  readonly given: Omit<ServiceInput, "spec">;
};

/** It gets its earlier spec back, but neither runs now nor repeats what has failed. */
const restoreMigration = (tx: Tx, nameOf: NetworkNames, existing: Service, next: Service): StackAction => {
  const { phase } = rolloutOf({ tx, service: existing }, tx.tasksOfService(existing.id), 0);
  const isDone = next.specVersion === existing.specVersion && phase === RolloutPhase.ROLLOUT_ARRIVED;
  const written = isDone ? next : skipped(next);
  if (sameData(written, existing)) return actionOf("service", existing, "unchanged");
  tx.put("service", written);
  return actionOf("service", existing, "update", { changes: serviceChanges(nameOf, existing.spec, next.spec) });
};

const deployService = (
  tx: Tx,
  ctx: WriteContext,
  { stack, nameOf, given }: StackContext,
  wanted: ServiceSpec,
): StackAction => {
  const spec = { ...wanted, annotations: labelled(wanted.annotations, stack) };
  const { name } = spec.annotations;
  const existing = tx.serviceByName(name);
  const create = (): Service => createService(tx, ctx, { ...given, spec });
  if (existing === undefined || existing.pendingDelete) {
    const created = create();
    return actionOf("service", created, "create", { changes: serviceChanges(nameOf, undefined, created.spec) });
  }
  if (stackOf(existing) !== stack) return refuseForeign("service", name, stackOf(existing));
  const before = existing.spec!;
  if (before.serviceMode !== spec.serviceMode) {
    removeService(tx, ctx, { ref: existing.id });
    const created = create();
    const changes = serviceChanges(nameOf, before, created.spec!);
    return actionOf("service", created, "recreate", { changes, replacesTasks: true });
  }
  // `tsctl service update --force` increments forceUpdate. Stack files don't have this field, so keep its value.
  const forced = before.task?.forceUpdate ?? 0;
  const kept = spec.task === undefined ? spec : { ...spec, task: { ...spec.task, forceUpdate: forced } };
  const next = updateService(withoutWrites(tx), ctx, {
    ...given,
    id: existing.id,
    version: existing.meta?.version ?? 0,
    spec: withAutoscaledCount(kept, before.replicas),
    rollback: false,
  });
  if (given.restored?.migrations.has(name)) return restoreMigration(tx, nameOf, existing, next);
  if (!sameData(next, existing)) tx.put("service", next);
  const isNewVersion = next.specVersion !== existing.specVersion;
  if (isNewVersion && !given.restored) discountEarlierRuns(tx, next);
  const resumes = retryFailed(tx, next) || isPaused(existing) || next.rotation !== existing.rotation;
  if (sameData(next.spec, before)) return actionOf("service", existing, resumes ? "resume" : "unchanged");
  const replaced = replacedBy(tx, next);
  return actionOf("service", existing, "update", {
    changes: [...serviceChanges(nameOf, before, next.spec!), ...addressChanges(nameOf, existing.vips, next.vips)],
    replacesTasks: replaced.length > 0 || (isNewVersion && !tx.tasksOfService(existing.id).some(isLive)),
    replaced,
  });
};

/**
 * Releases the published ports that services of the stack give up, so that others can use them regardless of the order
 * in the file.
 */
const releasePorts = (tx: Tx, stack: string, specs: readonly ServiceSpec[]): void => {
  for (const spec of specs) {
    const service = tx.serviceByName(specName(spec));
    if (service === undefined || service.pendingDelete || stackOf(service) !== stack) continue;
    // A port without a number in the file keeps the one that it has.
    const isWanted = ({ protocol, published, hostIp, defaultHostIp = "" }: PortConfig): boolean =>
      spec.ports.some(
        (port) =>
          port.protocol === protocol &&
          (port.published === 0 ||
            (port.published === published &&
              portDefaults({ ...port, hostIp: port.hostIp || defaultHostIp }).hostIp === hostIp)),
      );
    const ports = service.ports.filter(isWanted);
    if (ports.length < service.ports.length) tx.put("service", { ...service, ports });
  }
};

/** The same transaction, but writes are ignored: shows the result of an update without applying it. */
const withoutWrites = (tx: Tx): Tx =>
  new Proxy(tx, {
    get: (target, key) => {
      if (key === "put") return () => undefined;
      const member = Reflect.get(target, key, target);
      return typeof member === "function" ? member.bind(target) : member;
    },
  });

/**
 * Deploys each spec of a list. Collects the issues of all specs into one error and prefixes their fields with the list
 * and index: "services[1].ports[0].published".
 */
const deployEach = function* <T, R>(list: string, specs: readonly T[], deploy: (spec: T) => R): Steps<R[]> {
  const actions: R[] = [];
  const issues: Issue[] = [];
  let code: ErrorCode | undefined;
  yield* forEachInSteps(specs, (spec, i) => {
    try {
      actions.push(deploy(spec));
    } catch (error) {
      if (!(error instanceof TswarmError) || error.issues.length === 0) throw error;
      issues.push(...error.issues.map((issue) => ({ ...issue, field: `${list}[${i}].${issue.field}` })));
      code ??= error.code;
    }
  });
  if (code !== undefined) throw validationError(code, "The stack", issues);
  return actions;
};

/** Returns a check that refuses a name if an earlier one of the same kind differs from it only in case. */
const sameNameCheck = (): ((kind: string, name: string) => void) => {
  const names = new Map<string, string>();
  return (kind, name) => {
    const key = `${kind} ${nameKey(name)}`;
    const earlier = names.get(key) ?? name;
    names.set(key, earlier);
    if (earlier === name) return;
    const reason = `${kind}s ${earlier} and ${name} count as one, because the case of names does not matter`;
    throw fieldError("name_conflict", "annotations.name", reason, "Rename one of them");
  };
};

/**
 * Creates or updates the networks, secrets, configs and services of a stack. With `prune`, removes the stack's services
 * that are not in the list. Throws the errors of createNetwork, createService and updateService; the caller must then
 * discard the transaction.
 */
export const deployStack = function* (
  tx: Tx,
  ctx: WriteContext,
  input: {
    readonly name: string;
    readonly networks: readonly NetworkSpec[];
    readonly services: readonly ServiceSpec[];
    readonly files?: readonly SharedFileSpec[];
    readonly prune: boolean;
    readonly answers?: RegistryAnswers;
    readonly restored?: Restored;
  },
): Steps<StackAction[]> {
  const { name: stack, prune, answers, restored } = input;
  if (!/^[a-zA-Z0-9][a-zA-Z0-9_-]{0,39}$/.test(stack))
    throw fieldError(
      "invalid",
      "name",
      isNot(stack, "a valid stack name"),
      "Use up to 40 letters, digits, - and _; begin with a letter or digit",
    );
  const networks = new Map([...tx.all("network")].map((network) => [network.id, network]));
  const nameOf = (id: string): string => objectName(networks.get(id) ?? tx.get("network", id) ?? { id });
  const refuseSameName = sameNameCheck();
  yield* deployEach("networks", input.networks, (spec) => refuseSameName("network", specName(spec)));
  yield* deployEach("files", input.files ?? [], (spec) => refuseSameName(kindOfFile(spec), specName(spec)));
  yield* deployEach("services", input.services, (spec) => refuseSameName("service", specName(spec)));
  const actions = yield* deployEach("networks", input.networks, (spec) => deployNetwork(tx, ctx, stack, spec));
  const existing = input.services.flatMap((spec) => tx.serviceByName(specName(spec)) ?? []);
  const formerFiles = (input.files ?? []).map((spec) => tx.fileByName(kindOfFile(spec), specName(spec)));
  actions.push(
    ...(yield* deployEach("files", input.files ?? [], (spec) => deployFile(tx, ctx, stack, spec, existing))),
  );
  // Remove services first, so that new ones can use their published ports.
  const keep = new Set([...input.services.map((s) => specName(s)), ...(restored?.migrations ?? [])]);
  const pruned = prune ? pruneServices(tx, ctx, { stack, nameOf }, keep) : [];
  for (const migration of restored?.pending ?? []) actions.push(cancelMigration(tx, ctx, migration.id));
  releasePorts(tx, stack, input.services);
  const together = new Set(existing.map(({ id }) => id));
  const given = {
    answers,
    restored,
    lastAddresses: new Map(),
    together,
    isDeployment: true,
  };
  const refuseForeignVolumes = foreignVolumesCheck(tx, stack);
  const requireExternalVolumes = externalVolumesCheck(tx, input.services);
  const deployed = yield* deployEach("services", input.services, (spec) => {
    refuseForeignVolumes(spec);
    requireExternalVolumes(spec);
    const action = deployService(tx, ctx, { stack, nameOf, given }, spec);
    return { ...action, specVersion: tx.get("service", action.id)!.specVersion };
  });
  yield* deployEach("files", formerFiles, (former) => renewOtherRoutes(tx, ctx, former));
  yield* deployEach("services", deployed, ({ id }) => refuseRouteConflicts(tx, tx.get("service", id)!));
  // The services have moved to the networks that were recreated. Nothing else may be left on the old ones.
  for (const network of networks.values())
    if (specName(network.spec) !== specName(tx.get("network", network.id)?.spec)) refuseLeftBehind(tx, network);
  // The new version may solve the problem for which services were blocked. The orchestrator checks that.
  for (const service of tx.servicesOfStack(stack))
    if (service.blocked) tx.put("service", { ...service, blocked: false });
  actions.push(...deployed, ...pruned);
  return actions;
};

/** Its next deployment gives it its replicas back. A global one has no number of replicas, and is created again. */
const cancelMigration = (tx: Tx, ctx: WriteContext, id: string): StackAction => {
  const service = tx.get("service", id)!;
  if (isGlobal(service.spec)) return actionOf("service", removeService(tx, ctx, { ref: id }), "remove");
  tx.put("service", { ...service, spec: { ...service.spec!, replicas: 0, dependsOn: [] }, updateStatus: undefined });
  const changes = [{ field: "deploy.replicas", before: String(service.spec!.replicas), after: "0" }];
  return actionOf("service", service, "update", { changes, specVersion: service.specVersion });
};

const pruneServices = (
  tx: Tx,
  ctx: WriteContext,
  { stack, nameOf }: { readonly stack: string; readonly nameOf: NetworkNames },
  keep: ReadonlySet<string | undefined>,
): StackAction[] =>
  tx
    .servicesOfStack(stack)
    .filter((s) => !s.pendingDelete && !keep.has(specName(s.spec)))
    .map((s) => {
      removeService(tx, ctx, { ref: s.id });
      return actionOf("service", s, "remove", { changes: serviceChanges(nameOf, s.spec, undefined) });
    });

const filesOf = (tx: ReadTx, stack: string): SharedFile[] =>
  [...tx.all("file")].filter((file) => stackOf(file) === stack && !file.retired);

/** Removes those of these secrets and configs that need not outlive their stack. */
const removeFiles = function* (tx: Tx, files: readonly SharedFile[]): Steps<StackAction[]> {
  const actions: StackAction[] = [];
  yield* forEachInSteps(files, (file) => {
    const isKept = outlivesStack(tx, file);
    if (!isKept) retireFile(tx, file);
    actions.push(actionOf(kindOfFile(file.spec), file, isKept ? "keep" : "remove"));
  });
  return actions;
};

/** Removes the secrets that were kept for the volumes of a removed stack, unless some of those are left. */
export const removeKeptSecrets = function* (tx: Tx, stack: string): Steps<StackAction[]> {
  if (tx.servicesOfStack(stack).some(({ pendingDelete }) => !pendingDelete)) return [];
  const rotated = filesOf(tx, stack).filter(({ rotatedDigests }) => rotatedDigests.length > 0);
  for (const file of rotated) refuseAcmeSecret(tx, file);
  return yield* removeFiles(tx, rotated);
};

/**
 * Removes the services, networks, secrets and configs of a stack, except for rotated secrets while it has volumes. They are
 * deleted when their tasks have ended. A repeated call returns those that still exist. Throws TswarmError: invalid, not_found,
 * conflict (a network is used from outside the stack).
 */
export const removeStack = function* (
  tx: Tx,
  ctx: WriteContext,
  input: { readonly name: string },
): Steps<StackAction[]> {
  // Services and networks outside of stacks match the empty name.
  if (input.name === "") throw fieldError("invalid", "name", "it is empty", "Name a stack from `tsctl stack ls`");
  const services = tx.servicesOfStack(input.name);
  const networks = networksOf(tx, input.name);
  if (services.length + networks.length === 0) {
    const kept = yield* removeKeptSecrets(tx, input.name);
    if (kept.length > 0) return kept;
    throw fieldError("not_found", "stack", `there is no stack ${JSON.stringify(input.name)}`, "See `tsctl stack ls`");
  }
  const files = filesOf(tx, input.name);
  for (const file of files) refuseAcmeSecret(tx, file);
  yield* forEachInSteps(services, ({ id }) => void removeService(tx, ctx, { ref: id }));
  yield* forEachInSteps(networks, (network) => retireNetwork(tx, network));
  const ofFiles = yield* removeFiles(tx, files);
  deleteHistory(tx, input.name);
  // Services and networks without a name gave it up for newer ones: they belong to a previous deployment.
  const isNamed = ({ spec }: Service | Network): boolean => specName(spec) !== "";
  return [
    ...services.filter(isNamed).map((service) => actionOf("service", service, "remove")),
    ...networks.filter(isNamed).map((network) => actionOf("network", network, "remove")),
    ...ofFiles,
  ];
};
