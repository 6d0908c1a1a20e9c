// Reads an entry of `volumes:` of the file, which names a volume of the stack or an existing one.

import { type BackupPolicy, Mount } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { externalName } from "#specs/stack/external.ts";
import { VOLUME } from "#specs/stack/keys.ts";
import { stackBackup } from "#specs/stack/read-backup.ts";
import { addIssue, fields, pairs, text, type Value } from "#specs/stack/reader.ts";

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
  const external = externalName(key, given);
  if (external !== undefined)
    return { name: external, driverOpts: {}, labels: {}, backup: stackBackup(external, given["x-backup"]) };
  const name = text(given.name) || `${stack}_${key}`;
  const { size, ...driverOpts } = pairs(given.driver_opts);
  // In Docker it needs a filesystem with quotas.
  if (isLocal && size !== undefined) value!.found.ignored.add("size of volumes");
  const backup = stackBackup(name, given["x-backup"]);
  const isOnNode = isLocalVolume(Mount.fromPartial({ type: "volume", source: name, driverOpts }));
  if (backup !== undefined && !backup.isExcluded && isLocal && !isOnNode)
    addIssue(
      given["x-backup"]!,
      "by its driver_opts, the files of the volume are not on a node",
      "Save them where they are",
    );
  const labels = { ...pairs(given.labels), [STACK_LABEL]: stack };
  // The options of other drivers mean nothing here.
  return { name, driverOpts: isLocal ? driverOpts : {}, labels, backup };
};
