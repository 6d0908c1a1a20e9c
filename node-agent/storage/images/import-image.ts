import { decompress } from "#node-agent/storage/images/layers/decompress.ts";
import type { ImportImageRequest, ImportImageResponse } from "#proto/gen/node.ts";
import { firstInput, inputData } from "#proto/rpc/inputs.ts";
import { archiveError } from "./archive-error.ts";
import { createImage } from "./create-image.ts";
import { changeSettings } from "./image-settings.ts";
import { architectureOf } from "./platform.ts";
import type { ImageStore } from "./store.ts";

/** Creates an image from an archive of files, as `docker import` does. Throws `invalid` if it is damaged. */
export const importImage = async (
  requests: AsyncIterable<ImportImageRequest>,
  images: Pick<ImageStore, "receive">,
  signal?: AbortSignal,
): Promise<ImportImageResponse> => {
  const [{ image: name, comment, changes, platform }, rest] = await firstInput(requests, "start", "an import");
  const settings = changeSettings({}, changes);
  const architecture = architectureOf(platform);
  const layer = decompress(inputData(rest));
  try {
    const image = { name, comment, settings, architecture, layer, author: "", createdBy: "" };
    return { digest: await createImage(images, image, signal) };
  } catch (error) {
    throw archiveError(error);
  }
};
