// Finds what the files of each `RUN --mount=type=bind` depend on, because the cache of buildah does not look at them.
import { createHash, randomUUID } from "node:crypto";
import { type From, type Instruction, Keyword } from "dockerfile-ast";
import { expandVariables } from "#node-agent/storage/images/image-settings.ts";
import { mayDownload, triggerMayDownload, triggerReferences } from "./cache-keys.ts";
import { flagReferences, flagsOf, type Range } from "./instruction-flags.ts";
import { optionsOf } from "./mount-options.ts";
import { type VariableSources, visitVariables } from "./stage-variables.ts";
import { ownTriggers, type PlanSources } from "./steps.ts";

/** `path`: the files in the context on which it depends. `earlier`: the instructions on which it depends. */
export type BindMount = { readonly end: Range["end"]; readonly path: string | undefined; readonly earlier: string };

/** Follows the options of each bind mount. Without a type, buildah would refuse it, and it ignores `consistency`. */
export const BIND_OPTIONS = ",type=bind,consistency=";
export const ADDED_OPTIONS = new RegExp(`${BIND_OPTIONS}[0-9a-f]{64}`, "g");

/** The names and numbers of the stages that may have files from a server, also through another stage. */
export const downloadingStages = (
  stages: readonly (readonly Instruction[])[],
  sources: VariableSources & Pick<PlanSources, "triggersOf">,
): Set<string> => {
  const downloads = new Set<Instruction>();
  if (stages.flat().some((instruction) => instruction.getKeyword() === Keyword.ADD))
    visitVariables(stages, sources, (instruction, lookUp) => {
      if (mayDownload(instruction, lookUp)) downloads.add(instruction);
    });
  const found = new Set<string>();
  for (const [i, stage] of stages.entries()) {
    const from = stage[0] as From;
    const base = expandVariables(from.getImage() ?? "", sources.global);
    const triggers = [...sources.triggersOf(base), ...ownTriggers(stage)];
    const references = stage.flatMap(flagReferences).map(({ image }) => image);
    const used = [base, ...references, ...triggers.flatMap(triggerReferences)];
    const downloadsItself =
      stage.some((instruction) => downloads.has(instruction)) || triggers.some(triggerMayDownload);
    if (downloadsItself || used.some((name) => found.has(name.toLowerCase())))
      found.add(String(i)).add(from.getBuildStage()?.toLowerCase() ?? String(i));
  }
  return found;
};

export const bindMountsOf = (
  stages: readonly (readonly Instruction[])[],
  images: ReadonlySet<string>,
  downloading: ReadonlySet<string>,
): BindMount[] => {
  const before = createHash("sha256");
  return stages.flatMap((stage) => {
    const earlier = before.copy().digest("hex");
    for (const instruction of stage) before.update(`${instruction.getTextContent()}\n`);
    return stage.flatMap(flagsOf).flatMap((flag): BindMount[] => {
      const options = optionsOf(flag.getValue() ?? "");
      if (flag.getName() !== "mount" || (options.get("type") ?? "bind") !== "bind") return [];
      const [from, { end }] = [options.get("from"), flag.getRange()];
      if (from === undefined) return [{ end, path: options.get("source") ?? options.get("src") ?? ".", earlier: "" }];
      // The name of an image has its digest. A stage may have copied any file.
      if (images.has(from)) return [{ end, path: undefined, earlier: "" }];
      return [{ end, path: ".", earlier: downloading.has(from.toLowerCase()) ? randomUUID() : earlier }];
    });
  });
};
