// Serves requests of the leader about images: resolves a name at its registry, sends an image for another node, or removes images.
import type { Queue } from "#base/queue.ts";
import { inPieces } from "#client/archives.ts";
import { MAX_WAITING_BYTES, type StreamContext } from "#node-agent/api/streams/stream-context.ts";
import { imageUse } from "#node-agent/reports/usage/disk.ts";
import type { AgentFrame, AgentImageRequest } from "#proto/gen/dispatcher.ts";

export const serveImage = async (
  { request }: AgentImageRequest,
  { images, registry, disk, tags }: Pick<StreamContext, "images" | "registry" | "disk" | "tags">,
  out: Queue<AgentFrame>,
  signal: AbortSignal,
): Promise<void> => {
  if (request?.$case === "resolve") {
    const { digest, platforms } = await registry.describe(request.value.image, request.value.auth);
    out.push({ frame: { $case: "image", value: { result: { $case: "digest", value: digest }, platforms } } });
    return;
  }
  if (request?.$case === "recordTags") {
    await tags.recorded();
    out.push({ frame: { $case: "done", value: true } });
    return;
  }
  if (request?.$case === "remove") {
    await disk.images.removeMany(request.value.items, () => imageUse(disk.containers.list("")));
    out.push({ frame: { $case: "done", value: true } });
    return;
  }
  const { digest = "", present = [] } = request?.value ?? {};
  for await (const { data } of inPieces(await images.save([digest], present))) {
    if (signal.aborted) return;
    out.push({ frame: { $case: "image", value: { result: { $case: "data", value: data } } } });
    await out.waitForRoom(MAX_WAITING_BYTES);
  }
};
