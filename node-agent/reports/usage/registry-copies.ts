// Asks registries whether they still have an image. That it was pulled once is not enough: registries delete old versions, and
// they are shut down.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { ImageUse } from "#node-agent/storage/images/store.ts";
import { registryOf } from "#proto/model/image.ts";

/** Registries limit the number of requests, and one that is down takes 15 s for each. */
const RETRY_MS = { image: 3_600_000, registry: 60_000 } as const;

export const createRegistryCopies = (registry: Pick<Registry, "resolve">, clock: Clock, logger: Logger) => {
  /** When to ask again (monotonic), by image or by registry. */
  const retryAt = new Map<string, number>();
  return {
    /** Returns REPOSITORY@DIGEST of a copy. Undefined if there is none, or if that is unknown. */
    async find({ sources }: Pick<ImageUse, "sources">): Promise<string | undefined> {
      for (const [key, at] of retryAt) if (at <= clock.monotonic()) retryAt.delete(key);
      for (const image of sources) {
        if (retryAt.has(image) || retryAt.has(registryOf(image))) continue;
        try {
          await registry.resolve(image);
          return image;
        } catch (error) {
          const { code } = TswarmError.from(error);
          logger.info("keeping unused image, because its registry has not confirmed a copy", { image, error });
          if (code === "unavailable") retryAt.set(registryOf(image), clock.monotonic() + RETRY_MS.registry);
          else retryAt.set(image, clock.monotonic() + RETRY_MS.image);
        }
      }
      return undefined;
    },
  };
};
