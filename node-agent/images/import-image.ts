import { TswarmError } from "#base/errors.ts";
import { decompress } from "#node-agent/images/layers/decompress.ts";
import type { ImportImageRequest, ImportImageResponse } from "#proto/gen/node.ts";
import { archiveError } from "./archive-error.ts";
import { createImage } from "./create-image.ts";
import { changeSettings } from "./image-settings.ts";
import { architectureOf } from "./platform.ts";
import type { ImageStore } from "./store.ts";

async function* dataOf(requests: AsyncIterator<ImportImageRequest>): AsyncGenerator<Uint8Array> {
  for (let next = await requests.next(); !next.done; next = await requests.next())
    if (next.value.input?.$case === "data") yield next.value.input.value;
}

/** Creates an image from an archive of files, as `docker import` does. Throws `invalid` if it is damaged. */
export const importImage = async (
  requests: AsyncIterable<ImportImageRequest>,
  images: Pick<ImageStore, "receive">,
  signal?: AbortSignal,
): Promise<ImportImageResponse> => {
  const iterator = requests[Symbol.asyncIterator]();
  const first = await iterator.next();
  if (first.done || first.value.input?.$case !== "start")
    throw new TswarmError("invalid", "the first message of an import must be `start`");
  const { image: name, comment, changes, platform } = first.value.input.value;
  const settings = changeSettings({}, changes);
  const architecture = architectureOf(platform);
  const layer = decompress(dataOf(iterator));
  try {
    const digest = await createImage(
      images,
      {
        name,
        comment,
        settings,
        architecture,
        layer,
        author: "",
        createdBy: "",
      },
      signal,
    );
    return { digest };
  } catch (error) {
    throw archiveError(error);
  }
};
