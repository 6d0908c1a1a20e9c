// Says where shipped files behave differently from the bind mounts of Compose.

import { isLocalVolume } from "#proto/model/data.ts";
import { isGlobal } from "#proto/model/service.ts";
import { SAME_NODE_LABEL } from "#specs/same-node.ts";
import { isKeptTogether, type Shipment } from "./ship.ts";
import { isBelow, isWritten, plainPath, type Source, type Use, withChoice } from "./sources.ts";

const hasReplicas = ({ service: { spec } }: Use): boolean =>
  spec.replicas > 1 || spec.autoscale !== undefined || isGlobal(spec);

/** The sources whose volumes several replicas mount, by whether these get one node. A label in the file needs no warning. */
const withReplicas = (shipments: readonly Shipment[], isTogether: boolean): Source[] =>
  shipments.flatMap(({ source, volume }) => {
    if (volume === undefined || !isLocalVolume(volume) || SAME_NODE_LABEL in volume.labels) return [];
    return source.uses.some((use) => hasReplicas(use) && isKeptTogether(volume, use.service) === isTogether)
      ? source
      : [];
  });

const about = (sources: readonly Source[], text: (paths: string, first: Source) => string): string[] =>
  sources.length === 0 ? [] : [text(sources.map(({ path }) => (path === "." ? "./" : path)).join(", "), sources[0]!)];

/** Whether the service of this use mounts `inner` where its mount of `outer` would show it. */
const mountsInPlace = ({ service, mount }: Use, outer: Source, inner: Source): boolean => {
  const place = plainPath(`${mount.target}/${inner.absolute.slice(outer.absolute.length)}`);
  return inner.uses.some((use) => use.service === service && plainPath(use.mount.target) === place);
};

const separated = (outer: Shipment, inner: Shipment): string[] => {
  if (outer === inner || !isBelow(inner.source.absolute, outer.source.absolute)) return [];
  if (outer.volume === undefined && (outer.choice === inner.choice || inner.choice === "empty")) return [];
  if (outer.source.uses.every((use) => mountsInPlace(use, outer.source, inner.source))) return [];
  return [
    `${inner.source.path} is separate from ${outer.source.path}, so neither mount shows what is written to the other. To share it, mount it in both places`,
  ];
};

/** @param others the sources of the stack's other bind mounts */
export const shippingWarnings = (
  shipments: readonly Shipment[],
  others: readonly Source[],
  directory: string,
): string[] => {
  const byDefault = (wanted: Shipment["choice"]): Source[] =>
    shipments.flatMap(({ source, choice, isChosen }) => (choice === wanted && !isChosen ? source : []));
  const isInProject = ({ absolute }: Source): boolean => directory !== "/" && isBelow(`${absolute}/`, directory);
  return [
    ...about(
      byDefault("read-only").filter(isWritten),
      (paths, first) =>
        `Shipped files are read-only, so writes to these will fail: ${paths}. Add :ro if that is right. For a writable volume, write ${withChoice(first, "copy")}`,
    ),
    ...about(
      byDefault("empty"),
      (paths) => `These have no files, and no service writes to them: ${paths}. Check their paths`,
    ),
    ...about(
      withReplicas(shipments, true),
      (paths) =>
        `New replicas that mount these run on one node, so that they share the files: ${paths}. To spread them, use a volume on NFS, or give each node its own with the volume's label ${SAME_NODE_LABEL}=false`,
    ),
    ...about(
      withReplicas(shipments, false),
      (paths) =>
        `Replicas that can't run on one node don't share these: ${paths}. If they must, use a volume on NFS. The volume's label ${SAME_NODE_LABEL}=false ends this warning`,
    ),
    ...about(
      byDefault("read-only").filter(({ absolute }) => isBelow(`${directory}/`, absolute)),
      (paths) =>
        `The mount of ${paths} ships the whole project, with .env and the files of secrets. To avoid that, mount only its subfolders`,
    ),
    ...about(
      others.filter(isInProject),
      (paths) =>
        `These are not shipped, because their mounts have absolute paths: ${paths}. Write them like this to ship them`,
    ),
    ...shipments.flatMap((outer) => shipments.flatMap((inner) => separated(outer, inner))),
  ];
};
