// Reads `volumes:` and `tmpfs:` of a service, in the short and the long syntax of Compose.

import type { Problem } from "#base/errors.ts";
import { Mount } from "#proto/gen/types.ts";
import { RECURSIVE_MODES, recursiveMode } from "#specs/container/bind-mounts.ts";
import { MOUNT_TYPES, PROPAGATIONS, parseShortMount, parseTmpfs } from "#specs/container/mount-text.ts";
import type { Placed, StackScope } from "#specs/settings/setting.ts";
import { BIND, MOUNT, MOUNTED_IMAGE, MOUNTED_VOLUME, TMPFS } from "#specs/stack/keys.ts";
import { lastOfEach } from "#specs/stack/lists.ts";
import {
  addIssue,
  fields,
  flag,
  isNothing,
  items,
  missing,
  oneOf,
  pairs,
  placedItem,
  sizeBytes,
  text,
  textOrItems,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";
import { fileMode } from "#specs/stack/shared-files.ts";

/** One of the names, or "". */
const nameIn = (names: readonly string[], value: Value | undefined): string =>
  oneOf<string>(value, Object.fromEntries(names.map((name) => [name, name])), "");

const longMount = (value: Value): Mount => {
  const given = fields(value, MOUNT);
  const type = nameIn(MOUNT_TYPES, given.type);
  if (isNothing(given.type)) addIssue(missing(value, "type"), "is missing", "Write type: volume, bind, tmpfs or image");
  if (text(given.target) === "") addIssue(missing(value, "target"), "is missing", "Specify the path in the container");
  const volume = fields(given.volume, MOUNTED_VOLUME);
  const image = fields(given.image, MOUNTED_IMAGE);
  const tmpfs = fields(given.tmpfs, TMPFS);
  const bind = fields(given.bind, BIND);
  const mode = fileMode(tmpfs.mode, 0o7777);
  return Mount.fromPartial({
    type,
    source: text(given.source),
    target: text(given.target),
    readOnly: flag(given.read_only),
    tmpfsSizeBytes: sizeBytes(tmpfs.size) ?? 0,
    tmpfsOptions: mode === undefined ? "" : `mode=${mode.toString(8)}`,
    noCopy: flag(volume.nocopy),
    subpath: text(type === "image" ? image.subpath : volume.subpath),
    propagation: nameIn(PROPAGATIONS, bind.propagation),
    recursive: recursiveMode(nameIn(RECURSIVE_MODES, bind.recursive)),
    createSource: flag(bind.create_host_path),
    labels: pairs(volume.labels),
    sameOnAllNodes: flag(given["x-same-on-all-nodes"]) || undefined,
  });
};

/** Replaces the key of a volume in the file by its name on the nodes, and adds its options and labels. */
const named = ({ item, at }: Placed<Mount>, { volumes: defined }: StackScope): Placed<Mount> => {
  if (item.type !== "volume" || item.source === "" || item.source.includes("{{")) return { item, at };
  const volume = defined.get(item.source);
  if (volume !== undefined) {
    const { name: source, driverOpts, labels } = volume;
    return { item: { ...item, source, driverOpts, labels: { ...labels, ...item.labels } }, at };
  }
  addIssue(
    at!,
    `volume "${item.source}" is not defined in this file`,
    'Add it to "volumes:", or use a path like ./data',
  );
  return { item, at };
};

/** An empty source, as from `${DATA:-}:/data`, would become a volume without a name. Compose refuses it too. */
const shortMount = (written: string): Mount | Problem =>
  written.startsWith(":")
    ? { reason: `"${written}" has an empty source`, remedy: "Write a volume or a path before the colon" }
    : parseShortMount(written);

/** The source of a mount as it is written, if it is relative to the file or to the home directory. */
export const writtenSource = (mount: Value): string | undefined => {
  const { node } = valueAt(mount, "source") ?? mount;
  return node.kind === "text" ? node.relative?.split(":", 1)[0] : undefined;
};

export const volumes = (value: Value | undefined, scope: StackScope): Placed<Mount>[] => {
  const mounts = items(value).flatMap((at) =>
    at.node.kind === "mapping" ? [{ item: longMount(at), at }] : placedItem(at, shortMount(text(at))),
  );
  return lastOfEach(
    mounts.map((mount) => named(mount, scope)),
    ({ target }) => target,
  );
};

export const tmpfsMounts = (v: Value | undefined): Placed<Mount>[] =>
  lastOfEach(
    textOrItems(v).flatMap((at) => placedItem(at, parseTmpfs(text(at)))),
    ({ target }) => target,
  );
