import { referencesTo, retireFile, usersOf } from "#control-plane/operations/secrets/files.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { Service } from "#proto/gen/types.ts";
import { objectName, stackOf } from "#proto/model/object-names.ts";

/** After the rollback of a deployment, gives the name of each of the stack's configs back to the version that all its users have. */
export const restoreConfigs = (tx: Tx, service: Service | undefined): void => {
  for (const { id, name } of service?.spec?.task?.container?.configs ?? []) {
    const [former, present] = [tx.get("file", id), tx.fileByName("config", name)];
    if (!former?.retired || present === undefined) continue;
    const stack = stackOf(service!);
    if (stack === "" || stackOf(present) !== stack || stackOf(former) !== stack) continue;
    const uses = usersOf(tx, present).flatMap(({ spec }) => referencesTo(spec, present));
    if (uses.some((use) => use.id !== id)) continue;
    retireFile(tx, present);
    const annotations = { ...former.spec!.annotations!, name: objectName(present) };
    tx.put("file", { ...former, retired: false, spec: { ...former.spec!, annotations } });
  }
};
