// Hosts of test clusters have their images from the start. Loading them on each node would take longer than most tests.
import { createReadStream } from "node:fs";
import { silentLogger } from "#base/log.ts";
import { openImageStore } from "#node-agent/images/store.ts";

/** Creates the folder `images` of an agent's data directory at `dir`, with the images of these archives. */
export const createImageStore = async (dir: string, archives: readonly string[]): Promise<void> => {
  const store = await openImageStore({ dir, logger: silentLogger });
  for (const archive of archives) await store.load(createReadStream(archive));
};
