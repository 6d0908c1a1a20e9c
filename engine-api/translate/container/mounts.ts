// The mounts of containers, in the form that services and `HostConfig.Mounts` have.

import { fieldError } from "#base/errors.ts";
import type { Fields } from "#engine-api/translate/fields.ts";
import { omitEmpty } from "#engine-api/translate/omit-empty.ts";
import { Mount } from "#proto/gen/types.ts";

/** The size of this folder is that of a tmpfs, which covers the default one. */
export const SHM = "/dev/shm";

/** "/data/" and "/data" are the same mount point. */
export const cleanTarget = (path: string): string => path.replace(/\/+/g, "/").replace(/(?<=.)\/$/, "");

/** @param tmpfs the object with `Mode`, the permissions of the folder, and `Options` such as [["exec"], ["uid", "5"]] */
const tmpfsOptions = (tmpfs: Fields): string => {
  const mode = tmpfs.integer("Mode");
  const given = tmpfs.value("Options");
  const others = Array.isArray(given) ? given.map((option) => [option].flat().join("=")) : [];
  return [...(mode === 0 ? [] : [`mode=${mode.toString(8)}`]), ...others].join(",");
};

/** The value of `Mount.recursive`. @param mount the whole mount */
const recursiveOf = (mount: Fields): string | undefined => {
  const bind = mount.object("BindOptions");
  const isWritable = bind.flag("ReadOnlyNonRecursive");
  const isForced = bind.flag("ReadOnlyForceRecursive");
  if (isWritable && isForced)
    throw fieldError(
      "invalid",
      bind.path("ReadOnlyForceRecursive"),
      "it conflicts with ReadOnlyNonRecursive",
      "Use only one",
    );
  if (bind.flag("NonRecursive")) return "disabled";
  if (isForced) return "readonly";
  return isWritable && mount.flag("ReadOnly") ? "writable" : undefined;
};

export const mountFromDocker = (fields: Fields): Mount => {
  const volume = fields.object("VolumeOptions");
  const tmpfs = fields.object("TmpfsOptions");
  const type = fields.text("Type");
  return Mount.fromPartial({
    type,
    source: fields.text("Source"),
    target: fields.text("Target"),
    readOnly: fields.flag("ReadOnly"),
    tmpfsSizeBytes: tmpfs.integer("SizeBytes"),
    tmpfsOptions: tmpfsOptions(tmpfs),
    noCopy: volume.flag("NoCopy"),
    subpath: (type === "image" ? fields.object("ImageOptions") : volume).text("Subpath"),
    driverOpts: volume.object("DriverConfig").map("Options"),
    labels: volume.map("Labels"),
    propagation: fields.object("BindOptions").text("Propagation"),
    createSource: fields.object("BindOptions").flag("CreateMountpoint"),
    recursive: recursiveOf(fields),
  });
};

export const mountToDocker = (mount: Mount): Record<string, unknown> =>
  omitEmpty({
    Type: mount.type,
    Source: mount.source,
    Target: mount.target,
    ReadOnly: mount.readOnly,
    BindOptions: omitEmpty({
      Propagation: mount.propagation,
      NonRecursive: mount.recursive === "disabled",
      ReadOnlyNonRecursive: mount.recursive === "writable",
      ReadOnlyForceRecursive: mount.recursive === "readonly",
    }),
    TmpfsOptions: omitEmpty({
      SizeBytes: mount.tmpfsSizeBytes,
      Mode: Number.parseInt(/\bmode=([0-7]+)/.exec(mount.tmpfsOptions)?.[1] ?? "0", 8),
    }),
    ImageOptions: omitEmpty({ Subpath: mount.type === "image" ? mount.subpath : "" }),
    VolumeOptions: omitEmpty({
      NoCopy: mount.noCopy,
      Subpath: mount.type === "image" ? "" : mount.subpath,
      Labels: mount.labels,
      DriverConfig: omitEmpty({ Options: mount.driverOpts }),
    }),
  });
