// The cluster of two-stacks.ts with a second manager and a worker, whose agents build and receive images.

import { recordCopies } from "#control-plane/operations/images/record-copies.ts";
import { applyNodeSession, registerNode } from "#control-plane/operations/index.ts";
import { recordTags } from "#control-plane/operations/tags/record.ts";
import { forgetImages, planUpkeep } from "#control-plane/operations/tags/upkeep.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import { RecordTagsRequest, TagAction } from "#proto/gen/dispatcher.ts";
import { NodeImage, NodeRole } from "#proto/gen/types.ts";
import { inCalls } from "#proto/model/image.ts";
import { digestOf, stackOf, twoStacks, webOf } from "./two-stacks.ts";

export const APP = "localhost/shop-app:latest";

export const withBuilds = async () => {
  const cluster = await twoStacks();
  const { state, write, call, clock } = cluster;
  await write((tx, ctx) => {
    for (const [id, role] of [
      ["m2", NodeRole.MANAGER],
      ["w3", NodeRole.WORKER],
    ]) {
      registerNode(tx, ctx, { id, hostname: id, role, addr: `192.0.2.${id[1]}` });
      const description = { ...tx.get("node", "m1").description, hostname: id, images: [] };
      applyNodeSession(tx, ctx, id, { description, addr: "" });
    }
  });
  const imagesOf = (id) => state.get("node", id).description.images;
  const describe = (id, fields) =>
    write((tx) => {
      const node = tx.get("node", id);
      putNode(tx, { ...node, description: { ...node.description, ...fields } });
    });
  const store = (id, source, names = [APP]) => {
    const digest = digestOf(source);
    const all = imagesOf(id).map((image) => ({ ...image, names: image.names.filter((name) => !names.includes(name)) }));
    const own = all.find((image) => image.digest === digest);
    const added = NodeImage.fromPartial({ digest, names: [...(own?.names ?? []), ...names] });
    return describe(id, { images: [...all.filter((image) => image !== own), added] });
  };
  const record = (id, source, { name = APP, action = TagAction.TAG_NAMED, architecture = "amd64", ...origin } = {}) => {
    const changes = [{ action, name, digest: digestOf(source), architecture }];
    return write((tx, ctx) => recordTags(tx, ctx, id, RecordTagsRequest.fromPartial({ changes, ...origin })));
  };
  return {
    ...cluster,
    imagesOf,
    describe,
    store,
    record,
    async build(id, source, how = {}) {
      await store(id, source, [how.name ?? APP]);
      await record(id, source, how);
    },
    /** These images are missing in the node's description. */
    async overflow(id, sources) {
      for (const images of inCalls(sources.map((source) => NodeImage.fromPartial({ digest: digestOf(source) }))))
        await write((tx) => recordCopies(tx, id, { images, removed: [], list: false }));
    },
    /** Returns the digest that the service has got. */
    async release(built, { user = "ci", stack = "shop", image = APP, task = {}, ...request } = {}) {
      const web = webOf(stack, { image, imageDigest: built && digestOf(built) }, { task });
      await call(user, "deployStack", stackOf(stack, [web], request));
      return state.serviceByName(`${stack}_web`).spec.task.container.imageDigest;
    },
    /** Removes what the leader would let the nodes remove. */
    async collect(laterMs = 0) {
      for (const [id, removals] of planUpkeep(state, clock.now() + laterMs).removals) {
        const images = imagesOf(id).flatMap((image) => {
          const removal = removals.find(({ digest }) => digest === image.digest);
          const names = image.names.filter((name) => !removal?.names.includes(name));
          return removal?.isUnused && names.length === 0 ? [] : { ...image, names };
        });
        await describe(id, { images });
      }
      await write((tx) => forgetImages(tx, planUpkeep(tx, clock.now() + laterMs).obsolete));
    },
  };
};
