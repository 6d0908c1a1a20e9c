// Parses the flag --mount.
import type { Issue } from "#base/errors.ts";
import { Mount } from "#proto/gen/types.ts";
import { recursiveMode, recursiveProblem } from "#specs/container/bind-mounts.ts";
import { areTmpfsOptions, MOUNT_TYPES } from "#specs/container/mount-text.ts";
import { driverProblem } from "#specs/container/volume-options.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import { formatSize, parseSize, splitPair } from "#specs/quantities.ts";

const SWITCHES: readonly string[] = ["readonly", "ro", "volume-nocopy", "bind-nonrecursive", "same-on-all-nodes"];

/** The start of fields that only one type of mounts has, such as "tmpfs-size". */
const ONLY_WITH = /^(volume|bind|tmpfs|image)-/;

/**
 * Parses "type=volume,source=data,target=/b", "type=bind,source=/a,target=/b,readonly",
 * "type=tmpfs,target=/t,tmpfs-size=64m,tmpfs-mode=1770" or "type=image,source=web:1,target=/b,image-subpath=srv". The fields `tmpfs-opt` and
 * `same-on-all-nodes` are additions of tswarm.
 */
export const parseMount = (flag: string, written: string, issues: Issue[]): Mount => {
  const out = Mount.fromPartial({ type: "volume" });
  const put = (pairs: Record<string, string>, written: string): void => {
    const [name, value] = splitPair(written);
    pairs[name] = value;
  };
  const bad = (reason: string, remedy: string) => issues.push({ field: flag, reason, remedy });
  const given = splitFields(written);
  const tmpfsOptions: string[] = [];
  for (const field of given) {
    const [key, value] = splitPair(field);
    const isOn = !field.includes("=") || /^(1|t|true)$/i.test(value);
    if (SWITCHES.includes(key) && !isOn && !/^(0|f|false)$/i.test(value))
      bad(`"${value}" is not a value of ${key}`, "Use true or false");
    if (key === "type") out.type = value;
    else if (key === "source" || key === "src") out.source = value;
    else if (key === "target" || key === "dst" || key === "destination") out.target = value;
    else if (key === "readonly" || key === "ro") out.readOnly = isOn;
    else if (key === "same-on-all-nodes") out.sameOnAllNodes = isOn || undefined;
    else if (key === "bind-propagation") out.propagation = value;
    else if (key === "bind-recursive") out.recursive = recursiveMode(value);
    else if (key === "bind-nonrecursive") out.recursive = isOn ? "disabled" : undefined;
    else if (key === "volume-nocopy") out.noCopy = isOn;
    else if (key === "volume-subpath" || key === "image-subpath") out.subpath = value;
    else if (key === "volume-opt") put(out.driverOpts, value);
    else if (key === "volume-label") put(out.labels, value);
    else if (key === "volume-driver") {
      const problem = driverProblem(value);
      if (problem !== undefined) bad(problem.reason, problem.remedy);
    } else if (key === "tmpfs-size") {
      out.tmpfsSizeBytes = parseSize(value) ?? 0;
      if (parseSize(value) === undefined) bad(`"${value}" is not a size`, 'Write it like "64m"');
    } else if (key === "tmpfs-mode") tmpfsOptions.push(`mode=${value.replace(/^0(?=[0-7]{3})/, "")}`);
    else if (key === "tmpfs-opt") tmpfsOptions.push(value);
    else
      bad(
        `"${key}" is not supported in "${written}"`,
        "Use type, source, target, readonly, bind-propagation, bind-recursive, volume-opt, volume-label, volume-nocopy, " +
          "volume-subpath, image-subpath, tmpfs-size, tmpfs-mode and same-on-all-nodes",
      );
  }
  out.tmpfsOptions = tmpfsOptions.join(",");
  if (!areTmpfsOptions(out.tmpfsOptions))
    bad(`"${out.tmpfsOptions}" is not possible`, "Use an octal number, such as tmpfs-mode=1770");
  for (const [key] of given.map(splitPair)) {
    const type = ONLY_WITH.exec(key)?.[1] ?? out.type;
    if (type !== out.type) bad(`a mount of type ${out.type} has no ${key}`, `Leave it out, or use type=${type}`);
  }
  if (!MOUNT_TYPES.includes(out.type))
    bad(`mounts of type ${out.type} are not supported by this version`, `Use one of ${MOUNT_TYPES.join(", ")}`);
  if (!out.target.startsWith("/"))
    bad(`"${written}" has no absolute target`, "Specify a path in the container: target=/path");
  // A template may expand to an absolute path. The managers check the result.
  if (out.type === "bind" && !/^(\/|\{\{)/.test(out.source))
    bad(`"${written}" has no absolute source`, "Specify a path on the node: source=/path");
  if (out.type === "image" && out.source === "") bad(`"${written}" has no source`, "Specify the image: source=IMAGE");
  if (out.type === "tmpfs" && out.source !== "") bad("a tmpfs can't have a source", "Leave out source");
  const problem = out.type === "bind" ? recursiveProblem(out) : undefined;
  if (problem !== undefined) bad(`bind-recursive: ${problem.reason}`, problem.remedy);
  return out;
};

/** The inverse of `parseMount`. */
export const renderMount = (mount: Mount): string => {
  const { type, source, target, readOnly, tmpfsSizeBytes, noCopy, subpath, driverOpts, labels, propagation } = mount;
  const tmpfsOptions = mount.tmpfsOptions === "" ? [] : mount.tmpfsOptions.split(",");
  return joinFields([
    `type=${type}`,
    ...(source === "" ? [] : [`source=${source}`]),
    `target=${target}`,
    ...(readOnly ? ["readonly"] : []),
    ...(mount.sameOnAllNodes ? ["same-on-all-nodes"] : []),
    ...(propagation === "" ? [] : [`bind-propagation=${propagation}`]),
    ...(mount.recursive === undefined ? [] : [`bind-recursive=${mount.recursive}`]),
    ...(noCopy ? ["volume-nocopy"] : []),
    ...(subpath === "" ? [] : [`${type}-subpath=${subpath}`]),
    ...Object.entries(driverOpts).map(([name, value]) => `volume-opt=${name}=${value}`),
    ...Object.entries(labels).map(([name, value]) => `volume-label=${name}=${value}`),
    ...(tmpfsSizeBytes === 0 ? [] : [`tmpfs-size=${formatSize(tmpfsSizeBytes)}`]),
    ...tmpfsOptions.map((option) => (option.startsWith("mode=") ? `tmpfs-${option}` : `tmpfs-opt=${option}`)),
  ]);
};
