// Stores the images of a node. store/disk.ts describes the files.
import type { Logger } from "#base/log.ts";
import { imageAdding } from "./store/add.ts";
import { buildLayers } from "./store/build-layers.ts";
import { StoreDisk } from "./store/disk.ts";
import { imageExport } from "./store/export.ts";
import { imageNaming } from "./store/names.ts";
import { imageReading } from "./store/read.ts";
import { imageRemoval } from "./store/remove.ts";

export type { WantedImage } from "./store/add.ts";
export type { BuildLayers, StoredLayer } from "./store/build-layers.ts";
export type { ResolvedImage } from "./store/read.ts";
export type { ImageUse } from "./store/remove.ts";

/** In its methods, `ref` is a name[:tag], a digest, or a unique prefix of a digest. */
export type ImageStore = Awaited<ReturnType<typeof openImageStore>>;

/** Opens the store in the directory `dir`, or creates it there. Removes the files of interrupted changes. */
export const openImageStore = async ({ dir, logger }: { dir: string; logger: Logger }) => {
  const disk = new StoreDisk(dir);
  await disk.open(logger);
  return {
    ...imageAdding(disk, logger),
    ...imageReading(disk, logger),
    ...imageNaming(disk),
    ...imageExport(disk),
    ...imageRemoval(disk, logger),
    ...buildLayers(disk),
    isBusy: disk.isBusy,
    onChange: disk.onChange,
  };
};
