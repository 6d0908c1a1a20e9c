import { TswarmError } from "#base/errors.ts";
import type { ImageStore } from "#node-agent/images/store.ts";
import type { ImageSupply } from "#node-agent/images/supply.ts";
import type { AgentFrame, PrefetchRequest } from "#proto/gen/dispatcher.ts";

export type PrefetchContext = { readonly images: Pick<ImageStore, "resolve">; readonly supplyImage: ImageSupply };

/** Gets an image before a task needs it. Rejects only with `not_found`, because `unsupported` means an older agent. */
export const prefetchImage = async (
  { auth, ...used }: PrefetchRequest,
  { images, supplyImage }: PrefetchContext,
  signal: AbortSignal,
): Promise<AgentFrame> => {
  if (images.resolve(used.imageDigest || used.image) === undefined)
    await supplyImage(used, auth.length > 0 ? auth : undefined, signal).catch((cause) => {
      throw new TswarmError("not_found", TswarmError.from(cause).message, { cause });
    });
  return { frame: { $case: "done", value: true } };
};
