// Reads an entry of `volumes:` of the file, which names a volume of the stack or an existing one.

import type { BackupPolicy, Mount } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { stackBackup } from "#specs/stack/backup.ts";
import { externalName } from "#specs/stack/external.ts";
import { VOLUME } from "#specs/stack/keys.ts";
import { addIssue, fields, pairs, text, type Value } from "#specs/stack/reader.ts";
import { unlessSwitchedOff } from "#specs/stack/switched-off.ts";

/** `name`: the name on the nodes. The volume is created on each node where a task uses it. */
export type StackVolume = Pick<Mount, "driverOpts" | "labels"> & {
  readonly name: string;
  readonly backup?: BackupPolicy | undefined;
};

export const stackVolume = (key: string, value: Value | undefined, stack: string): StackVolume => {
  const given = fields(value, VOLUME);
  const driver = text(given.driver);
  const isLocal = driverProblem(driver) === undefined;
  if (!isLocal)
    value!.found.warnings.add(
      `Volume ${key} is a folder on a node, because there is no driver ${driver}. Its tasks stay on the node with the data`,
    );
  const backup = unlessSwitchedOff(given["x-backup"]);
  const external = externalName(key, given);
  if (external !== undefined)
    return { name: external, driverOpts: {}, labels: {}, backup: stackBackup(external, backup) };
  const name = text(given.name) || `${stack}_${key}`;
  const { size, ...driverOpts } = pairs(given.driver_opts);
  // In Docker it needs a filesystem with quotas.
  if (isLocal && size !== undefined) value!.found.ignored.add("size of volumes");
  if (backup !== undefined && isLocal && Object.keys(driverOpts).length > 0)
    addIssue(backup, "the volume has driver_opts, so its files are not on a node", "Save them where they are");
  const labels = { ...pairs(given.labels), [STACK_LABEL]: stack };
  // The options of other drivers mean nothing here.
  return { name, driverOpts: isLocal ? driverOpts : {}, labels, backup: stackBackup(name, backup) };
};
