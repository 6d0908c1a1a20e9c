import { type ErrorCode, fieldError, type Problem, type TswarmError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import {
  currentImages,
  isCurrent,
  isForeign,
  latestFor,
  successorOn,
  taggedAs,
  taggedOn,
  tagOf,
} from "#control-plane/operations/tags/read.ts";
import { mayFetch } from "#control-plane/operations/tags/uses.ts";
import { canonicalName, hasCopy, imagesOn, isOnAnyNode } from "#control-plane/state/node-images.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  type ContainerSpec,
  type Node,
  type NodeImage,
  type Placement,
  type Platform,
  PullPolicy,
  type SharedFile,
  type TaggedImage,
} from "#proto/gen/types.ts";
import { familiarName, isLocalImage, pinOf } from "#proto/model/image.ts";
import { isManager } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { type UsedImage, usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { matchesPlacement } from "#specs/constraint.ts";

/**
 * What registries know of images, by the names that the user wrote: a digest, an error, or "" if they should not be
 * asked. A registry is not asked for every image, see api/control/resolve-images.ts.
 */
export type RegistryAnswers = ReadonlyMap<string, string | TswarmError> & {
  /** Only of images whose registry has told them. */
  readonly platforms?: ReadonlyMap<string, readonly Platform[]>;
  /** The images that were loaded on a manager. */
  readonly loaded?: ReadonlySet<string>;
  /** The names of managers that may have builds which the cluster has not recorded. */
  readonly silentManagers?: readonly string[] | undefined;
  /** In a plan: the familiar names of the images that will be built before its deployment. */
  readonly unbuilt?: ReadonlySet<string>;
  readonly limits?: ImageLimits | undefined;
  /** Of the services that get the images. It decides whether the tag of a deployer counts. */
  readonly stack?: string | undefined;
};

/** A deployer has other images only if a registry gives them to it, without the credentials of others. */
export type ImageLimits = {
  mayUse(image: string): boolean;
  /** Whether registries may be asked with the credentials in this secret. */
  ownsLogin(secret: SharedFile): boolean;
  refusal(image: string): Problem;
};

export const isOffLimits = (image: string, limits: ImageLimits | undefined): boolean => limits?.mayUse(image) === false;

/** Whether the container uses this image: a name, or an image ID as `tsctl image ls` prints it. */
export const usesImage = ({ image, imageDigest }: ContainerSpec, wanted: string): boolean =>
  canonicalName(image) === canonicalName(wanted) ||
  (/^[0-9a-f]{12,}$/.test(wanted) && imageDigest.startsWith(`sha256:${wanted}`));

/**
 * The digests that `image` refers to on the nodes, each with the nodes that have it. Leaves out those that have lost the name
 * according to its tag and, with `stack`, those that don't count there.
 */
const buildsOf = (tx: ReadTx, nodes: Iterable<Node>, image: string, stack?: string): Map<string, Node[]> => {
  const wanted = canonicalName(image);
  const isHidden = (tagged: TaggedImage): boolean =>
    tagged.isSuperseded || tagged.isDiscarded || (stack !== undefined && isForeign(tagged, image, stack));
  const hidden = new Set(
    tagOf(tx, image)
      ?.images.filter(isHidden)
      .map(({ digest }) => digest),
  );
  // A given digest is kept.
  const digestOf = (own: NodeImage): string => (wanted.startsWith("sha256:") ? wanted : pinOf(own));
  const builds = new Map<string, Node[]>();
  for (const node of nodes)
    for (const digest of new Set(imagesOn(tx, node, wanted).map(digestOf))) {
      if (hidden.has(digest)) continue;
      const having = builds.get(digest);
      if (having === undefined) builds.set(digest, [node]);
      else having.push(node);
    }
  return builds;
};

/**
 * The build that more than half of the voters have. Voters without any build of the image don't count. Undefined if
 * there is no majority, or a tie: a node can have several builds.
 */
const majorityOf = (builds: ReadonlyMap<string, readonly Node[]>, isVoter: (node: Node) => boolean) => {
  const voters = new Set([...builds.values()].flat().filter(isVoter));
  const [first, second] = [...builds]
    .map(([digest, having]) => ({ digest, votes: having.filter(isVoter).length }))
    .sort((a, b) => b.votes - a.votes);
  const isDecided = first !== undefined && first.votes * 2 > voters.size && first.votes !== second?.votes;
  return isDecided ? first.digest : undefined;
};

/** The digests on the nodes that begin with an image ID as `tsctl image ls` prints it: hexadecimal digits. */
const digestsWithId = (tx: ReadTx, nodes: Iterable<Node>, id: string): string[] => {
  if (!/^(sha256:)?[0-9a-f]+$/.test(id)) return [];
  const start = `sha256:${id.replace("sha256:", "")}`;
  const digests = [...nodes].flatMap((node) => imagesOn(tx, node).map(({ digest }) => digest));
  return [...new Set(digests)].filter((digest) => digest.startsWith(start));
};

/** The nodes that have the image. With `digest`, those on which it is this build. */
export const having = (tx: ReadTx, image: string, digest?: string): Node[] => {
  const builds = buildsOf(tx, tx.all("node"), image);
  return digest === undefined ? [...builds.values()].flat() : (builds.get(digest) ?? []);
};

const hasName = (tx: ReadTx, node: Node, kind: "pulledNames" | "pushedNames", image: string): boolean => {
  const name = canonicalName(image);
  return imagesOn(tx, node, name).some((own) => own[kind].some((other) => canonicalName(other) === name));
};

/** Whether the node has pulled or pushed the name, so that a registry may have a newer version. */
const isCopyOn = (tx: ReadTx, node: Node, image: string): boolean =>
  hasName(tx, node, "pulledNames", image) || hasName(tx, node, "pushedNames", image);

/** The builds that were loaded under this name on managers, and have come from no registry. */
const loadedBuilds = (tx: ReadTx, name: string, stack: string): Map<string, Node[]> => {
  const builds = [...buildsOf(tx, tx.managers(), name, stack)];
  return new Map(builds.filter(([own, nodes]) => own !== name && nodes.some((node) => !isCopyOn(tx, node, name))));
};

/** Images that nodes have pulled by their digest have no name there. The services that use them still know it. */
const digestOfServices = (tx: ReadTx, image: string): string | undefined => {
  const name = canonicalName(image);
  return Iterator.from(tx.all("service"))
    .flatMap(({ spec }) => (spec?.task?.container ? usedImages(spec.task.container) : []))
    .filter((used) => used.imageDigest !== "" && canonicalName(withoutDigest(used.image)) === name)
    .map(({ imageDigest }) => imageDigest)
    .find((digest) => !taggedAs(tx, image, digest)?.byDeployer && isOnAnyNode(tx, digest));
};

/**
 * Whether an image was loaded or built, and not pushed, so that no registry should be asked. One manager is enough, so that no
 * worker can replace its image by one from a registry. A worker is not enough, because a compromised one could claim to
 * have any image, and all nodes would get it from there.
 */
export const isLoaded = (tx: ReadTx, image: string, stack = ""): boolean => {
  if (image.includes("@")) return tx.managers().some((node) => hasCopy(tx, node, canonicalName(image)));
  return isLoadedName(tx, image, stack) || isId(tx, image);
};

/** Whether a name, with or without a digest, is that of an image that was loaded on a manager. */
export const isLoadedName = (tx: ReadTx, image: string, stack = ""): boolean => {
  const [name = "", digest] = image.split("@");
  const tagged = digest === undefined ? currentImages(tx, name, stack)[0] : taggedAs(tx, name, digest);
  if (tagged !== undefined) return !tagged.inRegistry;
  const builds = loadedBuilds(tx, name, stack);
  return digest === undefined ? builds.size > 0 : builds.has(digest);
};

/** Whether a manager has the image, or the node that should run it. */
export const isPresent = (tx: ReadTx, image: string, nodeId: string): boolean => {
  const nodes = tx.managers().concat(tx.get("node", nodeId) ?? []);
  return buildsOf(tx, nodes, image, "").size > 0 || isLoaded(tx, image);
};

/** Whether the text is the ID of an image on a node. */
const isId = (tx: ReadTx, image: string): boolean => digestsWithId(tx, tx.all("node"), image).length > 0;

const MOST_NAMED = 5;

const ambiguous = (image: string, field: string, builds: ReadonlyMap<string, readonly Node[]>) => {
  const named = [...builds].slice(0, MOST_NAMED).map(([digest, having]) => `${digest} on ${namesOf(having)}`);
  if (builds.size > MOST_NAMED) named.push(`${builds.size - MOST_NAMED} more`);
  return fieldError(
    "conflict",
    field,
    `${image} is a different image on different nodes: ${named.join("; ")}`,
    `Name the one that you want: ${image.split("@")[0]}@DIGEST`,
  );
};

const reasonOf = (failure: TswarmError): string => failure.issues[0]?.reason ?? failure.message;

/** Clients would repeat the request after `unavailable`. */
const codeOf = ({ code }: TswarmError): ErrorCode => (code === "unavailable" ? "not_found" : code);

const missing = (image: string, field: string, answer: TswarmError | undefined): TswarmError => {
  const reason = `no node has the image ${image}`;
  if (answer === undefined)
    return fieldError("not_found", field, reason, "Load it on a node: tsctl image load -i ARCHIVE");
  const remedy = answer.issues[0]?.remedy ?? "Load it on a node (tsctl image load), or use --no-resolve-image";
  return fieldError(codeOf(answer), field, `${reason}, and its registry can't be used: ${reasonOf(answer)}`, remedy);
};

/** Throws if the registry of the image has failed. */
export const requireAnswer = (image: string, field: string, answers: RegistryAnswers | undefined): void => {
  const failure = answers?.get(image);
  if (!(failure instanceof Error)) return;
  const remedy = failure.issues[0]?.remedy ?? "Try again when it answers, or leave out --pull always";
  throw fieldError(codeOf(failure), field, `the registry of ${image} can't be used: ${reasonOf(failure)}`, remedy);
};

/**
 * Refuses a service whose registry has failed, because the image of the nodes may be an old one.
 * @param isUsed the service has a digest for this name already
 */
export const registryRefusal = (
  tx: ReadTx,
  image: string,
  field: string,
  failure: TswarmError,
  isUsed: boolean,
): TswarmError => {
  if (!isUsed && having(tx, image).length === 0 && digestOfServices(tx, image) === undefined)
    return missing(image, field, failure);
  const otherwise = isUsed
    ? "To keep the service's image, deploy with --resolve-image changed, or update it without --image"
    : "To use the image that nodes have, deploy with --resolve-image never, use --no-resolve-image for a service, or write IMAGE@DIGEST";
  const remedy = `${failure.issues[0]?.remedy ?? "Try again when it answers"}. ${otherwise}`;
  return fieldError(codeOf(failure), field, `the registry of ${image} can't be used: ${reasonOf(failure)}`, remedy);
};

/**
 * The build that a manager has under a name without a tag, because it was loaded before the node became a manager. Throws
 * `conflict` if there are several: nothing says which is the latest, and the most common one is often the oldest.
 */
const untaggedBuild = (tx: ReadTx, image: string, field: string, stack: string): string | undefined => {
  if (canonicalName(image).startsWith("sha256:")) return undefined;
  const builds = loadedBuilds(tx, image, stack);
  if (builds.size > 1) throw ambiguous(image, field, builds);
  return [...builds.keys()][0];
};

/** Finds an image on the nodes, see `pinImage`. */
const findImage = (
  tx: ReadTx,
  nodes: readonly Node[],
  image: string,
  field: string,
  stack?: string,
): string | undefined => {
  const given = canonicalName(image);
  const builds = buildsOf(tx, nodes, image, stack);
  // Check digests first, because another image may have this digest in its name.
  if (builds.has(given)) return given;
  const pinned = majorityOf(builds, isManager) ?? majorityOf(builds, () => true);
  if (pinned !== undefined) return pinned;
  if (builds.size > 0) throw ambiguous(image, field, builds);
  const [found, ...others] = digestsWithId(tx, nodes, image);
  if (others.length === 0) return found;
  const reason = `${others.length + 1} images have an ID that begins with ${image}`;
  throw fieldError("conflict", field, reason, "Give more digits: tsctl image ls --no-trunc");
};

/** Where a container will run: on this node, or on one that fits the placement. */
type Destination = { readonly on?: Node | undefined; readonly placement?: Placement | undefined };

/** A worker keeps what it has under a name, unless that was superseded by an image which it may get. */
const ownImageOf = (tx: ReadTx, image: string, field: string, node: Node): string | undefined => {
  const successor = successorOn(tx, image, node);
  if (successor !== undefined && mayFetch(tx, node, successor.digest)) return successor.digest;
  const getsLater = isManager(node) && tagOf(tx, image)?.images.some(isCurrent);
  return findImage(tx, [node], image, field) ?? (getsLater ? undefined : taggedOn(tx, image, node)[0]?.digest);
};

/** Throws `not_found` if the image is lost: an earlier one must not take its place. */
const digestOfTag = (tx: ReadTx, image: string, field: string, tagged: TaggedImage | undefined): string | undefined => {
  if (tagged === undefined || isOnAnyNode(tx, tagged.digest)) return tagged?.digest;
  if (tagged.inRegistry) return undefined;
  const naming = tagged.at === 0 ? "" : `, named by ${tagged.user} at ${new Date(tagged.at).toISOString()}`;
  throw fieldError(
    "not_found",
    field,
    `no node has the image ${image} (${tagged.digest.slice(0, 19)}${naming})`,
    "Build, load or pull it again on a manager",
  );
};

/** The image of a deployer counts for others only if the registry has none. Unpinned, a node would find it by its name. */
const digestOfDeployer = (tx: ReadTx, image: string, field: string, answers: RegistryAnswers): string | undefined => {
  const tagged = tagOf(tx, image)?.images.find((one) => isCurrent(one) && isForeign(one, image, answers.stack ?? ""));
  if (tagged === undefined) return undefined;
  const answer = answers.get(image);
  if (answer instanceof Error && answer.code === "not_found") return digestOfTag(tx, image, field, tagged);
  const registry = answer instanceof Error ? `can't be used: ${reasonOf(answer)}` : "was not asked";
  const reason = `${image} of the nodes was built by ${tagged.user} for other stacks, and its registry ${registry}`;
  throw fieldError("not_found", field, reason, `To use that build, write localhost/${canonicalName(image)}`);
};

/**
 * Resolves an image name, digest or ID to a digest. A name takes precedence over an ID. If the registry was asked, its
 * answer counts, and otherwise the recorded tag. A name without a tag is looked up on the nodes: first on the node `on`, then
 * among the builds of managers. If nodes have pulled several versions, or only workers have it, the majority of the managers
 * decides, then that of all nodes. Without a majority the user has to choose; otherwise a single worker could replace an image
 * by its own build. Returns "" if no node has the image and its registry should not be asked.
 * Throws TswarmError: not_found, conflict, or the error of the registry.
 * @param field the place of the image in the spec, for errors
 */
export const pinImage = (
  tx: ReadTx,
  image: string,
  field: string,
  answers: RegistryAnswers = new Map(),
  { on, placement }: Destination = {},
): string => {
  const answer = answers.get(image);
  if (typeof answer === "string" && answer !== "") return answer;
  if (isOffLimits(image, answers.limits)) {
    const { reason, remedy } = answers.limits!.refusal(image);
    const cause = answer instanceof Error ? `: ${reasonOf(answer)}` : "";
    throw fieldError("forbidden", field, `${reason}, and no registry has given it to this user${cause}`, remedy);
  }
  const { stack = "" } = answers;
  const nodes = (): Node[] => (on ? [on] : [...tx.all("node")].filter((node) => matchesPlacement(node, placement)));
  const tagged = latestFor(currentImages(tx, image, stack), nodes);
  const prefersOwn = on !== undefined && (!isManager(on) || tagged === undefined || tagged.inRegistry);
  const found =
    (prefersOwn ? ownImageOf(tx, image, field, on) : undefined) ??
    digestOfTag(tx, image, field, tagged) ??
    untaggedBuild(tx, image, field, stack) ??
    findImage(tx, [...tx.all("node")], image, field, stack) ??
    digestOfDeployer(tx, image, field, answers) ??
    (answer === undefined ? undefined : (digestOfServices(tx, image) ?? answer));
  if (typeof found === "string") return found;
  throw missing(image, field, found);
};

/**
 * For a client of Docker's API that has not asked for the lookup of its images: an image that no node has stays unpinned. Returns a
 * warning for each image whose registry counts as not asked, which begins with Docker's words.
 * @param allowsCopies its user has turned the lookup off, so the image of the nodes will do although it may be an old one
 */
export const allowMissingImages = (
  tx: ReadTx,
  container: ContainerSpec | undefined,
  given: RegistryAnswers,
  allowsCopies: boolean,
): { readonly answers: RegistryAnswers; readonly warnings: string[] } => {
  const { platforms, silentManagers, limits, stack } = given;
  const answers = Object.assign(new Map(given), {
    platforms,
    silentManagers,
    limits,
    stack,
    loaded: new Set(given.loaded),
  });
  const warnings: string[] = [];
  for (const { image, imageDigest } of container === undefined ? [] : usedImages(container)) {
    const answer = answers.get(image);
    if (typeof answer === "string" || imageDigest !== "") continue;
    const isKnown = isId(tx, image) || having(tx, image).length > 0 || tagOf(tx, image)?.images.some(isCurrent);
    if (answer === undefined ? isKnown : !allowsCopies && (isKnown || digestOfServices(tx, image))) continue;
    if (isLoadedName(tx, image, stack)) {
      answers.delete(image);
      answers.loaded.add(image);
    } else answers.set(image, "");
    const reason = answer === undefined ? "no node has it" : reasonOf(answer);
    warnings.push(`image ${image} could not be accessed on a registry to record its digest: ${reason}`);
  }
  return { answers, warnings };
};

const namesOf = (nodes: readonly Node[]): string => someOf(nodes.map(nodeName).sort());

const warningsOf = (tx: ReadTx, { image, imageDigest, pullPolicy }: UsedImage, answers: RegistryAnswers): string[] => {
  const warnings: string[] = [];
  const answer = answers.get(image) ?? answers.get(withoutDigest(image));
  if (imageDigest === answer || answers.unbuilt?.has(familiarName(image))) return warnings;
  const hasPinned = (node: Node): boolean => hasCopy(tx, node, imageDigest);
  // A node with a join key has registered but not opened a session yet, so its images are unknown.
  const nodes = [...tx.all("node")].filter(({ joinKey }) => joinKey === "");
  const used = (): string => {
    const holders = namesOf(nodes.filter(hasPinned));
    return `the service uses ${imageDigest.slice(0, 19) || "the version of each node"}${holders && ` of ${holders}`}`;
  };
  if (answers.loaded?.has(image) && !isLocalImage(image) && pullPolicy !== PullPolicy.PULL_NEVER)
    warnings.push(`${withoutDigest(image)} was loaded or built on a manager, so no registry was asked: ${used()}`);
  if (answers.loaded?.has(image) && answers.silentManagers?.length)
    warnings.push(
      `${someOf(answers.silentManagers)} did not answer. If ${withoutDigest(image)} was built or tagged there without a leader, deploy again when it is back: ${used()}`,
    );
  const others = [...buildsOf(tx, nodes, image)]
    .filter(([digest]) => digest !== imageDigest)
    .flatMap(([, having]) => having);
  const different = [...new Set(others)].filter((node) => !hasPinned(node));
  if (different.length > 0) warnings.push(`${image} is another image on ${namesOf(different)}: ${used()}`);
  return warnings;
};

/** Warns if the service may use another build than the user expects. */
export const imageWarnings = (tx: ReadTx, container: ContainerSpec, answers: RegistryAnswers = new Map()): string[] =>
  usedImages(container).flatMap((image) => warningsOf(tx, image, answers));
