// The container images for tests. They are built on first use and cached in build/images/<hash of the build's
// sources>/.
import { createHash } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { archiveName, buildImages } from "./image-archives.ts";
import { recipes } from "./recipe.ts";

export type TestImage = { readonly name: string; readonly archive: string; readonly isLarge: boolean };

const cache = resolve(import.meta.dirname, "../../../build/images");
const sources = ["recipe.ts", "image-archives.ts", "debian-root.ts"].map((name) =>
  readFileSync(join(import.meta.dirname, name)),
);
const key = createHash("sha256").update(Buffer.concat(sources)).digest("hex").slice(0, 16);

export const testImages: readonly TestImage[] = recipes.map(({ name, isLarge = false }) => ({
  name,
  isLarge,
  archive: join(cache, key, archiveName(name)),
}));

/** Builds the images if they are not cached. The first build needs root, apt and a Debian mirror. */
export const ensureImages = async (): Promise<{ images: readonly TestImage[]; built: boolean }> => {
  const built = !testImages.every((image) => existsSync(image.archive));
  if (built) {
    await buildImages(join(cache, key));
    // Remove older builds, but keep names with a dot: they are unfinished builds of other processes.
    for (const name of readdirSync(cache))
      if (name !== key && !name.includes(".")) rmSync(join(cache, name), { recursive: true });
  }
  return { images: testImages, built };
};

/** The archives of the images that most tests use. */
export const usualArchives = async (): Promise<readonly string[]> =>
  (await ensureImages()).images.filter(({ isLarge }) => !isLarge).map(({ archive }) => archive);
