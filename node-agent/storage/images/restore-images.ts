// Loads images from their snapshots in a restic repository. Each snapshot is an OCI layout.
import { readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { fieldError, TswarmError } from "#base/errors.ts";
import { followRestic } from "#base/linux/restic-process.ts";
import { ensureWorkersKey } from "#base/linux/restic-workers-key.ts";
import { type Repository, readResticSecret, secretText, urlProblem } from "#base/restic-repository.ts";
import type { RestoreImagesRequest, RestoreImagesResponse } from "#proto/gen/node.ts";
import type { SavedImage } from "#proto/gen/types.ts";
import { blobFile, type ReceivingFolders } from "./layout.ts";
import { blobName } from "./oci.ts";
import { storedName } from "./reference.ts";
import type { ImageStore } from "./store.ts";

/** They are arguments of restic. Further layers are downloaded again. */
const MOST_EXCLUDED = 5_000;

const repositoryIn = ({ repository }: RestoreImagesRequest): Repository => {
  const { url = "", secret = "" } = repository ?? {};
  const problem = urlProblem(url);
  if (problem) throw fieldError("invalid", "repository.url", problem.reason, problem.remedy);
  const read = readResticSecret(Buffer.from(secret));
  if ("reason" in read) throw fieldError("invalid", "repository.secret", `it ${read.reason}`, read.remedy);
  return { url, variables: Object.fromEntries(read) };
};

const restoreImage = async (
  store: ImageStore,
  repository: Repository,
  { digest, names, snapshot, error, isPulled = false }: SavedImage,
  signal: AbortSignal,
): Promise<void> => {
  if (snapshot === undefined) throw new TswarmError("not_found", error);
  const download = async (folders: ReceivingFolders): Promise<void> => {
    const excluded = store
      .blobs()
      .slice(-MOST_EXCLUDED)
      .map((blob) => `--exclude=/${blobName(blob)}`);
    const args = ["restore", "--no-lock", "--verify", `--target=${folders.layout}`, ...excluded, "--", snapshot.id];
    await followRestic(repository, args, { signal, needs: "Load" });
    const blobs = join(folders.layout, "blobs/sha256");
    for (const name of readdirSync(blobs)) renameSync(join(blobs, name), blobFile(folders, `sha256:${name}`));
  };
  // A later build may have a name by now.
  const free = names.flatMap((name) => storedName(name) ?? []).filter((name) => store.resolve(name) === undefined);
  // As a loaded image, it would hide the later versions of its registry.
  await store.receive({ digest, names: free, isPulled, isReceived: true }, download, { signal });
};

/** An image that fails does not keep back the others. */
export const restoreImages = async (
  store: ImageStore,
  request: RestoreImagesRequest,
  signal: AbortSignal,
): Promise<RestoreImagesResponse> => {
  const { images, workersOf } = request;
  if (images.length === 0 && workersOf === undefined) return { failed: [] };
  const repository = repositoryIn(request);
  const isMissing = ({ digest, name }: SavedImage): boolean => store.resolve(digest || name) === undefined;
  const failed: SavedImage[] = [];
  for (const image of images)
    try {
      if (isMissing(image)) await restoreImage(store, repository, image, signal);
    } catch (error) {
      signal.throwIfAborted();
      failed.push({ ...image, error: TswarmError.from(error).message });
    }
  if (workersOf === undefined) return { failed };
  return { failed, workersSecret: secretText(await ensureWorkersKey(repository, workersOf)) };
};
