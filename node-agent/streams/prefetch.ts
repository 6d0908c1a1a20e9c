import { TswarmError } from "#base/errors.ts";
import type { ImageStore } from "#node-agent/images/store.ts";
import type { ImageSupply } from "#node-agent/images/supply.ts";
import type { AgentFrame, PrefetchRequest } from "#proto/gen/dispatcher.ts";

export type PrefetchContext = { readonly images: Pick<ImageStore, "resolve">; readonly supplyImage: ImageSupply };

/** Gets an image before a task needs it. Never rejects with `unsupported`, which means an older agent. */
export const prefetchImage = async (
  { auth, ...used }: PrefetchRequest,
  { images, supplyImage }: PrefetchContext,
  signal: AbortSignal,
): Promise<AgentFrame> => {
  if (images.resolve(used.imageDigest || used.image) === undefined)
    await supplyImage(used, auth.length > 0 ? auth : undefined, signal).catch((cause) => {
      const error = TswarmError.from(cause);
      throw error.code === "unsupported" ? new TswarmError("not_found", error.message, { cause }) : error;
    });
  return { frame: { $case: "done", value: true } };
};
