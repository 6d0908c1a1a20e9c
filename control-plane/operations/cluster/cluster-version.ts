// The cluster version is the lowest version of all nodes (proto/versions.ts). A table or setting may only be used when the
// cluster version has it. Its first use is recorded in `Cluster.required_version`, and older nodes are refused from then
// on. So all nodes have the required version, and only a request for something newer has to look at them.

import { fieldError } from "#base/errors.ts";
import { listNodes } from "#control-plane/operations/nodes/ca-rotation.ts";
import { nodesBehind, versionOfNode } from "#control-plane/state/node-versions.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { Cluster, NodeDescription, Service, StoreObject, Task } from "#proto/gen/types.ts";
import { objectName } from "#proto/model/object-names.ts";
import { isStandalone } from "#proto/model/task.ts";
import { newerSettings, SETTINGS_VERSION, type Setting, versionOfField, versionOfTable } from "#proto/versions.ts";

/** Throws `unsupported` if the cluster has used something that a node with this description does not have. */
export const checkNodeVersion = (state: Pick<ReadTx, "cluster">, description: NodeDescription | undefined): void => {
  const required = state.cluster()?.requiredVersion ?? 0;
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

/** Earlier managers derive other claims from such a service, so they would refuse a command that the others apply. */
const sharedPorts = (known: number, { portsByAddress }: Service): Setting[] => {
  const version = versionOfField("Service.portsByAddress");
  return portsByAddress && version > known ? [{ path: "one published port on several addresses", version }] : [];
};

/** Earlier managers refuse each change of such a service, and earlier agents mix its addresses with those of `NAME.NETWORK`. */
const dottedName = (known: number, service: Service): Setting[] => {
  const version = versionOfField("Service.nameWithDot");
  return objectName(service).includes(".") && version > known ? [{ path: "a dot in its name", version }] : [];
};

/** Earlier agents would not apply the policy of its service to it. */
const oneOff = (known: number, { runsAs }: Task): Setting[] => {
  const version = versionOfField("Task.runsAs");
  return runsAs && version > known ? [{ path: "service run", version }] : [];
};

/** Earlier agents would take it for a container. */
const vpnClient = (known: number, { vpn }: Task): Setting[] => {
  const version = versionOfField("Task.vpn");
  return vpn && version > known ? [{ path: "VPN clients", version }] : [];
};

const injectedFaults = (known: number, { injected }: Cluster): Setting[] => {
  const version = versionOfField("Cluster.injected");
  return injected && version > known ? [{ path: "injected faults", version }] : [];
};

/** The settings that users have given an object, and that the version `known` does not have. */
const settingsOf = (known: number, { $case, value }: Stored): Setting[] => {
  if ($case === "cluster") return [...newerSettings(known, "ClusterSpec", value.spec), ...injectedFaults(known, value)];
  if ($case === "node") return newerSettings(known, "NodeSpec", value.spec);
  if ($case === "network") return newerSettings(known, "NetworkSpec", value.spec);
  if ($case === "service")
    return [
      ...newerSettings(known, "ServiceSpec", value.spec),
      ...sharedPorts(known, value),
      ...dottedName(known, value),
    ];
  if ($case === "file") return newerSettings(known, "SharedFileSpec", value.spec);
  // The tasks of a service have its settings.
  if ($case !== "task" || !isStandalone(value)) return [];
  return [
    ...newerSettings(known, "ServiceSpec", { task: value.spec, ports: value.requestedPorts }),
    ...oneOff(known, value),
    ...vpnClient(known, value),
  ];
};

/** What a write begins to use. Settings that the object had before don't count, so that it can still be changed. */
const firstUses = (known: number, state: ReadTx, after: Stored): Setting[] => {
  const table = after.$case;
  const before = state.get(table, after.value.id);
  const version = versionOfTable(table);
  if (before === undefined && version > known) return [{ path: "", version }];
  const used = settingsOf(known, after);
  if (before === undefined || used.length === 0) return used;
  const former = settingsOf(known, { $case: table, value: before } as Stored);
  return used.filter(({ path }) => !former.some((setting) => setting.path === path));
};

const labelOf = ({ $case, value }: Stored): string => {
  if ($case === "user" || $case === "receiver") return `${$case} ${value.spec?.name}`;
  if ($case === "task") return `container ${value.name}`;
  if ($case === "file") return `${value.spec?.secret ? "secret" : "config"} ${objectName(value)}`;
  return $case === "service" || $case === "network" ? `${$case} ${objectName(value)}` : $case;
};

/**
 * Must be called before the writes of `tx` are proposed. Throws `unsupported` if they use a table or setting that a node
 * does not have. Otherwise raises the cluster's required version, if necessary.
 * @param state the committed objects
 */
export const requireVersions = (tx: Tx, state: ReadTx): void => {
  const cluster = tx.cluster();
  const known = cluster?.requiredVersion ?? 1;
  if (cluster === undefined || known >= SETTINGS_VERSION) return;
  let required = known;
  for (const { object } of tx.changes()) {
    if (object?.object === undefined) continue;
    const uses = firstUses(known, state, object.object).filter(({ version }) => version > required);
    if (uses.length === 0) continue;
    required = Math.max(...uses.map(({ version }) => version));
    const behind = nodesBehind(tx, required);
    if (behind.length === 0) continue;
    const paths = uses.filter(({ version }) => version === required).map(({ path }) => path);
    throw fieldError(
      "unsupported",
      labelOf(object.object),
      `cluster version ${required} is needed for ${paths.join(", ") || "it"}, and these nodes are behind: ${listNodes(behind)}`,
      "Upgrade them with `tsctl cluster upgrade`, or remove those that are lost with `tsctl node rm`",
    );
  }
  if (required > known) tx.put("cluster", { ...cluster, requiredVersion: required });
};
