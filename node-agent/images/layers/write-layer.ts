import { createHash } from "node:crypto";
import { open, rename } from "node:fs/promises";
import { join } from "node:path";
import type { Descriptor } from "#node-agent/images/layout.ts";
import type { ReceivingFolders } from "#node-agent/images/store.ts";
import { PLAIN_LAYER } from "./layer-type.ts";
import { createWriteGuard } from "./write-guard.ts";

/** Adds an uncompressed archive to the blobs. It is complete when it gets its name. */
export const writeLayer = async (
  archive: AsyncIterable<Uint8Array>,
  { layout, blobs }: ReceivingFolders,
  signal?: AbortSignal,
): Promise<Descriptor> => {
  const part = join(layout, "part");
  const hash = createHash("sha256");
  const guard = createWriteGuard(layout, signal);
  let size = 0;
  const file = await open(part, "w", 0o600);
  try {
    for await (const piece of archive) {
      guard(piece.length);
      hash.update(piece);
      size += piece.length;
      await file.writeFile(piece);
    }
  } finally {
    await file.close();
  }
  const hex = hash.digest("hex");
  await rename(part, join(blobs, "sha256", hex));
  return { mediaType: PLAIN_LAYER, digest: `sha256:${hex}`, size };
};
