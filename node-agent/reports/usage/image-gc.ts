// Removes the cache of builds and then unused images while their disk is too full, the least recently used ones first.
//
// An image is only removed if it can be got again: its registry has it now, or another node keeps it. The leader says which images
// services need, and which ones other nodes keep (control-plane/nodes/dispatcher/service-images.ts). Without its answer nothing is removed.

import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { Builder } from "#node-agent/build/build-image.ts";
import type { ImageGcConfig } from "#node-agent/config.ts";
import { type DiskSpace, usedPercent } from "#node-agent/reports/usage/disk-space.ts";
import { createRegistryCopies } from "#node-agent/reports/usage/registry-copies.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { ImageStore, ImageUse } from "#node-agent/storage/images/store.ts";
import type { ServiceImages } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";
import { refersTo, usedImages } from "#proto/model/used-images.ts";

const PERIOD_MS = 5_000;
/** The time that a filesystem gets to show the space that was freed. */
const SETTLE_MS = 30_000;
/** While a disk stays too full, the pause between attempts doubles up to this. Each attempt is a request to the leader. */
const LONGEST_PAUSE_MS = 120_000;

export type ImageGcOptions = {
  readonly config: ImageGcConfig;
  readonly images: Pick<ImageStore, "uses" | "markUsed" | "isBusy" | "removeIf">;
  readonly registry: Pick<Registry, "resolve">;
  readonly buildCache: Pick<Builder["cache"], "isInUse" | "free">;
  /** The tasks of this node, also those that have not started yet and those that have ended. */
  readonly tasks: () => readonly Task[];
  /** Rejects if no leader answers. */
  readonly askLeader: (digests: string[]) => Promise<ServiceImages>;
  /** Measures the disk with the images. */
  readonly readSpace: () => Promise<DiskSpace>;
  readonly clock: Clock;
  readonly logger: Logger;
};

/** "interrupted": a transfer or a build has begun. "stuck": no further image may be removed. */
type Outcome = "done" | "interrupted" | "stuck";

const digestsOf = ({ digest, indexDigests }: ImageUse): string[] => [digest, ...indexDigests];

const isListed = (image: ImageUse, digests: readonly string[]): boolean =>
  digestsOf(image).some((digest) => digests.includes(digest));

const isUsedBy = (image: ImageUse, tasks: readonly Task[]): boolean =>
  tasks.some(({ spec }) => spec?.container && usedImages(spec.container).some((used) => refersTo(used, image)));

export const createImageGc = (options: ImageGcOptions) => {
  const { config, images, registry, buildCache, tasks, askLeader, readSpace, clock, logger } = options;
  const sleep = sleepWith(clock);
  const registryCopies = createRegistryCopies(registry, clock, logger);
  let removed = 0;
  const backoff = createBackoff({ firstMs: 2 * PERIOD_MS, longestMs: LONGEST_PAUSE_MS });
  /** Monotonic. */
  let pausedUntil = 0;

  const endPause = (): void => {
    backoff.reset();
    pausedUntil = 0;
  };

  /** Transfers and builds use layers of images that they don't name. */
  const isBusy = (): boolean => images.isBusy() || buildCache.isInUse();

  const isUnused = (image: ImageUse): boolean =>
    clock.now() - image.usedAt >= config.minAgeMs && !isUsedBy(image, tasks());

  /** Returns where the image can be got again. Undefined if it must stay. */
  const findCopy = async (image: ImageUse, earlier: ServiceImages): Promise<string | undefined> => {
    if (isListed(image, earlier.digests)) return undefined;
    const isOnOtherNode = isListed(image, earlier.keptElsewhere);
    const copy = isOnOtherNode ? "another node" : await registryCopies.find(image);
    if (copy === undefined) return undefined;
    // Registries and the removal of other images can take minutes.
    const latest = await askLeader(digestsOf(image));
    if (isListed(image, latest.digests)) return undefined;
    return isOnOtherNode && !isListed(image, latest.keptElsewhere) ? undefined : copy;
  };

  /** Returns the size of the files that were removed. */
  const remove = async (image: ImageUse, copy: string): Promise<number> => {
    const { digest, names, usedAt } = image;
    try {
      const isSame = (current: ImageUse): boolean => current.usedAt === usedAt && isUnused(current) && !isBusy();
      const bytes = await images.removeIf(digest, isSame);
      if (bytes === undefined) return 0;
      removed++;
      logger.info("unused image removed to free disk space", { digest, names, bytes, availableFrom: copy });
      return bytes;
    } catch (error) {
      logger.warn("failed to remove unused image", { digest, names, error });
      return 0;
    }
  };

  const collect = async (before: DiskSpace, signal: AbortSignal): Promise<Outcome> => {
    let excessBytes = ((before.spacePercent - config.lowPercent) / 100) * before.capacityBytes;
    excessBytes -= await buildCache.free(excessBytes);
    if (excessBytes <= 0 && before.inodePercent <= config.lowPercent) return "done";
    const candidates = images.uses().filter(isUnused);
    if (candidates.length === 0) return "stuck";
    const answer = await askLeader(candidates.flatMap(digestsOf));
    for (const image of candidates.toSorted((a, b) => a.usedAt - b.usedAt)) {
      if (signal.aborted || isBusy()) return "interrupted";
      const copy = await findCopy(image, answer);
      if (copy === undefined) continue;
      excessBytes -= await remove(image, copy);
      const { spacePercent, inodePercent } = await readSpace();
      // btrfs and ZFS show free space only some time after a removal.
      const hasSpace = spacePercent <= config.lowPercent || excessBytes <= 0;
      if (hasSpace && inodePercent <= config.lowPercent) return "done";
    }
    return isBusy() ? "interrupted" : "stuck";
  };

  const attempt = async (space: DiskSpace, signal: AbortSignal): Promise<Outcome> => {
    try {
      return await collect(space, signal);
    } catch (error) {
      logger.warn("failed to remove unused images", { usedPercent: Math.ceil(usedPercent(space)), error });
      return "stuck";
    }
  };

  return {
    async run(signal: AbortSignal): Promise<void> {
      let outcome: Outcome = "done";
      let lastPercent = 0;
      while (!signal.aborted) {
        await sleep(PERIOD_MS, signal);
        const space = await readSpace();
        const percent = usedPercent(space);
        const isTooFull = outcome === "interrupted" ? percent > config.lowPercent : percent >= config.highPercent;
        if (!isTooFull) outcome = "done";
        if (!isTooFull || percent >= lastPercent + 1) endPause();
        if (!isTooFull || signal.aborted || isBusy() || clock.monotonic() < pausedUntil) continue;
        lastPercent = percent;
        outcome = await attempt(space, signal);
        if (outcome === "interrupted") continue;
        const pauseMs = backoff.next();
        pausedUntil = clock.monotonic() + (outcome === "done" ? SETTLE_MS : pauseMs);
      }
    },
    /** Call it when a task was removed: that was the last use of its images. */
    taskRemoved({ spec }: Task): void {
      for (const { image, imageDigest } of spec?.container ? usedImages(spec.container) : [])
        images.markUsed(imageDigest || image);
      backoff.reset();
      pausedUntil = Math.min(pausedUntil, clock.monotonic() + SETTLE_MS);
    },
    /** The number of images that this process has removed. */
    removed: () => removed,
  };
};
