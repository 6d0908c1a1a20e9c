// Decides what the source of a relative bind mount becomes. The folder on the user's machine is weak evidence: a local run fills
// ./pgdata, and a fresh clone lacks ./dist. So what the deployed services have counts more, and only `x-ship` changes that.

import { attempt } from "#base/attempt.ts";
import type { Mount, ServiceSpec } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { isShipped, SHIPPED_LABEL } from "#proto/model/shipped-files.ts";
import { addIssue } from "#specs/stack/reader.ts";
import { type Choice, choiceOf, plainPath, type Source, type Use } from "./sources.ts";

/** An `empty` folder may have placeholders such as .gitkeep. */
export type Kind = "missing" | "empty" | "folder" | "file";

/** The specs of the stack's services in the cluster, by name. */
export type Deployed = ReadonlyMap<string, ServiceSpec>;

/** `source`: the path on the node for a bind mount, and else that in the project. */
type Present = { readonly choice: Choice; readonly source: string };

/** What the deployed service has at the target of this mount. A read-only bind mount has nothing to lose, and does not count. */
const presentAt = ({ service, mount: wanted }: Use, deployed: Deployed): Present | undefined => {
  const { mounts = [], configs = [] } = deployed.get(specName(service.spec))?.task?.container ?? {};
  const isThere = ({ target }: { readonly target: string }): boolean => plainPath(target) === plainPath(wanted.target);
  const mount = mounts.find(isThere);
  if (mount?.type === "bind") return mount.readOnly ? undefined : { choice: "bind", source: mount.source };
  const ofVolume = mount?.labels[SHIPPED_LABEL];
  if (ofVolume !== undefined) return { choice: "volume", source: ofVolume };
  const config = configs.filter(isShipped).find(isThere);
  return config && { choice: "read-only", source: config.shippedFrom! };
};

const presentOf = ({ uses }: Source, deployed: Deployed): Present[] =>
  uses.flatMap((use) => presentAt(use, deployed) ?? []);

/** For a deployment without shipping. It would give the containers other files, or an empty folder instead of their data. */
export const refuseIfShipped = (source: Source, deployed: Deployed): void => {
  if (presentOf(source, deployed).every(({ choice }) => choice === "bind") || choiceOf(source) === "bind") return;
  addIssue(
    source.at,
    `the stack was deployed with --ship-files, and ${source.path} would now be a path on the nodes`,
    "Add --ship-files, or write x-ship-files: true in the file. If you mean the nodes' path, give the mount x-ship: bind",
  );
};

/** A deployed mount that writes to the volume for this path. */
const writerIn = (deployed: Deployed, path: string): Mount | undefined =>
  deployed
    .values()
    .flatMap(({ task }) => task?.container?.mounts ?? [])
    .find(({ labels, readOnly }) => labels[SHIPPED_LABEL] === path && !readOnly);

const keepVolume = ({ path, at }: Source, { subpath }: Mount, kindOf: () => Kind): Choice => {
  if (subpath !== "") return "copy";
  // A local run may have left a folder that the user can't read.
  const kind = attempt(kindOf);
  if (kind === "file") return "read-only";
  if (kind === "folder")
    at.found.warnings.add(
      `The files in ${path} are not shipped, because its volume may have data. Give the mount x-ship: volume if that is right, or else x-ship: read-only`,
    );
  return "volume";
};

/** For a source without `x-ship`. Adds an issue if the user must choose. */
export const defaultChoice = (source: Source, kindOf: () => Kind, deployed: Deployed): Choice => {
  const { path, at } = source;
  const writer = writerIn(deployed, path);
  if (writer !== undefined) return keepVolume(source, writer, kindOf);
  const present = presentOf(source, deployed);
  const kind = kindOf();
  const volume = present.find((each) => each.choice === "volume" && writerIn(deployed, each.source));
  if (volume !== undefined)
    addIssue(
      at,
      `the service has its data in the volume for ${volume.source}, and ${path} would hide it`,
      `Keep the path ${volume.source}, or give the mount x-ship: volume, copy or read-only`,
    );
  const bind = present.find(({ choice }) => choice === "bind");
  if (bind !== undefined && kind !== "file")
    addIssue(
      at,
      `the service may have data in ${bind.source} on its node, which shipping would hide`,
      "If it has none, remove the stack first. Otherwise give the mount x-ship: bind, or leave the data behind with x-ship: volume, copy or read-only",
    );
  const wasShipped = present.some(({ choice }) => choice === "read-only");
  return wasShipped || kind === "file" || kind === "folder" ? "read-only" : "volume";
};
