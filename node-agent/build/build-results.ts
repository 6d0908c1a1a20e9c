// Adds the results of a finished build to the image store.
import { TswarmError } from "#base/errors.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { BuildStart } from "#proto/gen/node.ts";
import type { BuildOutput } from "./build-output.ts";
import type { BaseImage, BuildStore } from "./build-store.ts";
import type { ParsedDockerfile } from "./dockerfile.ts";
import type { StagePlan } from "./steps.ts";

export type FinishedBuild = {
  readonly start: Pick<BuildStart, "names" | "labels" | "isClassic">;
  readonly dockerfile: Pick<ParsedDockerfile, "commandShells">;
  readonly stages: readonly StagePlan[];
  readonly bases: ReadonlyMap<string, BaseImage>;
  readonly output: Pick<BuildOutput, "imageId" | "stageIds">;
};

/** Returns the digest of the image. Docker's classic builder also keeps the earlier stages, as images without names. */
export const storeResults = async (
  store: Pick<BuildStore, "takeImage" | "completeId">,
  images: Pick<ImageStore, "tag">,
  { start, dockerfile, stages, bases, output }: FinishedBuild,
): Promise<{ readonly image: string; readonly earlier: readonly string[] }> => {
  const take = (id: string, stage: number, names: readonly string[]): Promise<string> => {
    const shells = dockerfile.commandShells((image) => bases.get(image)?.shell, stage);
    const labels = stage === stages.length - 1 ? start.labels : {};
    return store.takeImage(id, names, [...bases.values()], { shells, labels });
  };
  /** The base of a stage that has only FROM. */
  const unchangedBase = ({ base, steps }: StagePlan): string => (steps.length === 1 ? base : "");

  const earlier: string[] = [];
  for (const [i, prefix] of start.isClassic ? output.stageIds().entries() : []) {
    const id = store.completeId(prefix);
    const base = bases.get(unchangedBase(stages[i]!));
    if (base !== undefined) earlier.push(base.digest);
    else if (id !== undefined) earlier.push(await take(id, i, []));
  }
  const unchanged = Object.keys(start.labels).length === 0 ? unchangedBase(stages.at(-1)!) : "";
  if (unchanged === "scratch" && start.isClassic)
    throw new TswarmError("invalid", "No image was generated. Is your Dockerfile empty?");
  const base = bases.get(unchanged);
  if (base === undefined) return { image: await take(output.imageId(), stages.length - 1, start.names), earlier };
  for (const name of start.names) await images.tag(base.digest, name);
  return { image: base.digest, earlier };
};
