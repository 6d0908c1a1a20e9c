// Images of this node.

import { fieldError, TswarmError } from "#base/errors.ts";
import { bytesOf, inPieces, upload } from "#client/archives.ts";
import { download } from "#engine-api/http/download.ts";
import { errorLine, jsonLines, whileWaiting } from "#engine-api/http/json-lines.ts";
import { limitFilter } from "#engine-api/http/limit-filter.ts";
import { filtersOf, flagOf } from "#engine-api/http/query.ts";
import type { Answer, Api, Call, Route } from "#engine-api/http/route.ts";
import { pullOrCopy } from "#engine-api/routes/cluster-images.ts";
import { imageEvent, pruneEvent, tagEvents } from "#engine-api/translate/events.ts";
import type { ImageConfiguration } from "#engine-api/translate/image/config.ts";
import { explainDenied, explainMissing, explainName, removalConflict } from "#engine-api/translate/image/errors.ts";
import { type ImageSummary, imageDetails, imageHistory, imageSummary } from "#engine-api/translate/image/images.ts";
import { registryAuth } from "#engine-api/translate/image/registry-auth.ts";
import type { Image, RemoveImageResponse } from "#proto/gen/node.ts";
import type { Task } from "#proto/gen/types.ts";
import { imageSharing } from "#proto/model/image.ts";
import { usedImages } from "#proto/model/used-images.ts";
import { apiFilters, isTrue } from "#specs/filters.ts";
import { checkImageFilters, filterImages, isRepository, LIST_FILTERS, splitName } from "#specs/image-filters.ts";

const findImage = async ({ local }: Api, ref: string): Promise<{ image: Image; configuration: ImageConfiguration }> => {
  const { digest, config } = await local
    .inspectImage({ ref })
    .catch((error) => Promise.reject(explainMissing(error, ref)));
  const image = (await local.listImages({})).images.find((listed) => listed.digest === digest);
  // The node keeps a removed image for its containers, without listing it.
  if (image === undefined) throw new TswarmError("not_found", `No such image: ${ref}`);
  return { image, configuration: JSON.parse(config) };
};

/** Docker's clients send the tag separately, or a digest instead. It replaces one in the name, but no tag replaces a digest. */
export const withTag = (name: string, tag: string | null): string => {
  if (!tag) return name;
  const [named, digest] = name.split("@");
  const { repository } = splitName(named!);
  const pinned = tag.includes(":") ? tag : digest;
  return pinned === undefined ? `${repository}:${tag}` : `${repository}@${pinned}`;
};

/** The instructions of `commit` and `import`. Each parameter may have several lines. */
export const changesOf = (query: URLSearchParams): string[] =>
  query
    .getAll("changes")
    .flatMap((text) => text.split("\n"))
    .filter((change) => change.trim() !== "");

/** Older clients have the parameter `filter` instead of the filter `reference`. */
const FIRST_WITHOUT_FILTER = 41;

const listImages = async ({ query, version }: Call, api: Api): Promise<ImageSummary[]> => {
  const known = filtersOf(query, LIST_FILTERS);
  const name = version < FIRST_WITHOUT_FILTER && query.get("filter");
  const filters = name ? new Map([...known, ["reference", [name]] as const]) : known;
  const { images } = await api.local.listImages({});
  const created = new Map<string, number>();
  for (const ref of [...(filters.get("before") ?? []), ...(filters.get("since") ?? [])])
    created.set(ref, (await findImage(api, ref)).image.createdAt);
  const selected = limitFilter(() => filterImages(images, apiFilters(filters), Date.now(), (ref) => created.get(ref)!));
  const sharing = flagOf(query, "shared-size") ? imageSharing(images, []) : [];
  const shared = new Map(sharing.map(({ image, sharedBytes }) => [image.digest, sharedBytes]));
  return selected.map((image) => ({ ...imageSummary(image, version), SharedSize: shared.get(image.digest) ?? -1 }));
};

/** As in Docker, a request without a tag means all tags. */
async function* pullImages(call: Call, api: Api): AsyncGenerator<object> {
  const [name, given] = [call.query.get("fromImage")!, call.query.get("tag") ?? ""];
  const auth = registryAuth(call.request.headers["x-registry-auth"], name);
  const isAll = given === "" && isRepository(name);
  try {
    const { tags } = isAll ? await api.local.listTags({ repository: name, auth, onNode: false }) : { tags: [given] };
    for (const tag of tags) {
      const wanted = { image: withTag(name, tag), platform: call.query.get("platform") ?? "", signal: call.signal };
      yield* pullOrCopy(api, wanted, pullImage(call, api, tag, auth));
    }
  } catch (error) {
    throw explainDenied(error, splitName(name.split("@", 1)[0]!).repository);
  }
}

async function* pullImage(
  { query, signal }: Call,
  { local, events }: Api,
  tag: string,
  auth: Buffer,
): AsyncGenerator<object> {
  const name = query.get("fromImage")!;
  const image = withTag(name, tag);
  const id = tag || splitName(name).tag;
  const progress = local.pullImage({ image, platform: query.get("platform") ?? "", auth }, { signal });
  let isFirst = true;
  for await (const { digest, receivedBytes, image: pulled, isNew } of progress) {
    if (isFirst) yield { status: `Pulling from ${splitName(name).repository.replace(/^[^/]*[.:][^/]*\//, "")}`, id };
    isFirst = false;
    if (pulled === undefined) {
      if (receivedBytes === 0) continue;
      yield { status: "Downloading", progressDetail: { current: receivedBytes }, id: digest.slice(7, 19) };
      continue;
    }
    events.add(imageEvent("pull", image, Date.now(), splitName(name).repository));
    if (isNew) yield { status: "Download complete", progressDetail: {}, id: pulled.digest.slice(7, 19) };
    yield { status: `Digest: ${pulled.indexDigests.at(-1) ?? pulled.digest}` };
    yield { status: `Status: ${isNew ? "Downloaded newer image" : "Image is up to date"} for ${image}` };
  }
}

/** The archive to import: the body, or what a URL leads to. */
const importSource = async ({ query, request, signal }: Call): Promise<AsyncIterable<Uint8Array>> => {
  const source = query.get("fromSrc")!;
  if (source === "-") return request;
  const url = /^https?:\/\//.test(source) ? source : `http://${source}`;
  return download("fromSrc", url, signal, (status) => (status === 404 ? "not_found" : "internal"));
};

async function* importImage(call: Call, { local, events }: Api): AsyncGenerator<object> {
  const { query } = call;
  const repository = query.get("repo") ?? "";
  const start = {
    image: repository === "" ? "" : withTag(repository, query.get("tag")),
    comment: query.get("message") || "Imported from -",
    changes: changesOf(query),
    platform: query.get("platform") ?? "",
  };
  const source = await importSource(call);
  const { digest } = await local.importImage(upload(start, source), { signal: call.signal });
  if (start.image !== "") for (const event of tagEvents(digest, [start.image], Date.now())) events.add(event);
  events.add(imageEvent("import", digest, Date.now(), start.image));
  yield { status: digest };
}

async function* loadImages({ request, signal }: Call, { local, events }: Api): AsyncGenerator<object> {
  const { loaded, warning } = await local.loadImage(inPieces(request), { signal });
  if (warning) yield { stream: `warning: ${warning}\n` };
  for (const { names, digest } of loaded) {
    events.add(imageEvent("load", digest, Date.now()));
    for (const name of names) yield { stream: `Loaded image: ${name}\n` };
    if (names.length === 0) yield { stream: `Loaded image ID: ${digest}\n` };
  }
}

const notOnNode =
  (repository: string) =>
  (error: unknown): never => {
    if (TswarmError.from(error).code !== "not_found") throw error;
    throw new TswarmError("not_found", `An image does not exist locally with the tag: ${repository}`, { cause: error });
  };

/** As in Docker, a request without a tag means all tags. */
async function* pushImages(call: Call, api: Api): AsyncGenerator<object> {
  const { repository, tag: ofName } = splitName(call.params.name!);
  const given = call.query.get("tag") || ofName;
  const request = { repository, auth: Buffer.alloc(0), onNode: true };
  // Docker reports a missing image in the answer, and libraries don't throw for that.
  yield { status: `The push refers to repository [${repository}]` };
  const { tags } = given === "" ? await api.local.listTags(request).catch(notOnNode(repository)) : { tags: [given] };
  for (const tag of tags) yield* pushImage(call, api, repository, tag);
}

async function* pushImage(
  { request, signal }: Call,
  api: Api,
  repository: string,
  tag: string,
): AsyncGenerator<object> {
  const image = `${repository}:${tag}`;
  const auth = registryAuth(request.headers["x-registry-auth"], repository);
  const { image: found } = await findImage(api, image).catch(notOnNode(repository));
  const pushed = api.local.pushImage({ image, auth }, { signal });
  const id = found.digest.slice(7, 19);
  yield { status: "Preparing", progressDetail: {}, id };
  yield* whileWaiting(pushed, { status: "Pushing", progressDetail: {}, id });
  const { digest, manifestBytes } = await pushed;
  api.events.add(imageEvent("push", image, Date.now(), repository));
  yield { status: "Pushed", progressDetail: {}, id };
  yield { status: `${tag}: digest: ${digest} size: ${manifestBytes}` };
  yield { progressDetail: {}, aux: { Tag: tag, Digest: digest, Size: manifestBytes } };
}

/** Answers with an archive, and publishes the events of its images. A repository stands for all its names. */
const saveImages = async (api: Api, refs: readonly string[]): Promise<Answer> => {
  const { images } = await api.local.listImages({});
  const names = images.flatMap((image) => image.names);
  const expanded = refs.flatMap((ref) => {
    const repository = ref.replace(/^(?:index\.)?docker\.io\/(?:library\/)?/, "");
    const ofRepository = names.filter((name) => splitName(name).repository === repository);
    return ofRepository.length > 0 ? ofRepository : [ref];
  });
  // Errors can only be reported before the archive begins.
  const digests = new Set<string>();
  for (const ref of expanded) digests.add((await findImage(api, ref)).image.digest);
  for (const digest of digests) api.events.add(imageEvent("save", digest, Date.now()));
  // The call begins only when the answer is read, so that it is always ended.
  const stream = async function* () {
    yield* bytesOf(api.local.saveImages({ images: expanded }));
  };
  return { headers: { "Content-Type": "application/x-tar" }, stream: stream() };
};

const tagImage = async ({ params, query }: Call, api: Api): Promise<void> => {
  const [name, repository] = [params.name!, query.get("repo") ?? ""];
  if (repository.includes("@")) throw new TswarmError("invalid", "refusing to create a tag with a digest reference");
  if (repository === "sha256")
    throw new TswarmError("invalid", "refusing to create an ambiguous tag using digest algorithm as name");
  const target = withTag(repository, query.get("tag"));
  await api.local.tagImage({ source: name, target }).catch((error) => Promise.reject(explainMissing(error, name)));
  const { digest } = await api.local.inspectImage({ ref: target });
  api.events.add(imageEvent("tag", digest, Date.now(), target));
};

type Removed = { readonly Untagged?: string; readonly Deleted?: string };

/** Publishes the events of a removal, and returns the entries of the answer. */
const reportRemoval = ({ events }: Api, digest: string, { untagged, deleted }: RemoveImageResponse): Removed[] => {
  for (const name of untagged) events.add(imageEvent("untag", digest, Date.now(), name));
  for (const id of deleted) events.add(imageEvent("delete", id, Date.now()));
  return [...untagged.map((name) => ({ Untagged: name })), ...deleted.map((id) => ({ Deleted: id }))];
};

const removeImage = async (api: Api, ref: string, force: boolean): Promise<Removed[]> => {
  const { digest, indexDigests } = (await findImage(api, ref)).image;
  try {
    return reportRemoval(api, digest, await api.local.removeImage({ ref, force }));
  } catch (error) {
    if (TswarmError.from(error).code !== "conflict") throw explainMissing(error, ref);
    const { tasks } = await api.local.listContainers({ ref: "" });
    const isUser = ({ spec }: Task): boolean =>
      usedImages(spec!.container!).some(({ imageDigest }) => [digest, ...indexDigests].includes(imageDigest));
    throw removalConflict(ref, digest, tasks.filter(isUser));
  }
};

const pruneImages = async ({ query }: Call, api: Api) => {
  const given = filtersOf(query, ["dangling", "label", "label!", "until"]);
  checkImageFilters(apiFilters(given));
  const [dangling = "true"] = given.get("dangling") ?? [];
  const filters = apiFilters(given).filter(({ key }) => key !== "dangling");
  const { images } = await api.local.listImages({});
  const namesOf = new Map(images.map(({ digest, names }) => [digest, names]));
  const prune = { images: true, named: !isTrue(dangling), filters, buildCache: false };
  const { deletedImages, reclaimedBytes } = await api.local.disk({ nodes: [], prune });
  const removed = deletedImages.flatMap((digest) =>
    reportRemoval(api, digest, { untagged: namesOf.get(digest) ?? [], deleted: [digest] }),
  );
  api.events.add(pruneEvent("image", reclaimedBytes, Date.now()));
  return { ImagesDeleted: removed.length > 0 ? removed : null, SpaceReclaimed: reclaimedBytes };
};

/** Docker reports a wrong archive in the answer, and libraries have another kind of error for that. */
async function* withErrorLine(lines: AsyncIterable<object>): AsyncGenerator<object> {
  try {
    yield* lines;
  } catch (error) {
    if (!(error instanceof TswarmError && error.code === "invalid")) throw error;
    yield errorLine(error.message);
  }
}

const routes: readonly Route[] = [
  {
    method: "GET",
    path: "/images/json",
    handle: async (call, api) => ({
      body: await listImages(call, api),
    }),
  },
  {
    method: "POST",
    path: "/images/create",
    async handle(call, api) {
      const { query } = call;
      if (!query.get("fromImage") && !query.get("fromSrc"))
        throw fieldError("invalid", "fromImage", "it is missing", "Name an image to pull");
      const lines = query.get("fromImage") ? pullImages(call, api) : importImage(call, api);
      return jsonLines(lines);
    },
  },
  {
    method: "POST",
    path: "/images/load",
    handle: (call, api) => jsonLines(withErrorLine(loadImages(call, api))),
  },
  {
    method: "GET",
    path: "/images/get",
    isPrivileged: true,
    async handle({ query }, api) {
      const names = query.getAll("names").flatMap((text) => text.split(","));
      return saveImages(api, names);
    },
  },
  {
    method: "GET",
    path: "/images/{name}/get",
    isPrivileged: true,
    handle: ({ params }, api) => saveImages(api, [params.name!]),
  },
  {
    method: "POST",
    path: "/images/prune",
    handle: async (call, api) => ({ body: await pruneImages(call, api) }),
  },
  {
    method: "GET",
    path: "/images/{name}/json",
    async handle({ params }, api) {
      const { image, configuration } = await findImage(api, params.name!);
      return { body: imageDetails(image, configuration) };
    },
  },
  {
    method: "GET",
    path: "/images/{name}/history",
    async handle({ params }, api) {
      const { image, configuration } = await findImage(api, params.name!);
      return { body: imageHistory(image, configuration) };
    },
  },
  {
    method: "POST",
    path: "/images/{name}/push",
    handle: (call, api) => jsonLines(pushImages(call, api)),
  },
  {
    method: "POST",
    path: "/images/{name}/tag",
    async handle(call, api) {
      await tagImage(call, api);
      return { status: 201 };
    },
  },
  {
    method: "DELETE",
    path: "/images/{name}",
    handle: async ({ params, query }, api) => ({ body: await removeImage(api, params.name!, flagOf(query, "force")) }),
  },
];

export const imageRoutes: readonly Route[] = routes.map((route) => ({
  ...route,
  handle: async (call, api) => {
    try {
      return await route.handle(call, api);
    } catch (error) {
      throw explainName(error);
    }
  },
}));
