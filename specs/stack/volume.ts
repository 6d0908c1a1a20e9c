// Reads an entry of `volumes:` of the file, which names a volume of the stack or an existing one.

import { type BackupPolicy, Mount } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { externalName } from "#specs/stack/external.ts";
import { VOLUME } from "#specs/stack/keys.ts";
import { stackBackup } from "#specs/stack/read-backup.ts";
import { addIssue, fields, pairs, text, type Value, valueAt } from "#specs/stack/reader.ts";

/** `name`: the name on the nodes. The volume is created on each node where a task uses it. */
export type StackVolume = Pick<Mount, "driverOpts" | "labels"> & {
  readonly name: string;
  readonly backup?: BackupPolicy | undefined;
};

export const stackVolume = (key: string, value: Value | undefined, stack: string): StackVolume => {
  const given = fields(value, VOLUME);
  const problem = driverProblem(text(given.driver));
  if (problem !== undefined)
    addIssue(
      given.driver!,
      problem.reason,
      "For a volume on a node, remove driver and driver_opts. For a server such as NFS, remove driver, and write type, device and o in driver_opts",
    );
  const external = externalName(key, given);
  if (external !== undefined)
    return { name: external, driverOpts: {}, labels: {}, backup: stackBackup(external, given["x-backup"]) };
  const name = text(given.name) || `${stack}_${key}`;
  const { size, ...driverOpts } = pairs(given.driver_opts);
  if (size !== undefined)
    addIssue(valueAt(given.driver_opts, "size") ?? given.driver_opts!, "volumes have no limit of size", "Remove it");
  const backup = stackBackup(name, given["x-backup"]);
  const isOnNode = isLocalVolume(Mount.fromPartial({ type: "volume", source: name, driverOpts }));
  if (backup !== undefined && !backup.isExcluded && !isOnNode)
    addIssue(
      given["x-backup"]!,
      "by its driver_opts, the files of the volume are not on a node",
      "Save them where they are",
    );
  const labels = { ...pairs(given.labels), [STACK_LABEL]: stack };
  return { name, driverOpts, labels, backup };
};
