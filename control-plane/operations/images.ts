import { fieldError, type Problem, type TswarmError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import {
  type ContainerSpec,
  type Node,
  type NodeDescription,
  type NodeImage,
  type Platform,
  PullPolicy,
  type SharedFile,
} from "#proto/gen/types.ts";
import { isLocalImage } from "#proto/model/image.ts";
import { isManager } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { type UsedImage, usedImages, withoutDigest } from "#proto/model/used-images.ts";
import { listSome } from "./list-some.ts";

/**
 * What registries know of images, by the names that the user wrote: a digest, an error, or "" if they should not be
 * asked. A registry is not asked for every image, see api/control/resolve-images.ts.
 */
export type RegistryAnswers = ReadonlyMap<string, string | TswarmError> & {
  /** Only of images whose registry has told them. */
  readonly platforms?: ReadonlyMap<string, readonly Platform[]>;
  /** The images that were loaded on a manager, each with the build on the user's node if it has one. */
  readonly loaded?: ReadonlyMap<string, string | undefined>;
  readonly limits?: ImageLimits | undefined;
};

/** A deployer has other images only if a registry gives them to it, without the credentials of others. */
export type ImageLimits = {
  mayUse(image: string): boolean;
  /** Whether registries may be asked with the credentials in this secret. */
  ownsLogin(secret: SharedFile): boolean;
  refusal(image: string): Problem;
};

export const isOffLimits = (image: string, limits: ImageLimits | undefined): boolean => limits?.mayUse(image) === false;

/**
 * A common form for the names of one image: "web", "web:latest", "localhost/web:latest" and "docker.io/library/web" are
 * equal. A reference with a digest is reduced to the digest.
 */
export const canonicalName = (image: string): string => {
  const [name = "", digest] = image.split("@");
  if (digest !== undefined) return digest;
  const tagged = /:[^/]+$/.test(name) ? name : `${name}:latest`;
  return tagged.replace(/^localhost\//, "").replace(/^((index\.)?docker\.io\/)?(library\/)?/, "");
};

/** Whether the container uses this image: a name, or an image ID as `tsctl image ls` prints it. */
export const usesImage = ({ image, imageDigest }: ContainerSpec, wanted: string): boolean =>
  canonicalName(image) === canonicalName(wanted) ||
  (/^[0-9a-f]{12,}$/.test(wanted) && imageDigest.startsWith(`sha256:${wanted}`));

/** Canonical name or digest → the digests that it refers to on a node. Descriptions are immutable. */
const digestsByName = new WeakMap<NodeDescription, Map<string, Set<string>>>();

/**
 * The digest that a service is pinned to. Of an image for several platforms, nodes have different parts, but the same
 * index.
 */
const pinOf = ({ digest, indexDigests }: NodeImage): string => indexDigests.at(-1) ?? digest;

const digestsOn = ({ description }: Node): Map<string, Set<string>> => {
  const known = description === undefined ? new Map<string, Set<string>>() : digestsByName.get(description);
  if (known !== undefined) return known;
  const digests = new Map<string, Set<string>>();
  for (const image of description!.images) {
    // A given digest is kept.
    for (const own of [image.digest, ...image.indexDigests]) digests.set(own, new Set([own]));
    for (const name of image.names.map(canonicalName))
      digests.set(name, (digests.get(name) ?? new Set()).add(pinOf(image)));
  }
  digestsByName.set(description!, digests);
  return digests;
};

/** The digests that `image` refers to on the nodes, each with the nodes that have it. */
const buildsOf = (nodes: Iterable<Node>, image: string): Map<string, Node[]> => {
  const wanted = canonicalName(image);
  const builds = new Map<string, Node[]>();
  for (const node of nodes)
    for (const digest of digestsOn(node).get(wanted) ?? []) {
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
const digestsWithId = (nodes: Iterable<Node>, id: string): string[] => {
  if (!/^(sha256:)?[0-9a-f]+$/.test(id)) return [];
  const start = `sha256:${id.replace("sha256:", "")}`;
  const digests = [...nodes].flatMap(({ description }) => description?.images.map(({ digest }) => digest) ?? []);
  return [...new Set(digests)].filter((digest) => digest.startsWith(start));
};

/** The nodes that have the image. With `digest`, those on which it is this build. */
export const having = (tx: ReadTx, image: string, digest?: string): Node[] => {
  const builds = buildsOf(tx.all("node"), image);
  return digest === undefined ? [...builds.values()].flat() : (builds.get(digest) ?? []);
};

const hasName = ({ description }: Node, kind: "pulledNames" | "pushedNames", image: string): boolean => {
  const name = canonicalName(image);
  return description!.images.some((own) => own[kind].some((other) => canonicalName(other) === name));
};

/** Whether the node has pulled or pushed the name, so that a registry may have a newer version. */
const isCopyOn = (node: Node, image: string): boolean =>
  hasName(node, "pulledNames", image) || hasName(node, "pushedNames", image);

/** The image that was built or loaded under this name on a manager. Other managers may still have an earlier build. */
export const buildOn = (tx: ReadTx, image: string, nodeId: string): string | undefined => {
  const node = tx.get("node", nodeId);
  if (node?.description === undefined || !isManager(node) || hasName(node, "pulledNames", image)) return undefined;
  return majorityOf(buildsOf([node], image), isManager);
};

/**
 * The digest that a container keeps when the registry of `image` fails. What nodes have once pulled under the name may be older.
 * Undefined if it does not use the image, or if the user may have built another one on a node.
 */
export const presentDigest = (
  tx: ReadTx,
  image: string,
  container: ContainerSpec | undefined,
  { code }: TswarmError,
): string | undefined => {
  const name = canonicalName(image);
  const used = (container === undefined ? [] : usedImages(container)).find(
    (known) => known.image === image || canonicalName(withoutDigest(known.image)) === name,
  );
  if (used === undefined || used.image.includes("@")) return used?.imageDigest;
  const isAway = code === "unavailable";
  const isCopy = (node: Node): boolean => (isAway ? isCopyOn(node, image) : hasName(node, "pulledNames", image));
  const isKept = having(tx, image).every(isCopy) || (isAway && having(tx, image, used.imageDigest).some(isCopy));
  return isKept ? used.imageDigest : undefined;
};

/** Images that nodes have pulled by their digest have no name there. The services that use them still know it. */
const digestOfServices = (tx: ReadTx, image: string, failure: TswarmError): string | undefined =>
  Iterator.from(tx.all("service"))
    .map(({ spec }) => presentDigest(tx, image, spec?.task?.container, failure))
    .find((digest) => digest && having(tx, `@${digest}`).length > 0);

/**
 * Whether an image was loaded or built, and not pushed, so that no registry should be asked. One manager is enough, so that no
 * worker can replace its image by one from a registry. A worker is not enough, because a compromised one could claim to
 * have any image, and all nodes would get it from there.
 */
export const isLoaded = (tx: ReadTx, image: string): boolean =>
  having(tx, image).some((node) => isManager(node) && !isCopyOn(node, image)) || isId(tx, image);

/** Whether a name, with or without a digest, is that of an image that was loaded on a manager. */
export const isLoadedName = (tx: ReadTx, image: string): boolean => {
  const [name = "", digest] = image.split("@");
  const builds = [...buildsOf(tx.managers(), name)].filter(([own]) => own !== name && own === (digest ?? own));
  return builds.some(([, nodes]) => nodes.some((node) => !isCopyOn(node, name)));
};

/** Whether a manager has the image, or the node that should run it. */
export const isPresent = (tx: ReadTx, image: string, nodeId: string): boolean =>
  having(tx, image).some((node) => isManager(node) || node.id === nodeId) || isId(tx, image);

/** Whether the text is the ID of an image on a node. */
const isId = (tx: ReadTx, image: string): boolean => digestsWithId(tx.all("node"), image).length > 0;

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

const missing = (image: string, field: string, answer: string | TswarmError | undefined): TswarmError => {
  const reason = `no node has the image ${image}`;
  if (answer === undefined || typeof answer === "string")
    return fieldError("not_found", field, reason, "Load it on a node: tsctl image load -i ARCHIVE");
  const [issue] = answer.issues;
  const remedy = issue?.remedy ?? "Load it on a node (tsctl image load), or use --no-resolve-image";
  // Clients would repeat the request after `unavailable`.
  const code = answer.code === "unavailable" ? "not_found" : answer.code;
  return fieldError(
    code,
    field,
    `${reason}, and its registry can't be used: ${issue?.reason ?? answer.message}`,
    remedy,
  );
};

/** The build that the managers have. Usually they have one, so that the other nodes need not be searched. */
const buildOfManagers = (tx: ReadTx, image: string): string | undefined =>
  canonicalName(image).startsWith("sha256:") ? undefined : majorityOf(buildsOf(tx.managers(), image), () => true);

/** Finds an image on the nodes, see `pinImage`. */
const findImage = (nodes: readonly Node[], image: string, field: string): string | undefined => {
  const given = canonicalName(image);
  const builds = buildsOf(nodes, image);
  // Check digests first, because another image may have this digest in its name.
  if (builds.has(given)) return given;
  const pinned = majorityOf(builds, isManager) ?? majorityOf(builds, () => true);
  if (pinned !== undefined) return pinned;
  if (builds.size > 0) throw ambiguous(image, field, builds);
  const [found, ...others] = digestsWithId(nodes, image);
  if (others.length === 0) return found;
  const reason = `${others.length + 1} images have an ID that begins with ${image}`;
  throw fieldError("conflict", field, reason, "Give more digits: tsctl image ls --no-trunc");
};

/**
 * Resolves an image name, digest or ID to a digest. A name takes precedence over an ID. If the registry was asked, its
 * answer counts. Otherwise the image is looked up on the nodes, first on the node `on`. If the nodes have several
 * builds under one name, the majority of the managers decides, then the majority of all nodes. Without a majority the
 * user has to choose; otherwise a single worker could replace an image by its own build. Returns "" if no node has the
 * image and its registry should not be asked. Throws TswarmError: not_found, conflict, or the error of the registry.
 * @param field the place of the image in the spec, for errors
 */
export const pinImage = (
  tx: ReadTx,
  image: string,
  field: string,
  answers: RegistryAnswers = new Map(),
  on?: Node,
): string => {
  const answer = answers.get(image);
  if (typeof answer === "string" && answer !== "") return answer;
  if (isOffLimits(image, answers.limits)) {
    const { reason, remedy } = answers.limits!.refusal(image);
    const cause = answer instanceof Error ? `: ${answer.issues[0]?.reason ?? answer.message}` : "";
    throw fieldError("forbidden", field, `${reason}, and no registry has given it to this user${cause}`, remedy);
  }
  const found =
    (on && findImage([on], image, field)) ??
    answers.loaded?.get(image) ??
    buildOfManagers(tx, image) ??
    findImage([...tx.all("node")], image, field) ??
    (answer instanceof Error ? digestOfServices(tx, image, answer) : answer);
  if (typeof found === "string") return found;
  throw missing(image, field, answer);
};

/**
 * Changes the answers so that `pinImage` leaves images unpinned that neither a node nor a registry has, as Docker does. Returns a
 * warning for each of them, which begins with Docker's words.
 */
export const allowMissingImages = (
  tx: ReadTx,
  container: ContainerSpec | undefined,
  given: RegistryAnswers,
  before?: ContainerSpec,
): { readonly answers: RegistryAnswers; readonly warnings: string[] } => {
  const answers = Object.assign(new Map(given), {
    platforms: given.platforms,
    loaded: given.loaded,
    limits: given.limits,
  });
  const warnings: string[] = [];
  for (const { image, imageDigest } of container === undefined ? [] : usedImages(container)) {
    const answer = answers.get(image);
    if (typeof answer === "string" || isId(tx, image) || having(tx, image).length > 0) continue;
    if (before !== undefined && imageDigest !== "") continue;
    if (answer && (presentDigest(tx, image, before, answer) || digestOfServices(tx, image, answer))) continue;
    answers.set(image, "");
    const { reason, remedy } = missing(image, "image", answer).issues[0]!;
    warnings.push(`image ${image} could not be accessed on a registry to record its digest: ${reason}. ${remedy}.`);
  }
  return { answers, warnings };
};

const namesOf = (nodes: readonly Node[]): string => listSome(nodes.map(nodeName).sort());

const warningsOf = (tx: ReadTx, { image, imageDigest, pullPolicy }: UsedImage, answers: RegistryAnswers): string[] => {
  const warnings: string[] = [];
  const answer = answers.get(image) ?? answers.get(withoutDigest(image));
  if (imageDigest === answer) return warnings;
  const hasPinned = (node: Node): boolean => digestsOn(node).has(imageDigest);
  // A node with a join key has registered but not opened a session yet, so its images are unknown.
  const nodes = [...tx.all("node")].filter(({ joinKey }) => joinKey === "");
  const holders = namesOf(nodes.filter(hasPinned));
  const used = `the service uses ${imageDigest.slice(0, 19) || "the version of each node"}${holders && ` of ${holders}`}`;
  if (answers.loaded?.has(image) && !isLocalImage(image) && pullPolicy !== PullPolicy.PULL_NEVER)
    warnings.push(`${withoutDigest(image)} was loaded or built on a manager, so no registry was asked: ${used}`);
  if (answer !== undefined && typeof answer !== "string")
    warnings.push(`failed to look for a newer version of ${image}, so ${used}: ${answer.message}`);
  const others = [...buildsOf(nodes, image)]
    .filter(([digest]) => digest !== imageDigest)
    .flatMap(([, having]) => having);
  const different = [...new Set(others)].filter((node) => !hasPinned(node));
  if (different.length > 0) warnings.push(`${image} is another image on ${namesOf(different)}: ${used}`);
  return warnings;
};

/** Warns if the service may use another build than the user expects. */
export const imageWarnings = (tx: ReadTx, container: ContainerSpec, answers: RegistryAnswers = new Map()): string[] =>
  usedImages(container).flatMap((image) => warningsOf(tx, image, answers));
