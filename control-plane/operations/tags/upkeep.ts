// Decides which tagged images need a second copy, which ones nodes should remove, and which records are obsolete.
import { isActive } from "#control-plane/scheduler/filters.ts";
import { imagesOn } from "#control-plane/state/node-images.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import type { ImageRemoval } from "#proto/gen/dispatcher.ts";
import type { Node, NodeImage, TaggedImage } from "#proto/gen/types.ts";
import { isManager, isReady, nodeState } from "#proto/model/node.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { isCurrent } from "./read.ts";
import { DEPLOYMENT_WAIT_MS, isAwaited, putTag } from "./record.ts";
import { type ImageUse, isTrustedWith, keptImages } from "./uses.ts";

type Entry = { readonly name: string; readonly tagged: TaggedImage };
type Copy = { readonly node: Node; readonly image: NodeImage };

/** All that the state says about one digest. */
type Facts = {
  readonly entries: readonly Entry[];
  readonly copies: Copy[];
  readonly uses: ImageUse[];
  hasContainer: boolean;
};

export type Upkeep = {
  /** By digest, the nodes that could take a second copy, the best first. */
  readonly secondCopies: Map<string, Node[]>;
  /** By the id of the node, also for those that are down. */
  readonly removals: Map<string, ImageRemoval[]>;
  readonly obsolete: Entry[];
  /** When the result changes by itself (ms). */
  wakeAt: number;
};

const gather = (tx: ReadTx): Map<string, Facts> => {
  const all = [...tx.all("tag")].flatMap(({ id, images }) => images.map((tagged) => ({ name: id, tagged })));
  const facts = new Map<string, Facts>();
  if (all.length === 0) return facts;
  for (const [digest, entries] of Map.groupBy(all, ({ tagged }) => tagged.digest))
    facts.set(digest, { entries, copies: [], uses: [], hasContainer: false });
  for (const node of tx.all("node"))
    for (const image of imagesOn(tx, node))
      for (const digest of [image.digest, ...image.indexDigests]) facts.get(digest)?.copies.push({ node, image });
  for (const use of keptImages(tx)) facts.get(use.imageDigest)?.uses.push(use);
  if (all.every(({ tagged }) => isCurrent(tagged))) return facts;
  for (const { spec } of tx.all("task"))
    for (const { imageDigest } of spec?.container ? usedImages(spec.container) : [])
      if (facts.has(imageDigest)) facts.get(imageDigest)!.hasContainer = true;
  return facts;
};

const secondCopyOf = (tx: ReadTx, { entries, copies, uses }: Facts): Node[] => {
  if (uses.length === 0 || entries.some(({ tagged }) => tagged.inRegistry)) return [];
  const [holder, ...others] = copies.map(({ node }) => node).filter((node) => nodeState(node) !== "down");
  if (holder === undefined || others.length > 0) return [];
  const fits = (node: Node): boolean =>
    node !== holder &&
    isReady(node) &&
    node.description?.arch === holder.description!.arch &&
    isTrustedWith(node, uses);
  const rank = (node: Node): number => (isActive(node) ? 0 : 2) + (isManager(node) ? 0 : 1);
  return [...tx.all("node")].filter(fits).sort((a, b) => rank(a) - rank(b));
};

const isDisposable = ({ tagged }: Entry): boolean => tagged.isCollectable || tagged.isDiscarded;

const isGarbage = ({ entries, uses, hasContainer }: Facts, now: number): boolean =>
  uses.length === 0 &&
  !hasContainer &&
  entries.some(isDisposable) &&
  entries.every(({ tagged }) => !isCurrent(tagged) && !isAwaited(tagged, now));

/** A copy to which somebody has given another name stays. */
const removalOf = ({ image }: Copy, { entries }: Facts, isUnused: boolean): ImageRemoval | undefined => {
  const outdated = entries.filter((entry) => (isUnused ? isDisposable(entry) : entry.tagged.isDiscarded));
  const names = image.names.filter((own) => outdated.some(({ name }) => name === own));
  const isChanged = names.length > 0 || (isUnused && image.names.length === 0);
  return isChanged ? { digest: image.digest, names, isUnused } : undefined;
};

const isObsolete = (tx: ReadTx, entry: Entry, { entries, copies, uses }: Facts, now: number): boolean => {
  const { name, tagged } = entry;
  if (isAwaited(tagged, now) || copies.some(({ image }) => image.names.includes(name))) return false;
  // Previews of the same source share an image. One record suffices to collect it.
  if (tagged.isDiscarded && entries.some((other) => other.tagged.stacks.length > 0)) return true;
  if (uses.length > 0) return false;
  if (!isCurrent(tagged)) return copies.length === 0 || !(isDisposable(entry) || tagged.stacks.length > 0);
  // The report of a new image may be late. And the name of a lost image must not fall to an earlier one.
  return copies.length === 0 && now >= tagged.at + DEPLOYMENT_WAIT_MS && tx.get("tag", name)!.images.every(isCurrent);
};

export const planUpkeep = (tx: ReadTx, now: number): Upkeep => {
  const plan: Upkeep = { secondCopies: new Map(), removals: new Map(), obsolete: [], wakeAt: Number.POSITIVE_INFINITY };
  for (const [digest, facts] of gather(tx)) {
    const targets = secondCopyOf(tx, facts);
    if (targets.length > 0) plan.secondCopies.set(digest, targets);
    const isUnused = isGarbage(facts, now);
    for (const copy of facts.copies) {
      const removal = removalOf(copy, facts, isUnused);
      if (removal === undefined) continue;
      if (!plan.removals.has(copy.node.id)) plan.removals.set(copy.node.id, []);
      plan.removals.get(copy.node.id)!.push(removal);
    }
    for (const entry of facts.entries) {
      if (isObsolete(tx, entry, facts, now)) plan.obsolete.push(entry);
      const expiry = entry.tagged.at + DEPLOYMENT_WAIT_MS;
      if (expiry > now) plan.wakeAt = Math.min(plan.wakeAt, expiry);
    }
  }
  return plan;
};

/** Leaves those that have changed since the plan. */
export const forgetImages = (tx: Tx, obsolete: readonly Entry[]): void => {
  for (const { name, tagged } of obsolete)
    putTag(tx, name, tx.get("tag", name)?.images.filter((image) => image !== tagged) ?? []);
};
