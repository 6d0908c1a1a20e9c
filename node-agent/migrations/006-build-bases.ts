// 0.3.0 has named its copies of base images in buildah's store by their digests. Such a copy gets today's name too. Otherwise its
// cache would be lost, and the next deployment of unchanged source would build another image and restart the service.
import { join } from "node:path";
import { readTextIfExists, writeFileDurably } from "#base/node/files.ts";
import { baseName, type ListedImage } from "#node-agent/build/build-configuration.ts";
import { readIndex } from "#node-agent/storage/images/image-index.ts";
import { hexOf } from "#node-agent/storage/images/oci.ts";
import { imageIndexPath, pathsIn } from "./folder-paths.ts";
import type { Step } from "./step.ts";

/** These copies have no digest of their settings, so the cache can't tell two with the same layers apart. */
const isDistinct = (copy: ListedImage, listed: readonly ListedImage[]): boolean =>
  !listed.some((other) => other !== copy && other.names?.length && other.layer === copy.layer);

export const buildBases: Step = {
  name: "006-build-bases",
  canWait: true,
  items({ dataDir }) {
    const builders = [join(dataDir, "build"), ...pathsIn(join(dataDir, "build/users"))];
    return builders.map((dir) => join(dir, "storage/overlay-images/images.json"));
  },
  migrate(path, { dataDir }) {
    const text = readTextIfExists(path);
    if (text === undefined) return;
    const listed: ListedImage[] = JSON.parse(text);
    const named = (name: string): ListedImage | undefined => listed.find(({ names }) => names?.includes(name));
    const renamed = new Map<ListedImage, ListedImage>();
    for (const { digest } of readIndex(imageIndexPath(dataDir))?.images ?? []) {
      const copy = named(`localhost/tswarm-base:${hexOf(digest)}`);
      const name = baseName(hexOf(digest), "");
      if (copy === undefined || named(name) !== undefined || !isDistinct(copy, listed)) continue;
      const { names = [] } = renamed.get(copy) ?? copy;
      renamed.set(copy, { ...copy, names: [...names, name] });
    }
    if (renamed.size > 0) writeFileDurably(path, JSON.stringify(listed.map((image) => renamed.get(image) ?? image)));
  },
};
