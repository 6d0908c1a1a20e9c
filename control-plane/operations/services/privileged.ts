// Privileged containers, and those with devices of their node, have power over the node. So the cluster must allow them.
// While it does not, neither services and containers have these settings, nor the specs that a rollback restores.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { ContainerSpec, TaskSpec } from "#proto/gen/types.ts";
import { showsSystemPaths } from "#proto/model/container.ts";
import { specName } from "#proto/model/object-names.ts";
import { hasEnded } from "#proto/model/task.ts";
import { isOwnProfile, seccompSetting } from "#specs/container/seccomp-profile.ts";
import { DEFAULT_PATHS, lacksDefault } from "#specs/container/system-paths.ts";

/** The settings that need the permission, with what containers would do. */
const NEEDED: readonly (readonly [field: string, what: string, has: (spec: ContainerSpec) => boolean])[] = [
  ["privileged", "be privileged", (spec) => spec.privileged],
  ["devices", "use devices", (spec) => spec.devices.length > 0],
  ["deviceRules", "use devices", (spec) => spec.deviceRules.length > 0],
  ["postStart", "run privileged hooks", ({ postStart }) => postStart.some(({ privileged }) => privileged)],
  ["preStop", "run privileged hooks", ({ preStop }) => preStop.some(({ privileged }) => privileged)],
  ["pidMode", "see the node's processes", (spec) => spec.pidMode === "host"],
  ["ipcMode", "share memory with the node", (spec) => spec.ipcMode === "host"],
  ["securityOpts", "run without a seccomp filter", ({ securityOpts }) => seccompSetting(securityOpts) === "unconfined"],
  // A profile may allow everything.
  ["securityOpts", "have their own seccomp profile", ({ securityOpts }) => isOwnProfile(seccompSetting(securityOpts))],
  ["securityOpts", "change the node's settings", ({ securityOpts }) => securityOpts.some(showsSystemPaths)],
  ["maskedPaths", "see hidden parts of /proc and /sys", (spec) => lacksDefault(spec.maskedPaths, DEFAULT_PATHS.masked)],
  ["readonlyPaths", "change the node's settings", (spec) => lacksDefault(spec.readonlyPaths, DEFAULT_PATHS.readOnly)],
];

const neededBy = (task: TaskSpec | undefined) => NEEDED.find(([, , has]) => task?.container && has(task.container));

const isPrivileged = (task: TaskSpec | undefined): boolean => neededBy(task) !== undefined;

/** Throws TswarmError `forbidden` unless the cluster allows privileged containers. @param what what they would do */
export const requirePrivileged = (tx: ReadTx, field: string, what: string): void => {
  if (tx.cluster()?.spec?.allowPrivileged) return;
  throw fieldError(
    "forbidden",
    field,
    `the cluster's setting allow-privileged is off, so containers can't ${what}`,
    "If they may control their node, turn it on with `tsctl cluster update --allow-privileged`",
  );
};

/** Throws TswarmError `forbidden` if the containers would be privileged or have devices, and the cluster forbids it. */
export const refusePrivileged = (tx: ReadTx, task: TaskSpec | undefined): void => {
  const needed = neededBy(task);
  if (needed !== undefined) requirePrivileged(tx, `task.container.${needed[0]}`, needed[1]);
};

/**
 * Prepares the cluster for turning the setting off. Services lose previous specs that are not allowed any more. Throws
 * TswarmError `conflict` if services or running containers still need the setting.
 */
export const endPrivileged = (tx: Tx): void => {
  const users = new Set<string>();
  for (const { spec, pendingDelete } of tx.all("service"))
    if (!pendingDelete && isPrivileged(spec?.task)) users.add(specName(spec));
  for (const task of tx.all("task"))
    if (!hasEnded(task) && isPrivileged(task.spec)) users.add(task.serviceName || task.name);
  if (users.size > 0)
    throw fieldError(
      "conflict",
      "allowPrivileged",
      `there are privileged containers, or containers with devices: ${someOf([...users].sort())}`,
      "Update or remove them first, and wait until their tasks have ended",
    );
  for (const service of tx.all("service"))
    if (isPrivileged(service.previousSpec?.task)) tx.put("service", { ...service, previousSpec: undefined });
};
