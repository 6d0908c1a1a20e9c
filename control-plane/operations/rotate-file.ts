import { forEachInSteps, type Steps } from "#base/steps.ts";
import type { FileKind, Tx, WriteContext } from "#control-plane/state/types.ts";
import type { FileReference, ServiceSpec, SharedFile } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { replaceFile, resolveFile, usersOf } from "./files.ts";
import { moveCertificates } from "./routes/certificates.ts";
import { updateService } from "./services.ts";

const withVersion = (spec: ServiceSpec, old: string, next: string): ServiceSpec => {
  const container = spec.task!.container!;
  const updated = (references: readonly FileReference[]): FileReference[] =>
    references.map((reference) => (reference.id === old ? { ...reference, id: next } : reference));
  const files = { secrets: updated(container.secrets), configs: updated(container.configs) };
  return { ...spec, task: { ...spec.task!, container: { ...container, ...files } } };
};

/**
 * Publishes a new version of a secret or config, and updates the services that use it. Each replaces its tasks as its
 * update settings say, unless only its routes use it. The same data changes nothing. Throws TswarmError: not_found, invalid.
 * @return the new version and the names of the services
 */
export const rotateFile = function* (
  tx: Tx,
  ctx: WriteContext,
  input: { readonly kind: FileKind; readonly ref: string; readonly data: Buffer },
): Steps<{ readonly file: SharedFile; readonly services: string[] }> {
  const old = resolveFile(tx, input.kind, input.ref);
  if (old.spec!.data.equals(input.data)) return { file: old, services: [] };
  const file = replaceFile(tx, ctx, old, { ...old.spec!, data: input.data });
  const routed = moveCertificates(tx, old.id, file, ctx.now);
  const users = usersOf(tx, old.id);
  yield* forEachInSteps(users, ({ id, meta, spec }) => {
    const next = withVersion(spec!, old.id, file.id);
    updateService(tx, ctx, { id, version: meta?.version ?? 0, spec: next, rollback: false });
  });
  return { file, services: [...new Set([...users, ...routed].map(objectName))] };
};
