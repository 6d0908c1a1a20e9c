// Images of other nodes, for Docker's clients. Names mean the same as for services.

import { TswarmError } from "#base/errors.ts";
import type { Api } from "#engine-api/http/route.ts";
import { readImage } from "#engine-api/routes/container/find-container.ts";
import type { FindImageResponse } from "#proto/gen/control.ts";
import { isLocalImage, registryOf } from "#proto/model/image.ts";

/** Pulls must also work without managers. */
const ANSWER_MS = 3_000;

/** Returns the error if no node has the image, if this worker may not get it, or if the managers can't be asked. */
export const findOnNodes = ({ control }: Api, image: string): Promise<FindImageResponse | TswarmError> =>
  control.findImage({ image, copy: false }, { deadlineMs: ANSWER_MS }).catch(TswarmError.from);

/** Replaces an image that this node has received from another one, if its name has gone to a later build. Returns whether it did. */
export const updateCopy = async ({ control, local }: Api, image: string): Promise<boolean> => {
  const found = await control
    .findImage({ image, copy: false, onlyNewer: true }, { deadlineMs: ANSWER_MS })
    .catch(TswarmError.from);
  if (found instanceof TswarmError || !found.isNewer) return false;
  const { digest } = await control.findImage({ image, copy: true });
  await local.tagImage({ source: digest, target: image, isCopy: true });
  return true;
};

/**
 * Yields the progress of a pull. An image that this node lacks comes from another node if it was loaded there, or if
 * `fromRegistry` fails.
 */
export async function* pullOrCopy(
  api: Api,
  { image, platform, signal }: { readonly image: string; readonly platform: string; readonly signal: AbortSignal },
  fromRegistry: AsyncIterable<object>,
): AsyncGenerator<object> {
  const mayCopy = (await readImage(api, image)) === undefined;
  const found = mayCopy ? await findOnNodes(api, image) : undefined;
  if (!mayCopy && isLocalImage(image) && (await updateCopy(api, image)))
    return yield { status: `Status: Copied ${image} from another node` };
  if (found instanceof TswarmError && isLocalImage(image)) {
    if (found.code === "conflict") throw found;
    // A worker is not told whether the image exists. Clients expect 404 for one that they must build or load.
    if (found.code === "forbidden") throw new TswarmError("not_found", found.message, { cause: found });
  }
  if (found === undefined || found instanceof TswarmError) return yield* fromRegistry;
  let failure: TswarmError | undefined;
  if (!found.isLoaded || image.includes("@") || platform !== "")
    try {
      return yield* fromRegistry;
    } catch (error) {
      failure = TswarmError.from(error);
      // Other nodes are no way around the credentials of a registry.
      if (signal.aborted || (failure.code === "forbidden" && registryOf(image) !== "docker.io")) throw error;
    }
  const { digest } = await api.control.findImage({ image, copy: true }, { signal }).catch((error) => {
    throw failure ?? error;
  });
  if ((await readImage(api, digest, platform)) === undefined)
    throw failure ?? new TswarmError("not_found", `No such image: ${image}`);
  // The node may have had the image under another name.
  if (!image.includes("@") && (await readImage(api, image)) === undefined)
    await api.local.tagImage({ source: digest, target: image, isCopy: true });
  if (!found.isLoaded) yield { status: `Warning: the registry may have a newer version: ${failure!.message}` };
  yield { status: `Digest: ${digest}` };
  yield { status: `Status: Copied ${image} from another node` };
}
