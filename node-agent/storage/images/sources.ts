// Where registries may have an image of the store.
import type { ImageSource, IndexedImage } from "./image-index.ts";
import { repositoryOf } from "./reference.ts";

/**
 * Returns the places from which the image was pulled, and to which it was pushed. Returns none if a user has given it a name that
 * no registry knows: a pull would not bring that name back.
 */
export const sourcesOf = ({
  digest,
  indexes,
  names,
  pulled,
  pushed = [],
  repoDigests = [],
  origin,
}: IndexedImage): ImageSource[] => {
  if (names.some((name) => !pulled.includes(name) && !pushed.includes(name))) return [];
  // The origin is only that of the last pull.
  const ofNames = pulled.map((name) => `${repositoryOf(name)}@${indexes.at(-1) ?? digest}`);
  return [...new Set([...(origin ? [origin] : []), ...repoDigests, ...ofNames])];
};
