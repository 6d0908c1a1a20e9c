// Adds the result of a stage to the images.
import { setManifest, writeJsonBlob } from "#node-agent/storage/images/layout.ts";
import { digestOf, ociManifest } from "#node-agent/storage/images/oci.ts";
import { ANY_ARCHITECTURE } from "#node-agent/storage/images/platform.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import { archiveOf } from "./files/contents.ts";
import { squash } from "./files/layer-tree.ts";
import type { History } from "./plan/steps.ts";
import type { BuiltStage } from "./run-stages.ts";
import { addLayer } from "./steps/copy-step.ts";
import type { StepContext } from "./steps/step-context.ts";

const baseLayersOf = ({ base }: BuiltStage): readonly string[] => base?.configuration.rootfs?.diff_ids ?? [];

/** Makes one layer of all steps. */
export const squashed = async (
  built: BuiltStage,
  context: Pick<StepContext, "cache" | "signal">,
): Promise<BuiltStage> => {
  const count = baseLayersOf(built).length;
  const [lower, own] = [built.layers.slice(0, count), built.layers.slice(count)];
  if (own.length < 2) return built;
  const layer = await addLayer(archiveOf(squash(lower, own)), context);
  const last = built.history.findLast((step) => !step.empty_layer);
  const history = built.history.map((step) => (step === last ? step : { ...step, empty_layer: true }));
  return { ...built, layers: [...lower, layer], history };
};

/** Some builders write none, or one that does not fit the layers. */
const baseHistoryOf = (built: BuiltStage): readonly History[] => {
  const [layers, given] = [baseLayersOf(built), built.base?.configuration.history ?? []];
  return given.filter((step) => !step.empty_layer).length === layers.length ? given : layers.map(() => ({}));
};

/** Returns its digest. It only depends on the plan and on the records of the steps, so an unchanged build gives the same one. */
export const storeImage = async (
  images: Pick<ImageStore, "receive" | "resolve" | "tag">,
  built: BuiltStage,
  names: readonly string[],
  signal: AbortSignal,
): Promise<string> => {
  const { stage, base, layers, history } = built;
  const inherited = baseLayersOf(built);
  const configuration = {
    ...stage.configuration,
    os: "linux",
    created: history
      .map(({ created }) => created)
      .sort()
      .at(-1),
    rootfs: { type: "layers", diff_ids: layers.map(({ key }, i) => inherited[i] ?? key) },
    history: [...baseHistoryOf(built), ...history],
  };
  const text = JSON.stringify(configuration);
  const manifest = ociManifest(
    { digest: digestOf(text), size: Buffer.byteLength(text) },
    layers.map(({ archive }) => archive),
  );
  const digest = base !== undefined && history.length === 0 ? base.digest : digestOf(JSON.stringify(manifest));
  const present = images.resolve(digest);
  if (present !== undefined && !present.isRemoved) {
    for (const name of names)
      if (!present.names.includes(name) || present.pulled.includes(name)) await images.tag(digest, name);
    return digest;
  }
  const write: Parameters<ImageStore["receive"]>[1] = async (folders) => {
    writeJsonBlob(folders, configuration);
    setManifest(folders, manifest);
  };
  return (
    await images.receive({ digest: "", names, isPulled: false }, write, { architecture: ANY_ARCHITECTURE, signal })
  ).digest;
};
