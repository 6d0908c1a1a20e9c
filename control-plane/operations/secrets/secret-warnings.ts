import { variableWarnings } from "#control-plane/operations/services/variable-warnings.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { SharedFileSpec } from "#proto/gen/types.ts";
import { objectName, specName } from "#proto/model/object-names.ts";
import { referencesTo, usersOf, wasRotated } from "./files.ts";

/** Where the secret of a stack file is not in use after the deployment, or may be misread. */
export const secretWarnings = (tx: ReadTx, given: SharedFileSpec): string[] => {
  const name = specName(given);
  const secret = given.secret ? tx.fileByName("secret", name) : undefined;
  if (secret === undefined) return [];
  const behind = usersOf(tx, secret).filter(({ spec }) =>
    referencesTo(spec, secret).some(({ id }) => id !== secret.id),
  );
  const warnings = behind
    .map(objectName)
    .map(
      (service) =>
        `service ${service} is not in the file, and keeps a former version of secret ${name}. To update it: tsctl service update ${service}`,
    );
  if (wasRotated(secret, given.data))
    warnings.push(
      `secret ${name} keeps its rotated value, because its file has a former one. Put the present value into the file. ` +
        `To return to the former one: tsctl secret rotate ${name} FILE`,
    );
  return [...warnings, ...variableWarnings(tx, name)];
};
