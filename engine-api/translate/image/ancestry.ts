// Which image is built on which. Builds and registries record no parent, but an image begins with the layers and steps of its base.
import type { ImageConfiguration } from "#engine-api/translate/image/config.ts";

const layersOf = ({ rootfs }: ImageConfiguration): readonly string[] => rootfs?.diff_ids ?? [];

/** Empty if the history does not describe all layers: builds replace such a history. */
const stepsOf = (image: ImageConfiguration): readonly string[] => {
  const history = image.history ?? [];
  const isComplete = history.filter((step) => !step.empty_layer).length === layersOf(image).length;
  return isComplete ? history.map((step) => step.created_by ?? "") : [];
};

const beginsWith = (all: readonly string[], first: readonly string[]): boolean =>
  first.every((item, i) => item === all[i]);

/** Whether `image` adds something to `base`. The steps tell images apart that differ only in settings, such as `ENV`. */
export const isBuiltOn = (image: ImageConfiguration, base: ImageConfiguration): boolean => {
  const [layers, baseLayers] = [layersOf(image), layersOf(base)];
  const [steps, baseSteps] = [stepsOf(image), stepsOf(base)];
  if (baseLayers.length + baseSteps.length === 0) return false;
  const hasMore = layers.length > baseLayers.length || steps.length > baseSteps.length;
  return hasMore && beginsWith(layers, baseLayers) && beginsWith(steps, baseSteps);
};
