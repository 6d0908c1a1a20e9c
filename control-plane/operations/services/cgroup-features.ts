// Settings of containers that only some kernels have. As in Docker, a node without them discards them with a warning, so that
// the same command works on all nodes.
import type { ContainerSpec, Node } from "#proto/gen/types.ts";

type Settings = Pick<ContainerSpec, "oomKillDisable" | "diskWeight" | "deviceWeights">;

/** Returns the container without the settings that the node lacks. Without a node, it keeps all. */
export const withoutUnsupported = (container: ContainerSpec, node: Node | undefined): ContainerSpec => {
  if (node === undefined) return container;
  const features = node.description?.cgroupFeatures;
  return {
    ...container,
    oomKillDisable: features?.oomKillDisable ? container.oomKillDisable : false,
    diskWeight: features?.diskWeight ? container.diskWeight : 0,
    deviceWeights: features?.deviceWeights ? container.deviceWeights : [],
  };
};

/** Says which of the wanted settings a container has not got. */
export const discardWarnings = (wanted: Partial<Record<keyof Settings, unknown>>, got: Settings): string[] => {
  const isSet = (value: unknown): boolean => (Array.isArray(value) ? value.length > 0 : Boolean(value));
  const names = {
    oomKillDisable: "OomKillDisable",
    diskWeight: "Block I/O weight",
    deviceWeights: "Block I/O weight_device",
  };
  return (Object.keys(names) as (keyof Settings)[])
    .filter((field) => isSet(wanted[field]) && !isSet(got[field]))
    .map((field) => `The kernel of the node does not support ${names[field]}. The setting was discarded.`);
};
