// Says where shipped files behave differently from the bind mounts of Compose.

import { isKeptTogether, type Shipment } from "./ship.ts";
import { isBelow, plainPath, type Source, type Use } from "./sources.ts";

const hasReplicas = ({ service: { spec } }: Use): boolean => spec.replicas > 1 || spec.autoscale !== undefined;

/** The sources whose volumes bring several replicas to one node. */
const sharedByReplicas = (shipments: readonly Shipment[]): Source[] =>
  shipments.flatMap(({ source, volume }) =>
    volume && source.uses.some((use) => hasReplicas(use) && isKeptTogether(volume, use.service)) ? source : [],
  );

const about = (sources: readonly Source[], text: (paths: string) => string): string[] =>
  sources.length === 0 ? [] : [text(sources.map(({ path }) => (path === "." ? "./" : path)).join(", "))];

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
      byDefault("empty"),
      (paths) => `These have no files, and no service writes to them: ${paths}. Check their paths`,
    ),
    ...about(
      sharedByReplicas(shipments),
      (paths) =>
        `New replicas that mount these run on one node, so that they share the files: ${paths}. To spread them, use a volume on NFS, or give each its own with max_replicas_per_node: 1`,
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
