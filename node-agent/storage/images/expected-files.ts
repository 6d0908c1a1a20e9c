// Limits what another node can send for an image. The wanted digest is that of the manifest or index, which has the
// digests and sizes of all other files. Otherwise a node could fill the disks of all others.
import { readFile } from "node:fs/promises";
import { fieldError } from "#base/errors.ts";
import { asArray, asObject, asString, parseJsonObject } from "./image-config.ts";
import { blobName } from "./oci.ts";
import type { ExpectedFiles } from "./spool.ts";

/** For the wanted manifest, and for other indexes that the image belongs to. */
const MAX_UNEXPECTED_BYTES = 64 << 20;
/** The size of a tar header. */
const HEADER_BYTES = 512;

export const expectImage = (digest: string): ExpectedFiles => {
  /** The manifests and indexes that are known to belong to the image. */
  const lists = new Set([blobName(digest)]);
  /** The sizes of files that have not been received yet. */
  const sizes = new Map<string, number>();
  let unexpected = 0;

  const expect = (descriptor: unknown): string => {
    const { digest, size } = asObject(descriptor);
    const name = blobName(asString(digest));
    // Some tools write no sizes.
    sizes.set(name, typeof size === "number" ? size : Number.POSITIVE_INFINITY);
    return name;
  };

  return {
    check(name, sizeBytes) {
      const isExpected = sizeBytes <= (sizes.get(name) ?? -1);
      // A file is only expected once.
      sizes.delete(name);
      unexpected += HEADER_BYTES + (isExpected ? 0 : sizeBytes);
      if (unexpected > MAX_UNEXPECTED_BYTES)
        throw fieldError("invalid", "image", "the other node sends data that does not belong to it", "Try again");
    },
    async received(name, file) {
      // Only the right content names further files.
      if (!lists.delete(name) || name !== blobName(file.digest)) return;
      const { manifests, config, layers } = parseJsonObject(await readFile(file.path), file.digest);
      for (const manifest of asArray(manifests)) lists.add(expect(manifest));
      for (const blob of [config, ...asArray(layers)]) expect(blob);
    },
  };
};
