// Each image has one snapshot, which all states share. Its layers are files, so restic stores each of them once.

import { TswarmError } from "#base/errors.ts";
import { restic, saveSnapshot } from "#base/linux/restic.ts";
import { temporaryCache } from "#base/linux/restic-cache.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { hasCopy } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { JobContext } from "#control-plane/volumes/job.ts";
import type { NeededImage } from "#control-plane/volumes/needed-images.ts";
import { type Listing, readListing, SETTINGS } from "#control-plane/volumes/repository.ts";
import { BackupSnapshot, type Node, SavedImage } from "#proto/gen/types.ts";
import { imageId, imageSeries, snapshotFlags } from "#proto/model/backup.ts";
import { isManager, isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isDamaged } from "./damage.ts";
import { fetchLayout } from "./fetch-layout.ts";

/** Of the nodes with an image, this many are tried. */
const MOST_SENDERS = 3;
const MAX_ERROR_LENGTH = 500;
const PULL_LIMIT_MS = 900_000;

type Outcome = { readonly snapshot: BackupSnapshot } | { readonly error: string };

const reasonOf = (error: unknown): string => TswarmError.from(error).message.slice(0, MAX_ERROR_LENGTH);

const seriesOn = ({ description }: Node, digest: string): string => imageSeries(digest, description?.arch ?? "");

const ownListing = async (state: ReadTx, signal: AbortSignal): Promise<Listing> => {
  const { snapshots, incomplete } = await readListing(repositoryOf(state), SETTINGS, signal);
  return { snapshots: snapshots.filter(({ clusterId }) => clusterId === state.cluster()!.id), incomplete };
};

const saveFrom = async (context: JobContext, node: Node, image: string): Promise<BackupSnapshot> => {
  const { replicated, clock, signal } = context;
  if (!isReady(node)) throw new TswarmError("unavailable", "the node is not ready");
  await using held = new AsyncDisposableStack();
  const cwd = await temporaryCache(held);
  if (cwd === undefined)
    throw new TswarmError("exhausted", "the leader has no room in /var/tmp. Free some space there");
  const bytes = await fetchLayout(context, node.id, image, cwd);
  const clusterId = replicated.state.cluster()!.id;
  const snapshot = BackupSnapshot.fromPartial({
    series: seriesOn(node, image),
    image,
    node: nodeName(node),
    bytes,
    at: clock.now(),
    clusterId,
  });
  const args = [...snapshotFlags(snapshot), "--force", "."];
  return { ...snapshot, id: await saveSnapshot(repositoryOf(replicated.state), args, { signal, cwd }) };
};

const saveFromAny = async (context: JobContext, holders: readonly Node[], digest: string): Promise<Outcome> => {
  const rank = (node: Node): number => (isReady(node) ? 0 : 2) + (isManager(node) ? 0 : 1);
  let error = "";
  for (const node of holders.toSorted((a, b) => rank(a) - rank(b)).slice(0, MOST_SENDERS))
    try {
      return { snapshot: await saveFrom(context, node, digest) };
    } catch (thrown) {
      context.signal.throwIfAborted();
      error ||= `from ${nodeName(node)}: ${reasonOf(thrown)}`;
    }
  return { error };
};

/** For the image of a service that has had no task yet, such as a scheduled job. */
const pullAndSave = async (context: JobContext, { used, digest }: NeededImage): Promise<Outcome> => {
  const { replicated, prefetch, signal } = context;
  const node = replicated.state.managers().find(isReady);
  try {
    if (node === undefined) throw new TswarmError("unavailable", "no manager is ready");
    await prefetch.fetch(node.id, used, AbortSignal.any([signal, AbortSignal.timeout(PULL_LIMIT_MS)]));
  } catch (thrown) {
    signal.throwIfAborted();
    return { error: `no node has it, and it can't be pulled: ${reasonOf(thrown)}` };
  }
  return saveFromAny(context, [node], digest);
};

/** Returns one outcome for each architecture. */
const saveImage = async (
  context: JobContext,
  image: NeededImage,
  saved: readonly BackupSnapshot[],
): Promise<Outcome[]> => {
  const { digest, isInUse, isPulled } = image;
  const { state } = context.replicated;
  const outcomes = new Map<string, Outcome>(saved.map((snapshot) => [snapshot.series, { snapshot }]));
  const holders = [...state.all("node")].filter((node) => hasCopy(state, node, digest));
  // After a repair of the repository, this uploads the blocks that were lost.
  for (const [series, nodes] of Map.groupBy(holders, (node) => seriesOn(node, digest)))
    if (!outcomes.has(series) || isDamaged(state)) outcomes.set(series, await saveFromAny(context, nodes, digest));
  if (outcomes.size > 0) return [...outcomes.values()];
  // A rollback that needs it is no worse off after a recovery.
  if (!isInUse) return [];
  if (isPulled && digest !== "") return [await pullAndSave(context, image)];
  return [{ error: "no node has it. Load it, or deploy another build" }];
};

/** Saves those that the repository lacks, and returns each image with its snapshot or its error. */
export const saveImages = async (context: JobContext, needed: readonly NeededImage[]): Promise<SavedImage[]> => {
  if (needed.length === 0) return [];
  const listing = await ownListing(context.replicated.state, context.signal).catch(reasonOf);
  if (typeof listing === "string") return needed.map((image) => SavedImage.fromPartial({ ...image, error: listing }));
  const saved = Map.groupBy(
    listing.snapshots.filter(({ isRewritten }) => !isRewritten),
    ({ image }) => image,
  );
  const images: SavedImage[] = [];
  for (const image of needed)
    for (const outcome of await saveImage(context, image, saved.get(image.digest) ?? []))
      images.push(SavedImage.fromPartial({ ...image, ...outcome }));
  return images;
};

/** Removes the snapshots of images that no snapshot of the state needs. Must run alone. Returns whether there were any. */
export const forgetUnusedImages = async (state: ReadTx, signal: AbortSignal): Promise<boolean> => {
  const { snapshots, incomplete } = await ownListing(state, signal);
  if (incomplete !== "") throw new TswarmError("conflict", `an unreadable snapshot may need old images: ${incomplete}`);
  const needed = new Set(snapshots.flatMap(({ imageIds }) => imageIds?.split(" ") ?? []));
  const unused = snapshots.filter(({ image }) => image !== undefined && !needed.has(imageId(image)));
  if (unused.length > 0) await restic(repositoryOf(state), ["forget", ...unused.map(({ id }) => id)], { signal });
  return unused.length > 0;
};
