// Decides what the source of a relative bind mount becomes. The folder on the user's machine is weak evidence: a local run fills
// ./pgdata, and a fresh clone lacks ./dist. So what the deployed services have counts more.

import { attempt } from "#base/attempt.ts";
import type { ContainerSpec, Mount, ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isShipped, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { addIssue, flag, isNothing, valueAt } from "#specs/stack/reader.ts";
import { type Choice, choiceOf, isWritten, plainPath, type Source, withChoice } from "./sources.ts";

/** Placeholders such as .gitkeep are no content. A `skeleton` has subfolders, but no content. */
export type Kind = "missing" | "empty folder" | "skeleton" | "folder" | "empty file" | "file";

/** `empty` is an empty read-only folder. A volume to which nobody writes would only tie its services to one node. */
export type Outcome = Choice | "empty";

/** The specs of the stack's services in the cluster, by name. */
export type Deployed = ReadonlyMap<string, ServiceSpec>;

type Present = Pick<ContainerSpec, "mounts" | "configs">;

const pathOf = ({ labels }: Mount): string | undefined => labels[SHIPPED_LABEL];

/** The deployed mounts and shipped configs with this source or at its targets, because the file may have changed either. */
const presentOf = ({ path, absolute, uses }: Source, deployed: Deployed): Present => {
  const places = new Set(uses.map(({ service, mount }) => `${specName(service.spec)}:${plainPath(mount.target)}`));
  const present: Present = { mounts: [], configs: [] };
  for (const [name, { task }] of deployed) {
    const isAtTarget = (target: string): boolean => places.has(`${name}:${plainPath(target)}`);
    for (const mount of task!.container!.mounts)
      if (isAtTarget(mount.target) || pathOf(mount) === path || mount.source === absolute) present.mounts.push(mount);
    for (const config of task!.container!.configs.filter(isShipped))
      if (isAtTarget(config.target) || config.shippedFrom === path) present.configs.push(config);
  }
  return present;
};

/** For a deployment without shipping. It would give the containers other files, or an empty folder instead of their data. */
export const refuseIfShipped = (source: Source, deployed: Deployed): void => {
  const { mounts, configs } = presentOf(source, deployed);
  if ((configs.length === 0 && !mounts.some(pathOf)) || choiceOf(source) === "bind") return;
  addIssue(
    source.at,
    `the stack was deployed with --ship-files, and ${source.path} would now be a path on the nodes`,
    `Add --ship-files, or x-ship-files: true to the file. If you mean the nodes' path, write ${withChoice(source, "bind")}`,
  );
};

/** A copy keeps the subfolders, and belongs to the container's user. A plain volume has the owner that the image gives it. */
const volumeOrCopy = ({ uses }: Source, kind: Kind | undefined): Choice => {
  const hasUser = uses.some(({ service }) => service.spec.task!.container!.user !== "");
  return kind === "skeleton" || kind === "empty file" || (kind === "empty folder" && hasUser) ? "copy" : "volume";
};

const keepVolume = (source: Source, { subpath }: Mount, kind: Kind | undefined): Choice => {
  // The file was missing at first, and no program can have used a folder in its place.
  if (subpath === "" && kind === "file") return "read-only";
  const choice = subpath === "" ? volumeOrCopy(source, kind) : "copy";
  if (kind === "folder" || kind === "file")
    source.at.found.warnings.add(
      `The content of ${source.path} does not reach the containers, because its volume may have data. To ship it, write ${withChoice(source, "read-only")}. x-ship: ${choice} ends this warning`,
    );
  return choice;
};

/** With `:ro`, the user says that a path on the node has only had copies of these files. */
const hasData = (mount: Mount, source: Source): boolean => {
  if (mount.type === "bind") return !mount.readOnly && isWritten(source);
  return mount.type === "volume" && mount.source !== "" && (!mount.readOnly || pathOf(mount) !== undefined);
};

const refuseToHide = (source: Source, { type, source: name }: Mount): void => {
  const [place, keep] =
    type === "bind"
      ? [
          `${name} on its node`,
          `If it has none, add :ro or remove the stack first. To keep it, write ${withChoice(source, "bind")}`,
        ]
      : [`the volume ${name}`, "To keep it, restore the former source of the mount"];
  addIssue(
    source.at,
    `a service may have data in ${place}, which shipping ${source.path} would hide`,
    `${keep}. To leave it behind, write ${withChoice(source, "volume")}, or copy or read-only`,
  );
};

const mustExist = ({ uses }: Source): boolean =>
  uses.map(({ at }) => valueAt(valueAt(at, "bind"), "create_host_path")).some((key) => !isNothing(key) && !flag(key));

/**
 * For a source without `x-ship`. Adds an issue if the user must choose.
 * @param volume the name that its volume would have
 */
export const defaultOutcome = (source: Source, volume: string, kindOf: () => Kind, deployed: Deployed): Outcome => {
  const { path, at } = source;
  const { mounts, configs } = presentOf(source, deployed);
  const own = mounts.find((mount) => mount.source === volume);
  const hidden = mounts.find((mount) => mount.source !== volume && hasData(mount, source));
  if (hidden !== undefined) refuseToHide(source, hidden);
  // A local run may have left a folder that the user can't read.
  if (own !== undefined) return keepVolume(source, own, attempt(kindOf));
  const kind = kindOf();
  if (kind === "file" || kind === "folder") return "read-only";
  if (kind === "empty file" && (configs.length > 0 || !isWritten(source))) return "read-only";
  if (configs.length > 0)
    addIssue(
      at,
      `${path} has no files, but the deployed release has shipped some`,
      `Create them. To ship an empty folder, write ${withChoice(source, "read-only")}`,
    );
  if (kind === "missing" && mustExist(source))
    addIssue(at, `${path} does not exist`, "Create it, or remove create_host_path: false");
  return isWritten(source) ? volumeOrCopy(source, kind) : "empty";
};
