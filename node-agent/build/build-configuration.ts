// Converts the configurations of images on their way into buildah's store and out of it. Pure.
import { hash } from "node:crypto";
import { exposedPorts } from "#node-agent/storage/images/exposed-ports.ts";
import { isKeyStep } from "./cache-keys.ts";
import { type CommandShells, type Commands, withShells } from "./shell-commands.ts";
import { SPARE_PORT } from "./steps.ts";

type Settings = Commands & {
  readonly Env?: readonly string[] | null;
  readonly Shell?: readonly string[] | string | null;
  readonly OnBuild?: readonly string[] | null;
  readonly ExposedPorts?: object | null;
  readonly Labels?: object | null;
};
export type Configuration = {
  readonly config?: Settings;
  readonly container_config?: Settings;
  readonly rootfs: { readonly diff_ids?: readonly string[] | null };
  readonly history?: readonly Step[] | null;
};
type Step = {
  readonly created?: string;
  readonly created_by?: string;
  readonly comment?: string;
  readonly empty_layer?: boolean;
};

/** What buildah does not write as Docker does. See shell-commands.ts and label-steps.ts. */
export type Corrections = { readonly shells: CommandShells; readonly labels: Readonly<Record<string, string>> };

/** The repository of base images in buildah's store. */
const BASES = "localhost/tswarm-base";

/** An image in buildah's store. `layer` is its last one. */
export type ListedImage = { readonly id: string; readonly names?: readonly string[]; readonly layer?: string };

/** The name of a base in buildah's store. */
export const baseName = (hex: string, key: string): string => `${BASES}:${hash("sha256", `${hex} ${key}`)}`;

/**
 * buildah needs a history with one step for each layer, and a time in each step. Its cache tells bases apart only by history and
 * layers, so the last step gets a digest of the settings and of `key`, in the form that `withoutBaseName` removes.
 */
export const withHistory = (configuration: Configuration, key = ""): Configuration => {
  const layers = configuration.rootfs.diff_ids ?? [];
  const given = configuration.history ?? [];
  const isComplete = given.filter((step) => !step.empty_layer).length === layers.length;
  const steps = isComplete ? given : layers.map((): Step => ({}));
  const note = `FROM ${hash("sha256", JSON.stringify(configuration) + key)}`;
  return {
    ...configuration,
    history: steps.map((step, i) => ({
      ...step,
      created: step.created || "1970-01-01T00:00:00Z",
      ...(i === steps.length - 1 && { comment: step.comment ? `${step.comment} ${note}` : note }),
    })),
  };
};

/** buildah notes its own name of the base in a step. */
const withoutBaseName = ({ comment = "", ...step }: Step): Step => {
  const own = comment.replace(new RegExp(`\\s*FROM (?:${BASES}:)?[0-9a-f]{12,64}`, "g"), "");
  return own === "" ? step : { ...step, comment: own };
};

const withoutSparePort = (settings: Settings): Settings => {
  const { ExposedPorts: ports, ...others } = settings;
  if (!ports || !(SPARE_PORT in ports)) return settings;
  const kept = Object.entries(ports).filter(([word]) => word !== SPARE_PORT);
  return kept.length === 0 ? others : { ...settings, ExposedPorts: Object.fromEntries(kept) };
};

/** Corrects the settings that buildah writes differently from Docker. It keeps the words of EXPOSE as they were written. */
const asInDocker = (built: Settings, { shells, labels }: Corrections): Settings => {
  const settings = Object.keys(labels).length === 0 ? built : { ...built, Labels: { ...built.Labels, ...labels } };
  const words = Object.keys(withoutSparePort(settings).ExposedPorts ?? {});
  const { ExposedPorts: _, ...others } = withShells(settings, shells);
  return words.length === 0 ? others : { ...others, ExposedPorts: exposedPorts(words) };
};

/** The configuration that Docker would have written. */
export const correctedConfiguration = (built: Configuration, corrections: Corrections): object => ({
  ...built,
  config: asInDocker(built.config ?? {}, corrections),
  container_config: built.container_config && withoutSparePort(built.container_config),
  history: built.history
    ?.filter((step) => !(step.empty_layer && isKeyStep(step.created_by ?? "")))
    // With --squash, the last step of a stage has its layer.
    .map((step) => (isKeyStep(step.created_by ?? "") ? { ...step, created_by: "" } : step))
    .map(withoutBaseName),
  // An image without files has null here.
  rootfs: { type: "layers", diff_ids: built.rootfs?.diff_ids ?? [] },
});
