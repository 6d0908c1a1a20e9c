// The options of `RUN --mount`. Pure.
import { posix } from "node:path";
import { splitPair } from "#specs/quantities.ts";
import { disguisedTarget } from "./mount-targets.ts";

export type MountOptions = ReadonlyMap<string, string>;

/** Reads the value of a flag `--mount`. */
export const optionsOf = (mount: string): MountOptions =>
  new Map(
    mount
      .replaceAll(/["']/g, "")
      .split(",")
      .map((option) => splitPair(option)),
  );

/** Without an id, a secret has the name of its file. */
export const secretId = (mount: MountOptions): string =>
  mount.get("id") ?? posix.basename(mount.get("target") ?? mount.get("dst") ?? mount.get("destination") ?? "");

const optionForBuildah = (option: string): string => {
  // buildah crashes without the value.
  if (option === "required") return "required=true";
  // Both give a build the cache for itself.
  if (option === "sharing=private") return "sharing=locked";
  if (option.startsWith("size=")) return `tmpfs-${option}`;
  const [, key, target] = /^(["']?(?:target|dst|destination)=)(.+)$/.exec(option) ?? [];
  // The parser ends a flag at a space, also between quotes.
  const isComplete = (option.match(/["']/g) ?? []).length % 2 === 0;
  return target !== undefined && isComplete ? key + disguisedTarget(target) : option;
};

/** Returns the value of a flag `--mount` in a form that means to buildah what the original means to Docker. */
export const mountForBuildah = (mount: string): string => {
  const options = optionsOf(mount);
  const lacksId = options.get("type") === "secret" && !options.has("id");
  return [...mount.split(",").map(optionForBuildah), ...(lacksId ? [`id=${secretId(options)}`] : [])].join(",");
};
