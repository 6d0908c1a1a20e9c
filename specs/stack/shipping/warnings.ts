// Says where shipped files behave differently from the bind mounts of Compose.

import type { Shipment } from "./ship.ts";
import { isBelow, plainPath, type Source, type Use } from "./sources.ts";

const isWritten = ({ uses }: Source): boolean => uses.some(({ mount }) => !mount.readOnly);

const about = (sources: readonly Source[], text: (paths: string) => string): string[] =>
  sources.length === 0 ? [] : [text(sources.map(({ path }) => path).join(", "))];

/** Whether the service of this use mounts `inner` where its mount of `outer` would show it. */
const mountsInPlace = ({ service, mount }: Use, outer: Source, inner: Source): boolean => {
  const place = plainPath(`${mount.target}/${inner.absolute.slice(outer.absolute.length)}`);
  return inner.uses.some((use) => use.service === service && plainPath(use.mount.target) === place);
};

const separated = (outer: Shipment, inner: Shipment): string[] => {
  if (outer === inner || !isBelow(inner.source.absolute, outer.source.absolute)) return [];
  if (outer.choice === inner.choice && outer.volume === undefined) return [];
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
      (paths) =>
        `Shipped files are read-only, so writes to these will fail: ${paths}. Add :ro if that is right, or give the mount x-ship: copy for a writable volume`,
    ),
    ...about(
      byDefault("volume").filter((source) => !isWritten(source)),
      (paths) =>
        `These are volumes to which no service writes: ${paths}. If you meant to ship files, create them or correct the path`,
    ),
    ...about(
      others.filter(isInProject),
      (paths) =>
        `These are not shipped, because their mounts have absolute paths: ${paths}. Write them like this to ship them`,
    ),
    ...shipments.flatMap((outer) => shipments.flatMap((inner) => separated(outer, inner))),
  ];
};
