import type { Task } from "#proto/gen/types.ts";
import { declaredVolumesOf } from "#test-cluster/simulators/control-plane/images.ts";

/** Simulated programs keep their data in named volumes, or in /data. */
export const hasData = ({ spec }: Task): boolean => {
  const { mounts, imageDigest } = spec!.container!;
  const paths = [...mounts.map(({ target }) => target), ...declaredVolumesOf(imageDigest)];
  return paths.includes("/data") || mounts.some(({ type, source }) => type === "volume" && source !== "");
};
