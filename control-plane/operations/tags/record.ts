// Records what happens to the names of images on managers, and which builds were deployed.
import { sameData } from "#base/same-data.ts";
import { nameKey } from "#base/text/same-name.ts";
import { canonicalName, passedOnCopies } from "#control-plane/state/node-images.ts";
import type { Tx, WriteContext } from "#control-plane/state/types.ts";
import { type RecordTagsRequest, TagAction, type TagChange } from "#proto/gen/dispatcher.ts";
import { type ServiceSpec, TaggedImage } from "#proto/gen/types.ts";
import { isManager, isReady } from "#proto/model/node.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { tagOf } from "./read.ts";

/** Older images are forgotten, and stay on the nodes until they are pruned. */
export const MOST_IMAGES_OF_TAG = 1_000;
const MOST_STACKS_OF_IMAGE = 100;
/** For this long, a build is kept for its deployment. The other builds of the stack come in between. */
export const DEPLOYMENT_WAIT_MS = 6 * 3_600_000;

export const isAwaited = ({ awaitedDeployments, at }: TaggedImage, now: number): boolean =>
  awaitedDeployments > 0 && now < at + DEPLOYMENT_WAIT_MS;

export const putTag = (tx: Tx, id: string, images: TaggedImage[]): void => {
  const before = tx.get("tag", id);
  if (sameData(images, before?.images ?? [])) return;
  if (images.length === 0) tx.delete("tag", id);
  else tx.put("tag", { id, meta: before?.meta, images });
};

const withStack = (stacks: string[], stack: string): string[] =>
  stack === "" || stacks.includes(stack) ? stacks : [...stacks, stack].slice(-MOST_STACKS_OF_IMAGE);

type Origin = Omit<RecordTagsRequest, "changes"> & { readonly nodeId: string };

const giveName = (tx: Tx, now: number, change: TagChange, { nodeId, user, deployerId, stack }: Origin): void => {
  const { name, digest, architecture } = change;
  const images = tx.get("tag", name)?.images ?? passedOnCopies(tx, name, architecture);
  const before = images.find((image) => image.digest === digest) ?? TaggedImage.fromPartial({});
  const stillAwaited = isAwaited(before, now) ? before.awaitedDeployments : 0;
  const latest = TaggedImage.fromPartial({
    digest,
    architecture,
    user,
    at: Math.max(0, now - change.ageMs),
    nodeIds: [...new Set([...(before.isSuperseded ? [] : before.nodeIds), nodeId])],
    inRegistry: change.action === TagAction.TAG_IN_REGISTRY || (before.inRegistry && !before.isSuperseded),
    byDeployer: deployerId !== "",
    deployerStacks: tx.get("user", deployerId)?.spec?.stacks ?? [],
    stacks: withStack(before.stacks, stack),
    isCollectable: before.isCollectable || stack !== "",
    awaitedDeployments: stillAwaited + (stack === "" ? 0 : 1),
  });
  const others = images
    .filter((image) => image !== before)
    .map((image) => (image.architecture === architecture ? { ...image, isSuperseded: true } : image));
  putTag(tx, name, [latest, ...others].slice(0, MOST_IMAGES_OF_TAG));
};

/** Lost and demoted managers can't take back the name themselves. */
const removeName = (tx: Tx, name: string, nodeId: string): void => {
  const keepsName = (id: string): boolean => {
    const node = tx.get("node", id);
    return id !== nodeId && node !== undefined && isManager(node) && isReady(node);
  };
  const { images } = tx.get("tag", name)!;
  putTag(
    tx,
    name,
    images.map((image) => ({ ...image, nodeIds: image.nodeIds.filter(keepsName) })),
  );
};

/** Records the changes on the manager `nodeId`. */
export const recordTags = (tx: Tx, { now }: WriteContext, nodeId: string, request: RecordTagsRequest): void => {
  for (const change of request.changes) {
    const [latest] = tx.get("tag", change.name)?.images ?? [];
    const isOvertaken = change.ageMs > 0 && latest !== undefined && latest.at > now - change.ageMs;
    if (isOvertaken || (latest === undefined && change.action !== TagAction.TAG_NAMED)) continue;
    if (change.action === TagAction.TAG_REMOVED) removeName(tx, change.name, nodeId);
    else giveName(tx, now, change, { ...request, nodeId });
  }
};

const isNamedAfter = (name: string, stack: string): boolean =>
  ["-", "_"].some((separator) => canonicalName(name).startsWith(`${nameKey(stack)}${separator}`));

/**
 * Ends the wait of the builds that a deployment has brought. An image that belongs to no stack yet, and is named after this one,
 * becomes its own.
 * @param requested the specs as the client has sent them, with the digests of its builds
 */
export const recordDeployment = (
  tx: Tx,
  stack: string,
  requested: readonly ServiceSpec[],
  pinned: readonly ServiceSpec[],
): void => {
  const imagesOf = (specs: readonly ServiceSpec[]) => specs.flatMap(({ task }) => usedImages(task!.container!));
  const built = new Set(imagesOf(requested).map(({ imageDigest }) => imageDigest));
  for (const [id, uses] of Map.groupBy(imagesOf(pinned), ({ image }) => tagOf(tx, image)?.id)) {
    if (id === undefined) continue;
    const deployed = (image: TaggedImage): TaggedImage => {
      if (!uses.some(({ imageDigest }) => imageDigest === image.digest)) return image;
      if (image.stacks.length === 0 && isNamedAfter(id, stack)) return { ...image, stacks: [stack] };
      if (!built.has(image.digest) || !image.stacks.includes(stack)) return image;
      return { ...image, awaitedDeployments: Math.max(image.awaitedDeployments - 1, 0) };
    };
    putTag(tx, id, tx.get("tag", id)!.images.map(deployed));
  }
};
