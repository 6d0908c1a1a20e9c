// The rule for mixed clusters: nodes of the previous release may take part during an upgrade, and new tables and settings
// wait until it has ended. See docs/design/migrations.md.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { listNodes } from "#control-plane/operations/nodes/ca-rotation.ts";
import { isUpgrading, nodesBehind, requiredVersionOf, versionOfNode } from "#control-plane/state/node-versions.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { NodeDescription, StoreObject } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isStandalone } from "#proto/model/task.ts";
import { ADDED, addedSettings, CLUSTER_VERSION } from "#proto/versions.ts";

/** Throws `unsupported` if a node with this description is too old for the cluster. */
export const checkNodeVersion = (state: Pick<ReadTx, "cluster">, description: NodeDescription | undefined): void => {
  const required = requiredVersionOf(state);
  const version = versionOfNode(description) ?? required;
  if (version >= required) return;
  throw fieldError(
    "unsupported",
    "version",
    `this node has cluster version ${version}, but the cluster needs at least ${required}`,
    "Upgrade tswarm on this node",
  );
};

type Stored = NonNullable<StoreObject["object"]>;

const addedSettingsOf = (added: readonly string[], { $case, value }: Stored): string[] => {
  if ($case === "cluster") return addedSettings(added, "ClusterSpec", value.spec);
  if ($case === "node") return addedSettings(added, "NodeSpec", value.spec);
  if ($case === "network") return addedSettings(added, "NetworkSpec", value.spec);
  if ($case === "service") return addedSettings(added, "ServiceSpec", value.spec);
  if ($case === "file") return addedSettings(added, "SharedFileSpec", value.spec);
  // The tasks of a service have its settings.
  if ($case !== "task" || !isStandalone(value)) return [];
  return addedSettings(added, "ServiceSpec", { task: value.spec, ports: value.requestedPorts });
};

const labelOf = ({ $case, value }: Stored): string => {
  if ($case === "user" || $case === "receiver") return `${$case} ${value.spec?.name}`;
  if ($case === "task") return `container ${value.name}`;
  if ($case === "file") return `${value.spec?.secret ? "secret" : "config"} ${objectName(value)}`;
  return $case === "service" || $case === "network" ? `${$case} ${objectName(value)}` : $case;
};

const notUpgraded = (state: ReadTx, object: Stored, uses: readonly string[]): TswarmError => {
  const needed = `cluster version ${CLUSTER_VERSION} is needed for ${uses.join(", ")}`;
  const behind = nodesBehind(state);
  if (behind.length === 0)
    return fieldError(
      "unsupported",
      labelOf(object),
      `${needed}, and the leader has not finished the upgrade`,
      "Try again. If this stays, see the log of the leader",
    );
  return fieldError(
    "unsupported",
    labelOf(object),
    `${needed}, and these nodes are behind: ${listNodes(behind)}`,
    "Upgrade them with `tsctl cluster upgrade`, or remove those that are lost with `tsctl node rm`",
  );
};

/**
 * Must be called before the writes of `tx` are proposed. During an upgrade, throws `unsupported` if they use a table or
 * setting that the previous release does not know.
 * @param state the committed objects
 */
export const requireVersions = (tx: Tx, state: ReadTx, added = ADDED): void => {
  if (added.length === 0 || !isUpgrading(state)) return;
  for (const change of tx.changes()) {
    const object = change.object?.object;
    if (object === undefined) continue;
    const uses = added.includes(`table.${object.$case}`) ? ["it"] : addedSettingsOf(added, object);
    if (uses.length > 0) throw notUpgraded(state, object, uses);
  }
};
