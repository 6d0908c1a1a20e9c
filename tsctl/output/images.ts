// Images in lists.

import { naturalOrder } from "#base/text/natural-order.ts";
import type { Image } from "#proto/gen/node.ts";
import { splitName } from "#specs/image-filters.ts";
import { ago, humanSize } from "#tsctl/output/human.ts";
import type { Row } from "#tsctl/output/list.ts";

/** One row for each name of each image, as in Docker. */
export const imageRows = (images: readonly Image[], now: number, options: { trunc: boolean }): Row[] =>
  images
    .flatMap((image) =>
      (image.names.length > 0 ? image.names : ["<none>"]).map((name) => {
        const { repository, tag } = splitName(name);
        return {
          Repository: repository,
          Tag: tag || "<none>",
          ID: options.trunc ? image.digest.replace(/^sha256:/, "").slice(0, 12) : image.digest,
          CreatedSince: image.createdAt === 0 ? "N/A" : ago(image.createdAt, now),
          Size: humanSize(image.sizeBytes),
          Layers: image.layers,
          InUse: image.inUse,
          Digest: image.digest,
        };
      }),
    )
    .sort((a, b) => naturalOrder(a.Repository, b.Repository) || naturalOrder(a.Tag, b.Tag));
