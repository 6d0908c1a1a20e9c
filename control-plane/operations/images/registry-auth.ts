// Credentials for registries are stored as secrets, so that only the nodes with tasks of the service get them.
import { sha256 } from "#base/node/sha256.ts";
import { sameData } from "#base/same-data.ts";
import { createFile, replaceFile } from "#control-plane/operations/secrets/files.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { FileReference, type RegistryAuth, type ServiceSpec } from "#proto/gen/types.ts";
import { registryOf } from "#proto/model/image.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";

/**
 * Stores the credentials for the registry of the service's image, if there are any, and returns the spec with a
 * reference to them. Services with the same registry share a secret.
 * @param stack that of a deployer. It gets a secret of its own, so that it can't replace the credentials of others
 */
export const withRegistryAuth = <Spec extends ServiceSpec | undefined>(
  tx: Tx,
  ctx: WriteContext,
  spec: Spec,
  auths: readonly RegistryAuth[] = [],
  stack?: string,
): Spec => {
  const container = spec?.task?.container;
  const auth = auths.find(({ registry }) => registry === registryOf(container?.image ?? ""));
  if (container === undefined || auth === undefined) return spec;
  const shared = `registry-auth.${auth.registry.replaceAll(/[^\w.-]/g, "_")}`;
  // A name has room for that of a stack, but not for that of a registry too.
  const name =
    stack === undefined ? shared : `${stack}_registry-auth.${sha256(Buffer.from(shared)).toString("hex", 0, 4)}`;
  const labels: Record<string, string> = stack === undefined ? {} : { [STACK_LABEL]: stack };
  const file = { annotations: { name, labels }, secret: true, data: auth.data, templateDriver: "" };
  const known = tx.fileByName("secret", name);
  const isKnown = known !== undefined && sameData(known.spec!.data, auth.data);
  const changed = isKnown ? known : known && replaceFile(tx, ctx, known, file);
  const { id } = changed ?? createFile(tx, ctx, { spec: file });
  const registryAuth = FileReference.fromPartial({ id, name });
  return { ...spec!, task: { ...spec!.task!, container: { ...container, registryAuth } } };
};
