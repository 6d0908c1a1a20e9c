// Hands images of the store to others, as an archive or as a layout on the disk.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { fieldError } from "#base/errors.ts";
import { blobsOf, type IndexedImage } from "../image-index.ts";
import {
  type DockerEntry,
  descriptorOf,
  type LayoutEntry,
  layoutArchive,
  layoutEntries,
  OCI_LAYOUT,
  type ReceivingFolders,
  setLayoutImage,
} from "../layout.ts";
import type { StoreDisk } from "./disk.ts";
import { namesMeant, requireImage } from "./find.ts";

/** Like `requireImage`, but also throws when blobs of the image are missing. */
export const requireComplete = (disk: StoreDisk, ref: string): IndexedImage => {
  const image = requireImage(disk.index, ref);
  if (disk.isComplete(image)) return image;
  const reason = "this node does not have all of its data";
  throw fieldError("not_found", ref, reason, "Load or pull it again");
};

/** Keeps all blobs while the archive is being read. */
async function* keepingBlobs(disk: StoreDisk, archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  const read = Promise.withResolvers<void>();
  void disk.keepBlobs(() => read.promise);
  try {
    yield* archive;
  } finally {
    read.resolve();
  }
}

export const imageExport = (disk: StoreDisk) => ({
  /**
   * Yields images as an OCI layout (tar), without the blobs with the digests `omitted`. If that is undefined, Docker can load the
   * archive too. Throws `not_found` when there is no such image, or when blobs of it are missing.
   */
  async save(refs: readonly string[], omitted?: readonly string[]): Promise<AsyncIterable<Uint8Array>> {
    const entries: LayoutEntry[] = [];
    const archived: DockerEntry[] = [];
    const blobs = new Set<string>();
    for (const ref of refs) {
      const image = requireComplete(disk, ref);
      disk.markUsed(image);
      const top = image.indexes.includes(ref) ? ref : (image.indexes.at(-1) ?? image.digest);
      const descriptor = descriptorOf(disk.blobPath(top));
      const names = namesMeant(image, ref);
      entries.push(...layoutEntries(descriptor, names));
      archived.push({ config: image.configDigest, names, layers: image.blobs });
      for (const digest of blobsOf(image)) if (!omitted?.includes(digest)) blobs.add(disk.blobPath(digest));
    }
    return keepingBlobs(disk, layoutArchive(entries, [...blobs], omitted === undefined ? archived : undefined));
  },

  /** Calls `use` with an OCI layout of one image, which is removed afterwards. Throws the errors of `save`. */
  withLayout: <T>(ref: string, use: (folders: ReceivingFolders) => Promise<T>): Promise<T> =>
    disk.keepBlobs(async () => {
      const { digest } = requireComplete(disk, ref);
      return disk.withFolders("push-", (folders) => {
        writeFileSync(join(folders.layout, "oci-layout"), OCI_LAYOUT);
        setLayoutImage(folders, digest);
        return use(folders);
      });
    }),
});
