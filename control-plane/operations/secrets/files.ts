// Secrets and configs. Their data never changes: a new version is a new object with the same name, and services refer to
// a version by its id. So a file that a deployment changes is rolled out like any other change.

import { fieldError, throwIfInvalid } from "#base/errors.ts";
import { sha256 } from "#base/node/sha256.ts";
import { sameData } from "#base/same-data.ts";
import { isSameName } from "#base/text/same-name.ts";
import { checkReceiverRotation, refuseReceiverSecret } from "#control-plane/operations/cluster/alerts.ts";
import { refuseBackupSecret } from "#control-plane/operations/cluster/backup-settings.ts";
import { byIdPrefix, checkVersion, pick, store } from "#control-plane/operations/references.ts";
import { checkAcmeRotation, refuseAcmeSecret } from "#control-plane/operations/routes/acme.ts";
import { moveRouteSecrets } from "#control-plane/operations/routes/certificates.ts";
import { ownVersionOf, withPresentSecrets } from "#control-plane/scheduler/present-secrets.ts";
import { kindOfFile } from "#control-plane/state/keys.ts";
import type { FileKind, ReadTx, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { CreateFileRequest, RemoveFileRequest, UpdateFileRequest } from "#proto/gen/control.ts";
import {
  type FileReference,
  type Service,
  type ServiceSpec,
  SharedFile,
  SharedFileSpec,
  type Task,
} from "#proto/gen/types.ts";
import { objectName, STACK_LABEL, specName, stackOf } from "#proto/model/object-names.ts";
import { coded, noSuch } from "#proto/model/reasons.ts";
import { recreateSecretCommand } from "#proto/model/recreate-secret.ts";
import { specsOf, stableSpecOf } from "#proto/model/revision.ts";
import { secretIdsOf } from "#proto/model/route.ts";
import { hasUnfinishedRollout, isJob, isUnfinished } from "#proto/model/service.ts";
import { isLive } from "#proto/model/task.ts";
import { Issues } from "#specs/issues.ts";
import { checkName } from "#specs/names.ts";
import { refuseKeptSecret } from "./kept-secrets.ts";

/** Docker's limits. */
export const MOST_BYTES: Readonly<Record<FileKind, number>> = { secret: 500 << 10, config: 1000 << 10 };

const ONLY_LABELS = coded("immutable", {}, "only labels can be changed");

const checkSpec = (spec: SharedFileSpec | undefined): SharedFileSpec => {
  const issues = new Issues();
  checkName(issues, spec?.annotations, "object");
  const most = MOST_BYTES[kindOfFile(spec)];
  const size = spec?.data.length ?? 0;
  issues.check(size > 0, "data", "it is empty", "Specify a file with at least one byte");
  issues.check(size <= most, "data", `it has ${size} bytes`, `Use at most ${most}`);
  const driver = spec?.templateDriver ?? "";
  const remedy = "Use golang, or leave it out";
  issues.check(["", "golang"].includes(driver), "templateDriver", `${JSON.stringify(driver)} does not exist`, remedy);
  throwIfInvalid(`The ${kindOfFile(spec)}`, issues.list);
  return spec!;
};

export const referencesOf = (spec: ServiceSpec | undefined): readonly FileReference[] => [
  ...(spec?.task?.container?.secrets ?? []),
  ...(spec?.task?.container?.configs ?? []),
  ...(spec?.task?.container?.registryAuth ? [spec.task.container.registryAuth] : []),
];

const usedIds = (spec: ServiceSpec | undefined): string[] => [
  ...referencesOf(spec).map(({ id }) => id),
  ...(spec?.routes ?? []).flatMap(secretIdsOf),
];

/** The references of a spec's containers to any version of a secret or config. */
export const referencesTo = (spec: ServiceSpec | undefined, file: SharedFile): FileReference[] =>
  (spec?.task?.container?.[file.spec?.secret ? "secrets" : "configs"] ?? []).filter(({ name }) =>
    isSameName(name, specName(file.spec)),
  );

/** The services that use a secret or config, also in a former version. */
export const usersOf = (tx: ReadTx, file: SharedFile): Service[] =>
  [...tx.all("service")].filter(
    ({ spec, pendingDelete }) =>
      !pendingDelete && (usedIds(spec).includes(file.id) || referencesTo(spec, file).length > 0),
  );

/** How many rotated values a secret remembers. */
const MOST_DIGESTS = 16;

/** Whether a rotation has replaced this value of a secret. The files of its stack may still have it. */
export const wasRotated = ({ spec, rotatedDigests }: SharedFile, data: Buffer): boolean =>
  !spec!.data.equals(data) && rotatedDigests.some((digest) => digest.equals(sha256(data)));

/** Publishes data of a file, and retires all other values of a secret. A deployment of its stack does not bring these back. */
export const rotateData = (tx: Tx, ctx: WriteContext, old: SharedFile, data: Buffer): SharedFile => {
  const isSame = old.spec!.data.equals(data);
  if (isSame && old.former === undefined) return old;
  const kept = Object.values(validVersions(tx, old, formerUsersOf(tx, old)));
  const replaced = [...new Set([...kept, old.id])].map((id) => tx.get("file", id)!.spec!.data);
  const present = sha256(data);
  const digests = [...old.rotatedDigests, ...replaced.map((value) => sha256(value))].filter(
    (digest) => !digest.equals(present),
  );
  const isDeployed = old.spec!.secret && stackOf(old) !== "";
  const rotatedDigests = isDeployed ? digests.slice(-MOST_DIGESTS) : [];
  const rotated = { ...old, rotatedDigests, former: undefined };
  return isSame ? store(tx, "file", rotated) : replaceFile(tx, ctx, rotated, { ...old.spec!, data });
};

const formerUsersOf = (tx: ReadTx, { former }: SharedFile): Service[] =>
  Object.keys(former?.byService ?? {}).flatMap((id) => tx.get("service", id) ?? []);

/** The versions of a secret that these services would have after a rollback, by their ids. */
const validVersions = (tx: ReadTx, secret: SharedFile, services: readonly Service[]): Record<string, string> =>
  Object.fromEntries(
    services.flatMap((service) => {
      const id = ownVersionOf(tx, service, objectName(secret));
      return id === undefined ? [] : [[service.id, id]];
    }),
  );

/** Like `replaceFile`, for the deployment of these services. Each keeps its value of a secret until it is stable with the new one. */
export const deployData = (
  tx: Tx,
  ctx: WriteContext,
  old: SharedFile,
  spec: SharedFileSpec,
  services: readonly Service[],
): SharedFile => {
  if (!spec.secret) return replaceFile(tx, ctx, old, spec);
  const behind = formerUsersOf(tx, old).filter((service) => ownVersionOf(tx, service, objectName(old)) !== old.id);
  const byService = validVersions(tx, old, [...behind, ...services]);
  return store(tx, "file", { ...replaceFile(tx, ctx, old, spec), former: { byService } });
};

/** Finds a secret or config by id, name or unique id prefix. Throws TswarmError: not_found, invalid (ambiguous). */
export const resolveFile = (tx: ReadTx, kind: FileKind, ref: string): SharedFile => {
  const byId = tx.get("file", ref);
  const exact = byId !== undefined && kindOfFile(byId.spec) === kind ? byId : tx.fileByName(kind, ref);
  if (exact !== undefined) return exact;
  const found = byIdPrefix(tx, "file", ref).filter(({ spec, retired }) => kindOfFile(spec) === kind && !retired);
  return pick(kind, ref, found, `See \`tsctl ${kind} ls\``);
};

/** Creates a secret or config. Throws TswarmError: invalid, name_conflict. */
export const createFile = (tx: Tx, ctx: WriteContext, input: CreateFileRequest): SharedFile => {
  const spec = checkSpec(input.spec);
  const kind = kindOfFile(spec);
  const existing = tx.fileByName(kind, specName(spec));
  if (existing !== undefined)
    throw fieldError(
      "name_conflict",
      "annotations.name",
      coded("name_taken", { kind, name: objectName(existing) }),
      `Choose another name, or publish a new version with \`tsctl ${kind} rotate\``,
    );
  return store(tx, "file", SharedFile.fromPartial({ id: ctx.newId(), spec }));
};

/**
 * Changes the labels of a secret or config. One of a stack can also get new data, as a new version: `docker stack deploy`
 * asks for that, and then updates the services itself. Throws TswarmError: not_found, stale_version, invalid (another field would
 * change).
 */
export const updateFile = (tx: Tx, ctx: WriteContext, input: UpdateFileRequest): SharedFile => {
  const kind = kindOfFile(input.spec);
  const file = resolveFile(tx, kind, input.ref);
  checkVersion(kind, file.meta?.version ?? 0, input.version);
  const before = file.spec!;
  const data = input.spec?.data.length ? input.spec.data : before.data;
  const spec = checkSpec({ ...SharedFileSpec.fromPartial({}), ...input.spec, data });
  const isChanged = !sameData({ ...spec, annotations: undefined }, { ...before, annotations: undefined });
  const stack = before.annotations?.labels[STACK_LABEL];
  if (isChanged && (stack === undefined || stack !== spec.annotations?.labels[STACK_LABEL]))
    throw fieldError("invalid", "data", ONLY_LABELS, `Publish new data with \`tsctl ${kind} rotate\``);
  if (spec.annotations?.labels[STACK_LABEL] !== stack) {
    refuseBackupSecret(tx, file);
    refuseReceiverSecret(tx, file);
  }
  if (specName(spec) !== specName(before))
    throw fieldError("invalid", "annotations.name", coded("no_rename", { kind }), `Keep the name ${specName(before)}`);
  if (wasRotated(file, spec.data))
    throw fieldError(
      "conflict",
      "data",
      `secret ${specName(before)} was rotated, and this is a former value`,
      `Put the present value into the file. To return to the former one, use \`tsctl secret rotate\``,
    );
  if (isChanged) {
    const services = usersOf(tx, file).filter((service) => stackOf(service) === stack);
    const version = deployData(tx, ctx, file, spec, services);
    // Docker's clients don't know routes.
    moveRouteSecrets(tx, file.id, version, ctx.now);
    return version;
  }
  return store(tx, "file", { ...file, spec });
};

/** Takes the name away, so that a newer version can have it. `deleteRetiredFiles` deletes the file when it is unused. */
export const retireFile = (tx: Tx, file: SharedFile): void => {
  const annotations = { labels: {}, ...file.spec?.annotations, name: "" };
  tx.put("file", { ...file, retired: true, spec: { ...file.spec!, annotations } });
};

/** A former version with this content that a replica or a stable revision still has. */
const equalVersion = (tx: ReadTx, file: SharedFile, spec: SharedFileSpec): SharedFile | undefined => {
  const specsInUse = (service: Service): (ServiceSpec | undefined)[] => {
    const tasks = isUnfinished(service.rotation?.status) ? tx.tasksOfService(service.id).filter(isLive) : [];
    return [stableSpecOf(service), ...tasks.map(({ spec: task }) => ({ ...service.spec!, task }))];
  };
  const references = usersOf(tx, file)
    .flatMap(specsInUse)
    .flatMap((each) => referencesTo(each, file));
  const ids = new Set(references.map(({ id }) => id));
  const nameless = { ...spec, annotations: { ...spec.annotations!, name: "" } };
  return [...ids].map((id) => tx.get("file", id)).find((version) => sameData(version?.spec, nameless));
};

/** Publishes new data under the name of a file, and returns that version. Tasks that have these data already need not be replaced. */
export const replaceFile = (tx: Tx, ctx: WriteContext, old: SharedFile, spec: SharedFileSpec): SharedFile => {
  const checked = checkSpec(spec);
  checkAcmeRotation(tx, old, checked.data);
  checkReceiverRotation(tx, old, checked.data);
  const { id = ctx.newId(), meta } = equalVersion(tx, old, checked) ?? {};
  retireFile(tx, old);
  return store(tx, "file", SharedFile.fromPartial({ id, meta, spec: checked, rotatedDigests: old.rotatedDigests }));
};

/** Removes a secret or config, and returns warnings. Throws TswarmError: not_found, conflict (it is in use). */
export const removeFile = (
  tx: Tx,
  input: Omit<RemoveFileRequest, "secret"> & { readonly kind: FileKind },
): string[] => {
  const file = resolveFile(tx, input.kind, input.ref);
  const users = usersOf(tx, file).map(objectName);
  if (users.length > 0)
    throw fieldError(
      "conflict",
      input.kind,
      coded("file_in_use", { name: objectName(file), services: users.join(", ") }),
      "Remove the services, or update them so that they don't use it",
    );
  if (input.mayBeWithStack) refuseKeptSecret(tx, file);
  refuseAcmeSecret(tx, file);
  refuseBackupSecret(tx, file);
  refuseReceiverSecret(tx, file);
  retireFile(tx, file);
  if (input.kind !== "secret") return [];
  return [...tx.all("service")]
    .filter((service) => !service.pendingDelete && referencesTo(stableSpecOf(service), file).length > 0)
    .map(
      (service) =>
        `the update of ${objectName(service)} has not completed. Its former version can't be restarted or restored until you create the secret again: ${recreateSecretCommand(objectName(file), stackOf(file))}`,
    );
};

/**
 * Deletes retired files that no release keeps, and to which no service refers, neither with its present nor with its previous spec, nor with a task that waits for its update. `tx` must not
 * contain writes yet: the decision has to be based on committed state.
 */
export const deleteRetiredFiles = (tx: Tx): void => {
  const retired = tx.retiredFiles().filter(({ id }) => tx.releasesWithConfig(id).length === 0);
  if (retired.length === 0) return;
  const used = new Set<string>();
  for (const service of tx.all("service")) for (const id of specsOf(service).flatMap(usedIds)) used.add(id);
  const unused = retired.filter(({ id }) => !used.has(id));
  if (unused.length === 0) return;
  const mayLag = (service: Service): boolean =>
    hasUnfinishedRollout(service) ||
    isJob(service.spec) ||
    withPresentSecrets(tx, service.spec?.task) !== service.spec?.task;
  const tasks = [...tx.all("service")].filter(mayLag).flatMap(({ id }) => tx.tasksOfService(id));
  const has = (task: Task, id: string): boolean => {
    const { secrets = [], configs = [] } = task.spec?.container ?? {};
    return isLive(task) && [...secrets, ...configs].some((file) => file.id === id);
  };
  for (const { id } of unused) if (!tasks.some((task) => has(task, id))) tx.delete("file", id);
};

/**
 * Adds the ids of the present versions to references that have none. Throws TswarmError: not_found, invalid (the id belongs
 * to another name, so users would see the wrong one).
 */
export const resolveReferences = (tx: ReadTx, kind: FileKind, references: readonly FileReference[]): FileReference[] =>
  references.map((reference, i) => {
    const known = reference.id === "" ? undefined : tx.get("file", reference.id);
    if (known !== undefined && kindOfFile(known.spec) === kind) {
      // Former versions have no name any more.
      if (known.retired || isSameName(specName(known.spec), reference.name)) return reference;
      throw fieldError(
        "invalid",
        `task.container.${kind}s[${i}]`,
        `the ${kind} with this id is ${specName(known.spec)}, not ${reference.name}`,
        "Correct the name or the id",
      );
    }
    const file = tx.fileByName(kind, reference.name);
    if (file !== undefined) return { ...reference, id: file.id };
    throw fieldError(
      "not_found",
      `task.container.${kind}s[${i}]`,
      noSuch(kind, reference.name),
      `Create it: tsctl ${kind} create ${reference.name} FILE`,
    );
  });

/** The file without its data, for lists and events. Clients also never get the data of secrets by other ways. */
export const withoutData = (file: SharedFile): SharedFile => ({
  ...file,
  rotatedDigests: [],
  former: undefined,
  spec: file.spec && { ...file.spec, data: Buffer.alloc(0) },
});
