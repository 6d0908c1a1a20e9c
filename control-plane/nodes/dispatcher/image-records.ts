// The calls with which agents write and read the records of images.
import type { Clock } from "#base/clock.ts";
import { fieldError } from "#base/errors.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { recordCopies } from "#control-plane/operations/images/record-copies.ts";
import { currentImages, isForeign, taggedOn, tagOf } from "#control-plane/operations/tags/read.ts";
import { recordTags } from "#control-plane/operations/tags/record.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { DispatcherDefinition } from "#proto/gen/dispatcher.ts";
import { isLocalImage } from "#proto/model/image.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

/** A stolen worker could otherwise replace any image. Returns the id of the node. */
const requireManager = ({ peer }: RpcContext): string => {
  if (peer?.role === "manager") return peer.nodeId;
  throw fieldError("forbidden", "node", "only managers have access to the tags of images", "Use a manager");
};

export const imageRecordHandlers = (
  replicated: Pick<ReplicatedState, "state" | "write">,
  clock: Clock,
): Pick<Handlers<DispatcherDefinition>, "recordCopies" | "recordTags" | "findBase"> => {
  const { state } = replicated;
  const admit = createCallLimit(clock);
  return {
    async recordCopies(request, context) {
      await admit(request, context);
      return (await replicated.write((tx) => recordCopies(tx, context.peer!.nodeId, request))).value;
    },
    async recordTags(request, context) {
      const nodeId = requireManager(context);
      await replicated.write((tx, ctx) => recordTags(tx, ctx, nodeId, request), { requestId: context.requestId });
      return {};
    },
    async findBase({ image, architecture, stack }, context) {
      const node = state.get("node", requireManager(context))!;
      const tagged = currentImages(state, image, stack).find((one) => one.architecture === architecture);
      // A build of localhost/nginx may well be based on nginx.
      const isSameName = isLocalImage(tagOf(state, image)?.id ?? "") === isLocalImage(image);
      if (!isSameName) return { digest: "", isForeign: false };
      if (tagged !== undefined && !tagged.inRegistry) return { digest: tagged.digest, isForeign: false };
      return {
        digest: "",
        isForeign: stack !== "" && taggedOn(state, image, node).some((own) => isForeign(own, image, stack)),
      };
    },
  };
};
