// Decides what the source of a relative bind mount becomes. The folder on the user's machine is weak evidence: a local run fills
// ./pgdata, and a fresh clone lacks ./dist. So what the cluster has counts more.

import { attempt } from "#base/attempt.ts";
import type { ContainerSpec, Mount, ServiceSpec } from "#proto/gen/types.ts";
import { dataOfService } from "#proto/model/data.ts";
import { specName } from "#proto/model/object-names.ts";
import { isShipped, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { addIssue, flag, isNothing, valueAt } from "#specs/stack/reader.ts";
import { isDataFile, isDataPlace, type Nature, natureOf, type Places } from "./nature.ts";
import { type Choice, isForScratch, isWritten, plainPath, type Source, withChoice } from "./sources.ts";

/** Placeholders such as .gitkeep are no content. A `skeleton` has subfolders, but no content. */
export type Kind = "missing" | "empty folder" | "skeleton" | "folder" | "empty file" | "file";

/** `empty` is an empty read-only folder. A volume to which nobody writes would only tie its services to one node. */
export type Outcome = Choice | "empty";

export type Deployed = {
  /** The specs of the stack's services in the cluster, by name. */
  readonly services: ReadonlyMap<string, ServiceSpec>;
  /** The names of the volumes on the nodes that sources without a deployed mount may have left. */
  readonly volumes: ReadonlySet<string>;
};

/** A source on the user's machine. It is read only if the decision needs it. */
export type Local = { kind(): Kind; entries(): readonly string[] };

type Present = Pick<ContainerSpec, "mounts" | "configs">;

const pathOf = ({ labels }: Mount): string | undefined => labels[SHIPPED_LABEL];

/** The deployed mounts and shipped configs with this source or at its targets, because the file may have changed either. */
export const presentOf = ({ path, absolute, uses }: Source, services: Deployed["services"]): Present => {
  const places = new Set(uses.map(({ service, mount }) => `${specName(service.spec)}:${plainPath(mount.target)}`));
  const present: Present = { mounts: [], configs: [] };
  for (const [name, { task }] of services) {
    const isAtTarget = (target: string): boolean => places.has(`${name}:${plainPath(target)}`);
    for (const mount of task!.container!.mounts)
      if (isAtTarget(mount.target) || pathOf(mount) === path || mount.source === absolute) present.mounts.push(mount);
    for (const config of task!.container!.configs.filter(isShipped))
      if (isAtTarget(config.target) || config.shippedFrom === path) present.configs.push(config);
  }
  return present;
};

/** The names under which nodes record the data of the source, if it has been a bind mount. */
export const bindVolumesOf = ({ absolute, uses }: Source): string[] =>
  uses
    .flatMap(({ service }) => dataOfService(service))
    .flatMap(({ kind, hostPath, source }) => (kind === "bind" && plainPath(hostPath) === absolute ? source : []));

const placesOf = ({ path, uses }: Source): Places => ({
  path,
  targets: uses.flatMap(({ mount }) => (mount.readOnly ? [] : plainPath(mount.target))),
});

const natureIn = (source: Source, kind: Kind | undefined, local: Local): Nature | undefined => {
  if (kind !== "file" && kind !== "folder") return undefined;
  if (!isWritten(source)) return "code";
  if (kind === "file") return isDataFile(source.path) ? "data" : "code";
  return natureOf(placesOf(source), local.entries());
};

/** A copy keeps the subfolders, and belongs to the container's user. A plain volume has the owner that the image gives it. */
const volumeOrCopy = ({ uses }: Source, kind: Kind | undefined): Choice => {
  const hasUser = uses.some(({ service }) => service.spec.task!.container!.user !== "");
  return kind === "skeleton" || kind === "empty file" || (kind === "empty folder" && hasUser) ? "copy" : "volume";
};

const askForNature = (source: Source, reason: string, forData: Choice): void =>
  addIssue(
    source.at,
    reason,
    `For files that follow each release, write ${withChoice(source, "read-only")}. For data that containers keep, write ${withChoice(source, forData)}`,
  );

/** @param isFile the volume has a copy of a single file */
const keepVolume = (source: Source, isFile: boolean, local: Local): Choice => {
  // A local run may have left a folder that the user can't read.
  const kind = attempt(local.kind);
  if (isFile) return "copy";
  // The file was missing at first, and no program can have used a folder in its place.
  if (kind === "file") return "read-only";
  const places = placesOf(source);
  const nature = kind === "folder" ? natureOf(places, local.entries()) : undefined;
  if (places.targets.length > 0 && (nature === "code" || (nature === "mixed" && !isDataPlace(places))))
    askForNature(source, `${source.path} has code or settings, but containers may have data in its volume`, "volume");
  return nature === "data" && !isForScratch(source) ? "copy" : volumeOrCopy(source, kind);
};

/** The nodes may have other files at that path than this machine has. */
const askAboutBind = (source: Source, path: string, local: Local): Choice => {
  const kind = attempt(local.kind);
  const nature = natureIn(source, kind, local);
  const ofFiles = nature === "code" || !isWritten(source) ? "read-only" : "copy";
  const other = nature === undefined && (kind ?? "missing") === "missing" ? "volume" : ofFiles;
  const instead = {
    "read-only": "To ship the files of this machine instead",
    copy: "To leave those files behind, and begin a volume with a copy from this machine",
    volume: "To leave those files behind, and begin with an empty volume",
  }[other];
  addIssue(
    source.at,
    `the stack has used the path ${path} of its nodes, which shipping ${source.path} would hide`,
    `To keep that path, write ${withChoice(source, "bind")}. ${instead}, write ${withChoice(source, other)}`,
  );
  return "bind";
};

const hasData = (mount: Mount): boolean =>
  mount.type === "volume" && mount.source !== "" && (!mount.readOnly || pathOf(mount) !== undefined);

const refuseToHide = (source: Source, { source: name }: Mount): void =>
  addIssue(
    source.at,
    `a service may have data in the volume ${name}, which shipping ${source.path} would hide`,
    `To keep it, restore the former source of the mount. To leave it behind, write ${withChoice(source, "volume")}, or copy or read-only`,
  );

const mustExist = ({ uses }: Source): boolean =>
  uses.map(({ at }) => valueAt(valueAt(at, "bind"), "create_host_path")).some((key) => !isNothing(key) && !flag(key));

/** @param wasShipped the deployed release has the files read-only, and works with that */
const withContent = (source: Source, nature: Nature, wasShipped: boolean): Choice => {
  if (nature === "data") return isForScratch(source) ? "volume" : "copy";
  if (nature === "code" || wasShipped) return "read-only";
  askForNature(source, `containers can write to ${source.path}, and its files may be code or data`, "copy");
  return "bind";
};

const withoutContent = (source: Source, kind: Kind, wasShipped: boolean): Outcome => {
  const { path, at } = source;
  if (kind === "empty file" && (wasShipped || !isWritten(source))) return "read-only";
  if (wasShipped)
    addIssue(
      at,
      `${path} has no files, but the deployed release has shipped some`,
      `Create them. To ship an empty folder, write ${withChoice(source, "read-only")}`,
    );
  if (kind === "missing" && mustExist(source))
    addIssue(at, `${path} does not exist`, `Create it, or write ${withChoice(source, "volume")}`);
  return isWritten(source) ? volumeOrCopy(source, kind) : "empty";
};

/**
 * For a source without `x-ship`. Adds an issue if the user must choose.
 * @param volume the name that its volume would have
 */
export const defaultOutcome = (source: Source, volume: string, local: Local, deployed: Deployed): Outcome => {
  const { mounts, configs } = presentOf(source, deployed.services);
  const bind = mounts.find(({ type }) => type === "bind");
  if (bind !== undefined) return askAboutBind(source, bind.source, local);
  const hidden = mounts.find((mount) => mount.source !== volume && hasData(mount));
  if (hidden !== undefined) refuseToHide(source, hidden);
  const own = mounts.find((mount) => mount.source === volume);
  if (own !== undefined) return keepVolume(source, own.subpath !== "", local);
  if (deployed.volumes.has(volume))
    return keepVolume(source, isDataFile(source.path) || attempt(local.kind) === "empty file", local);
  if (bindVolumesOf(source).some((name) => deployed.volumes.has(name)))
    return askAboutBind(source, source.absolute, local);
  const kind = local.kind();
  const nature = natureIn(source, kind, local);
  const wasShipped = configs.length > 0;
  return nature === undefined ? withoutContent(source, kind, wasShipped) : withContent(source, nature, wasShipped);
};
