import { TswarmError } from "#base/errors.ts";
import type { StreamContext } from "#node-agent/api/streams/stream-context.ts";
import type { AgentFrame, PrefetchRequest } from "#proto/gen/dispatcher.ts";

/** Gets an image before a task needs it. Never rejects with `unsupported`, which a leader of 0.4.0 takes for success. */
export const prefetchImage = async (
  { auth, ...used }: PrefetchRequest,
  { images, supplyImage }: Pick<StreamContext, "images" | "supplyImage">,
  signal: AbortSignal,
): Promise<AgentFrame> => {
  if (images.resolve(used.imageDigest || used.image) === undefined)
    await supplyImage(used, auth.length > 0 ? auth : undefined, signal).catch((cause) => {
      const error = TswarmError.from(cause);
      throw error.code === "unsupported" ? new TswarmError("not_found", error.message, { cause }) : error;
    });
  return { frame: { $case: "done", value: true } };
};
