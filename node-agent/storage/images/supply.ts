// Gets the images of tasks that this node does not have: from another node, or from the image's registry. An image that has
// lost layers is restored, if possible from its own files.
import { fieldError, TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { FetchImageRequest, ImagePiece } from "#proto/gen/dispatcher.ts";
import { type ImageTransfer, PullPolicy } from "#proto/gen/types.ts";
import { isLocalImage, registryOf } from "#proto/model/image.ts";
import type { UsedImage } from "#proto/model/used-images.ts";
import { digestPrefix, remoteReference } from "./reference.ts";
import type { Registry } from "./registry.ts";
import { createSharedWork } from "./shared-work.ts";
import type { ImageStore } from "./store.ts";

export type SupplyOptions = {
  readonly images: ImageStore;
  readonly registry: Pick<Registry, "pull">;
  /** Requests an image from another node. Throws `unavailable` when there is no connection to the leader. */
  readonly fetch: (request: FetchImageRequest, signal: AbortSignal) => AsyncIterable<ImagePiece>;
  readonly logger: Logger;
};

export type SupplyProgress = Omit<ImageTransfer, "image" | "at">;

const NOTHING = { receivedBytes: 0, totalBytes: 0 };

/** Adds the image of a container to the store. Rejects with the reasons why neither a node nor the registry sent it. */
export type ImageSupply = (
  image: UsedImage,
  /** Credentials for the registry, see `PullOptions`. */
  auth: Uint8Array | undefined,
  signal: AbortSignal,
  /** May be called for every piece of data. */
  onProgress?: (progress: SupplyProgress) => void,
) => Promise<void>;

export const createImageSupply = ({ images, registry, fetch, logger }: SupplyOptions): ImageSupply => {
  const share = createSharedWork<void, SupplyProgress>();

  const fetchFromNode = async (
    image: string,
    digest: string,
    signal: AbortSignal,
    report: (progress: SupplyProgress) => void,
  ): Promise<void> => {
    let isPulled = false;
    let takesName = false;
    let receivedBytes = 0;
    report({ ...NOTHING, fromNode: true, source: "" });
    const bytes = async function* () {
      for await (const piece of fetch({ digest, image, present: [...images.blobs()] }, signal)) {
        isPulled = piece.isPulled;
        takesName = piece.takesName ?? false;
        receivedBytes += piece.data.length;
        report({ fromNode: true, source: piece.sender ?? "", receivedBytes, totalBytes: 0 });
        yield piece.data;
      }
    };
    await images.load(bytes(), { digest, names: [], isPulled: false, isReceived: true }, signal);
    const { repository = "", tag = "" } = remoteReference(image) ?? {};
    // Services can name an image by the beginning of its digest.
    const isDigestOnly = !image.includes("@") && digest.startsWith(`sha256:${digestPrefix(image)}`);
    if (isPulled && repository !== "" && !isLocalImage(image) && !isDigestOnly)
      await images.setOrigin(digest, `${repository}@${digest}`);
    if (tag === "" || isDigestOnly) return;
    const name = `${repository}:${tag}`;
    const holder = images.resolve(name);
    // The name of a loaded image stays there, unless the leader knows that it was superseded. That of a pulled one goes to the newer version.
    if (holder === undefined || takesName || (isPulled && holder.pulled.includes(name)))
      await images.tag(digest, name, { isPulled });
  };

  const restore = async (ref: string): Promise<boolean> => {
    try {
      return await images.restore(ref);
    } catch (error) {
      logger.warn("failed to restore damaged image", { image: ref, error });
      return false;
    }
  };

  return async ({ image, imageDigest, pullPolicy }, auth, signal, onProgress) => {
    if (await restore(imageDigest || image)) return;
    let noNode = "";
    let isRefused = false;
    if (imageDigest !== "")
      try {
        await share(
          imageDigest,
          signal,
          (ending, report) => fetchFromNode(image, imageDigest, ending, report),
          onProgress,
        );
        return;
      } catch (error) {
        signal.throwIfAborted();
        noNode = TswarmError.from(error).message;
        isRefused = TswarmError.from(error).code === "forbidden";
        logger.debug("image not available from another node", { image, digest: imageDigest, error });
      }
    if (pullPolicy === PullPolicy.PULL_NEVER || isLocalImage(image))
      throw fieldError(
        "not_found",
        "image",
        `${image} is not on this node, and no other node has sent it${noNode && ` (${noNode})`}`,
        isRefused
          ? "Use `tsctl run --node NODE` on a manager, or load the image on this node"
          : "Load it on a node: tsctl image load -i FILE",
      );
    try {
      onProgress?.({ ...NOTHING, fromNode: false, source: registryOf(image) });
      await registry.pull(image, imageDigest, {
        mustRun: true,
        keepsLoaded: true,
        auth,
        signal,
        onProgress: (_digest, _bytes, progress) => onProgress?.({ ...progress, fromNode: false }),
      });
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (noNode === "" || signal.aborted) throw error;
      throw new TswarmError(error.code, `${error.message} Other nodes: ${noNode}`, { cause: thrown });
    }
  };
};
