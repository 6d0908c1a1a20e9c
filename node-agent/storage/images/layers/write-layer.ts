import { rename } from "node:fs/promises";
import { join } from "node:path";
import { blobFile, type ReceivingFolders } from "#node-agent/storage/images/layout.ts";
import type { Descriptor } from "#node-agent/storage/images/oci.ts";
import { spoolFile } from "#node-agent/storage/images/spool.ts";
import { PLAIN_LAYER } from "./layer-type.ts";
import { createWriteGuard } from "./write-guard.ts";

/** Adds an uncompressed archive to the blobs. It is complete when it gets its name. */
export const writeLayer = async (
  archive: AsyncIterable<Uint8Array>,
  folders: ReceivingFolders,
  signal?: AbortSignal,
): Promise<Descriptor> => {
  const guard = createWriteGuard(folders.layout, signal);
  const { path, digest, size } = await spoolFile(archive, join(folders.layout, "layer"), guard);
  await rename(path, blobFile(folders, digest));
  return { mediaType: PLAIN_LAYER, digest, size };
};
