// Says where shipped files behave differently from the bind mounts of Compose.

import { isGlobal } from "#proto/model/service.ts";
import { isLocalVolume } from "#proto/model/task.ts";
import type { Shipment } from "./ship.ts";
import { isBelow, isWritten, plainPath, type Source, type Use, withChoice } from "./sources.ts";

const hasReplicas = ({ service: { spec } }: Use): boolean =>
  spec.replicas > 1 || spec.autoscale !== undefined || isGlobal(spec);

/** In Compose, all replicas share the folder. */
const isSplit = ({ source, volume }: Shipment): boolean =>
  volume !== undefined && isLocalVolume(volume) && source.uses.some((use) => !use.mount.readOnly && hasReplicas(use));

const about = (sources: readonly Source[], text: (paths: string, first: Source) => string): string[] =>
  sources.length === 0 ? [] : [text(sources.map(({ path }) => path).join(", "), sources[0]!)];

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
      shipments.filter(isSplit).map(({ source }) => source),
      (paths) =>
        `Replicas on different nodes don't share what they write to these: ${paths}. If they must, keep them on one node with a constraint, or use a volume on NFS`,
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
