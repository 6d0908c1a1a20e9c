// Replaces the relative bind mounts of a stack by configs and volumes (docs/reference/shipped-files.md).

import { TswarmError } from "#base/errors.ts";
import { type FileReference, Mount, SharedFileSpec } from "#proto/gen/types.ts";
import { isLocalVolume } from "#proto/model/data.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { fileReference } from "#specs/container/file-references.ts";
import { fitsOneNode, SAME_NODE_LABEL } from "#specs/same-node.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { addIssue } from "#specs/stack/reader.ts";
import { MOUNTS, mountsOf, type StackService, withList } from "#specs/stack/service/stack-service.ts";
import type { StackVolume } from "#specs/stack/volume.ts";
import { type Deployed, defaultOutcome, type Kind, type Outcome } from "./decide.ts";
import { configName, volumeName } from "./names.ts";
import { choiceOf, plainPath, type Source } from "./sources.ts";

const CONFIGS = "task.container.configs";
/** The name of a copied file in its volume. */
const COPIED_FILE = "file";

/** `files` and `bytes` count regular files before compression. */
export type Packed = { readonly data: Buffer; readonly files: number; readonly bytes: number };

export type PackOptions = {
  /** The absolute paths of folders whose entries are left out. */
  readonly emptied: ReadonlySet<string>;
  /** Put the source into a folder, under this name. */
  readonly as?: string | undefined;
};

/** The files on the user's machine. Both functions throw a TswarmError with one issue. */
export type Project = {
  kindOf(absolute: string): Kind;
  pack(absolute: string, options: PackOptions): Packed;
};

export type Shipping = {
  readonly stack: string;
  readonly project: Project;
  readonly deployed: Deployed;
  /** Those that the file defines, by key. */
  readonly volumes: ReadonlyMap<string, StackVolume>;
};

type Decided = { readonly source: Source; readonly choice: Outcome; readonly isChosen: boolean };

/** What a source has become. A copy has both a volume and a config. */
export type Shipment = Decided & {
  readonly volume?: Mount | undefined;
  readonly config?: (Packed & { readonly name: string }) | undefined;
};

const orIssue = <T>({ at }: Source, read: () => T): T[] => {
  try {
    return [read()];
  } catch (error) {
    if (!(error instanceof TswarmError)) throw error;
    for (const { field, reason, remedy } of error.issues) addIssue(at, `can't ship ${field}: ${reason}`, remedy);
    return [];
  }
};

const volumeFor = ({ path }: Source, { stack, volumes }: Shipping, subpath = ""): Mount => {
  const plain: StackVolume = { name: volumeName(stack, path), driverOpts: {}, labels: { [STACK_LABEL]: stack } };
  const { name, driverOpts, labels } = volumes.get(plain.name.slice(stack.length + 1)) ?? plain;
  return Mount.fromPartial({
    type: "volume",
    source: name,
    subpath,
    driverOpts,
    labels: { ...labels, [SHIPPED_LABEL]: path },
  });
};

const decide = (source: Source, shipping: Shipping): Decided => {
  const chosen = choiceOf(source);
  const kindOf = (): Kind => shipping.project.kindOf(source.absolute);
  const choice = chosen ?? defaultOutcome(source, volumeFor(source, shipping).source, kindOf, shipping.deployed);
  return { source, choice, isChosen: chosen !== undefined };
};

const shipmentOf = (decided: Decided, emptied: ReadonlySet<string>, shipping: Shipping): Shipment => {
  const { source, choice } = decided;
  const { stack, project } = shipping;
  if (choice === "bind" || choice === "empty") return decided;
  if (choice === "volume") return { ...decided, volume: volumeFor(source, shipping) };
  const as =
    choice === "copy" && ["file", "empty file"].includes(project.kindOf(source.absolute)) ? COPIED_FILE : undefined;
  const config = { ...project.pack(source.absolute, { emptied, as }), name: configName(stack, source.path) };
  return { ...decided, config, volume: choice === "copy" ? volumeFor(source, shipping, as) : undefined };
};

/** Two mounts must not share their data only because their names are alike. */
const refuseSharedVolumes = (shipments: readonly Shipment[], services: readonly StackService[]): void => {
  const taken = new Set(services.flatMap(mountsOf).map(({ item }) => item.source));
  for (const { source, volume } of shipments) {
    if (volume === undefined) continue;
    if (taken.has(volume.source))
      addIssue(
        source.at,
        `${source.path} would become the volume ${volume.source}, which another mount has`,
        "Rename the one that has no data yet",
      );
    taken.add(volume.source);
  }
};

/** Adds an issue for each source that can't be shipped. */
export const shipmentsOf = (
  sources: readonly Source[],
  services: readonly StackService[],
  shipping: Shipping,
): Shipment[] => {
  const decided = sources.flatMap((source) => orIssue(source, () => decide(source, shipping)));
  const emptied = new Set(decided.flatMap(({ source, choice }) => (choice === "read-only" ? [] : source.absolute)));
  const shipments = decided.flatMap((each) => orIssue(each.source, () => shipmentOf(each, emptied, shipping)));
  refuseSharedVolumes(shipments, services);
  return shipments;
};

export const configSpecOf = ({ config }: Shipment): SharedFileSpec | undefined =>
  config && SharedFileSpec.fromPartial({ annotations: { name: config.name }, data: config.data });

/** In Compose, all containers share the folder. So they get one node, unless the file spreads them or has chosen a label. */
export const isKeptTogether = (volume: Mount, { spec }: StackService): boolean =>
  isLocalVolume(volume) &&
  !(SAME_NODE_LABEL in volume.labels) &&
  fitsOneNode({ ...spec, replicas: Math.max(spec.replicas, spec.autoscale?.max ?? 0) });

export const withShipments = (services: readonly StackService[], shipments: readonly Shipment[]): StackService[] => {
  const replacing = shipments.filter(({ choice }) => choice !== "bind");
  const byMount = new Map(replacing.flatMap((each) => each.source.uses.map(({ mount }) => [mount, each])));
  return services.map((service) => {
    if (!mountsOf(service).some(({ item }) => byMount.has(item))) return service;
    const mounts: Placed<Mount>[] = [];
    const configs = [...(service.lists.get(CONFIGS) ?? [])] as Placed<FileReference>[];
    for (const { item, at } of mountsOf(service)) {
      const { source, choice, volume, config } = byMount.get(item) ?? {};
      const target = plainPath(item.target);
      if (source === undefined) mounts.push({ item, at });
      if (choice === "empty") mounts.push({ item: Mount.fromPartial({ type: "tmpfs", target, readOnly: true }), at });
      if (volume) {
        const labels = isKeptTogether(volume, service)
          ? { ...volume.labels, [SAME_NODE_LABEL]: "true" }
          : volume.labels;
        mounts.push({ item: { ...volume, labels, target, readOnly: item.readOnly, noCopy: config !== undefined }, at });
      }
      if (config) configs.push({ item: { ...fileReference(config.name), target, shippedFrom: source!.path }, at });
    }
    return withList(withList(service, MOUNTS, mounts), CONFIGS, configs);
  });
};
