// Hosts of test clusters have their images from the start. Loading them on each node would take longer than most tests.
import { createHash } from "node:crypto";
import { createReadStream, existsSync, globSync, readFileSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { silentLogger } from "#base/log.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { finishBuild } from "#test-cluster/harness/images/build-once.ts";

const ROOT = resolve(import.meta.dirname, "../../..");
/** The code that decides what the store has on the disk. */
const SOURCES = "{node-agent/storage/images,base/node/tar}/*.ts";

/**
 * Returns a folder like `images` of an agent's data directory, with the images of these archives. It is created once,
 * beside the archives, and must not be changed.
 */
export const imageStore = async (archives: readonly string[]): Promise<string> => {
  const hash = createHash("sha256").update(archives.join());
  for (const file of globSync(SOURCES, { cwd: ROOT }).sort()) hash.update(readFileSync(join(ROOT, file)));
  const folder = join(dirname(archives[0]!), `store-${hash.digest("hex").slice(0, 16)}`);
  if (existsSync(folder)) return folder;
  const dir = `${folder}.${process.pid}`;
  const store = await openImageStore({ dir, logger: silentLogger });
  for (const archive of archives) await store.load(createReadStream(archive));
  finishBuild(dir, folder);
  return folder;
};
