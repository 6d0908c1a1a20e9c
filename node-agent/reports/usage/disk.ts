import type { Logger } from "#base/log.ts";
import type { Builder } from "#node-agent/build/build-image.ts";
import { writtenBytes } from "#node-agent/reports/usage/written-bytes.ts";
import type { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import type { ContainerFeed } from "#node-agent/tasks/reconcile/container-feed.ts";
import { type DiskPruning, type DiskRequest, DiskResponse, type DiskShare } from "#proto/gen/control.ts";
import type { Image, ListContainersResponse } from "#proto/gen/node.ts";
import { TaskState } from "#proto/gen/types.ts";
import { imageBytes } from "#proto/model/image.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { filterImages } from "#specs/image-filters.ts";

export type DiskOptions = {
  readonly images: Pick<ImageStore, "list" | "remove" | "removeMany">;
  readonly tags: Pick<TagReports, "removed">;
  readonly builder: { readonly cache: Pick<Builder["cache"], "bytes" | "prune"> };
  readonly volumes: Pick<Volumes, "list">;
  readonly containers: Pick<ContainerFeed, "list">;
  readonly tasksDir: string;
  /** Returns those of the digests that services need. */
  readonly neededByServices: (digests: string[]) => Promise<{ readonly digests: readonly string[] }>;
};

/** Returns a function that tells whether a container uses an image. */
export const imageUse = ({ tasks }: Pick<ListContainersResponse, "tasks">): ((digest: string) => boolean) => {
  const images = tasks.flatMap(({ spec }) => (spec?.container === undefined ? [] : usedImages(spec.container)));
  const used = new Set(images.map(({ imageDigest }) => imageDigest));
  return (digest) => used.has(digest);
};

/** Deletes the images that were only kept for a container that is gone now. */
export const deleteRemovedImages = (
  { images, containers }: Pick<DiskOptions, "containers"> & { readonly images: Pick<ImageStore, "deleteRemoved"> },
  logger: Logger,
): void =>
  void images
    .deleteRemoved((digest) => imageUse(containers.list(""))(digest))
    .catch((error) => logger.warn("failed to delete removed images", { error }));

type Item = { readonly bytes: number; readonly isActive: boolean };

const shareOf = (type: string, items: readonly Item[]): DiskShare => {
  const sum = (some: readonly Item[]): number => some.reduce((total, { bytes }) => total + bytes, 0);
  const unused = items.filter(({ isActive }) => !isActive);
  const active = items.length - unused.length;
  return { type, count: items.length, active, bytes: sum(items), reclaimableBytes: sum(unused) };
};

const measure = async ({ images, builder, volumes, containers, tasksDir }: DiskOptions): Promise<DiskShare[]> => {
  const [written, sized, cacheBytes] = await Promise.all([
    writtenBytes(tasksDir),
    volumes.list({ size: true }),
    builder.cache.bytes(),
  ]);
  const listed = containers.list("");
  const running = new Set(
    listed.tasks.filter(({ status }) => status?.state === TaskState.TASK_RUNNING).map(({ id }) => id),
  );
  const all = images.list(imageUse(listed));
  const used = all.filter(({ inUse }) => inUse);
  // Images share layers. An image in use keeps its layers.
  const bytes = imageBytes(all);
  return [
    { type: "Images", count: all.length, active: used.length, bytes, reclaimableBytes: bytes - imageBytes(used) },
    shareOf(
      "Containers",
      Object.entries(written).map(([id, size]) => ({ bytes: size, isActive: running.has(id) })),
    ),
    shareOf(
      "Volumes",
      sized.map(({ sizeBytes = 0, tasks }) => ({ bytes: sizeBytes, isActive: tasks.length > 0 })),
    ),
    shareOf("Build cache", cacheBytes > 0 ? [{ bytes: cacheBytes, isActive: false }] : []),
  ];
};

const digestsOf = ({ digest, indexDigests }: Image): string[] => [digest, ...indexDigests];

const pruneImages = async (
  { images, containers, neededByServices, tags }: DiskOptions,
  { named, filters }: DiskPruning,
) => {
  const inUse = () => imageUse(containers.list(""));
  const before = images.list(inUse());
  const selected = filterImages(before, filters, Date.now(), () => 0);
  const unused = selected.filter(({ inUse, names }) => !inUse && (named || names.length === 0));
  const kept = new Set(unused.length === 0 ? [] : (await neededByServices(unused.flatMap(digestsOf))).digests);
  const removals = unused
    .filter((image) => !digestsOf(image).some((digest) => kept.has(digest)))
    .map(({ digest, names }) => ({ digest, names, isUnused: true }));
  const { untagged, deleted } = await images.removeMany(removals, inUse);
  await tags.removed(untagged);
  return { deletedImages: [...deleted], bytes: imageBytes(before) - imageBytes(images.list(inUse())) };
};

/** Measures the disk usage, or with `prune` removes what is not used. */
export const manageDisk = async (options: DiskOptions, { prune }: DiskRequest): Promise<DiskResponse> => {
  if (prune === undefined) return DiskResponse.fromPartial({ shares: await measure(options) });
  const { deletedImages = [], bytes = 0 } = prune.images ? await pruneImages(options, prune) : {};
  const cacheBytes = prune.buildCache ? await options.builder.cache.prune() : 0;
  return DiskResponse.fromPartial({ deletedImages, reclaimedBytes: Math.max(0, bytes) + cacheBytes });
};
