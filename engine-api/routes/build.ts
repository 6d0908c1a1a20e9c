// Builds of images, as the classic builder of Docker does them: the client sends the files with the request.

import { fieldError, TswarmError } from "#base/errors.ts";
import { errorLine, jsonLines } from "#engine-api/http/json-lines.ts";
import { flagOf } from "#engine-api/http/query.ts";
import type { Api, Call, Route } from "#engine-api/http/route.ts";
import { NO_BUILDKIT } from "#engine-api/routes/unsupported.ts";
import { buildLines, buildStart, cacheImages, exitCodeOf } from "#engine-api/translate/build.ts";
import { DiskRequest } from "#proto/gen/control.ts";
import type { BuildImageRequest, BuildStart } from "#proto/gen/node.ts";

const PIECE = 256 << 10;

/** The files of the build: the body, or what a URL leads to. */
const filesOf = async ({ query, request, signal }: Call): Promise<AsyncIterable<Uint8Array>> => {
  const remote = query.get("remote") ?? "";
  if (remote === "") return request;
  if (!/^https?:\/\//.test(remote) || /\.git(?:#|$)/.test(remote))
    throw fieldError(
      "unsupported",
      "remote",
      `${remote} is not the URL of an archive`,
      "Clone it, and build the folder",
    );
  const response = await fetch(remote, { signal });
  if (response.ok && response.body) return response.body;
  throw fieldError("invalid", "remote", `${remote} answered ${response.status}`, "Check the URL");
};

async function* requests(start: BuildStart, files: AsyncIterable<Uint8Array>): AsyncGenerator<BuildImageRequest> {
  yield { input: { $case: "start", value: start } };
  for await (const chunk of files)
    for (let at = 0; at < chunk.length; at += PIECE)
      yield { input: { $case: "data", value: Buffer.from(chunk.subarray(at, at + PIECE)) } };
}

/** Whether none of the images that the build may use as a cache is there. */
const lacksCache = async ({ query }: Call, { local }: Api): Promise<boolean> => {
  const images = cacheImages(query);
  if (images === undefined) return false;
  const found = await Promise.allSettled(images.map((ref) => local.inspectImage({ ref })));
  return found.every(({ status }) => status === "rejected");
};

async function* build(call: Call, api: Api): AsyncGenerator<object> {
  const { query, request, signal } = call;
  const header = request.headers["x-registry-config"];
  const noCache = flagOf(query, "nocache") || (await lacksCache(call, api));
  const start: BuildStart = { ...buildStart(query, header === undefined ? undefined : String(header)), noCache };
  const isQuiet = flagOf(query, "q");
  let hasBegun = false;
  try {
    for await (const { output } of api.local.buildImage(requests(start, await filesOf(call)), { signal }))
      for (const line of output === undefined ? [] : buildLines(output, start.names, isQuiet)) {
        hasBegun = true;
        yield line;
      }
  } catch (error) {
    const { message } = TswarmError.from(error);
    const code = exitCodeOf(message);
    if (!hasBegun && code === undefined) throw error;
    yield errorLine(message, code);
  }
}

export const buildRoutes: readonly Route[] = [
  {
    method: "POST",
    path: "/build/prune",
    async handle(_call, { local }) {
      const { reclaimedBytes } = await local.disk(DiskRequest.fromPartial({ prune: { buildCache: true } }));
      return { body: { CachesDeleted: null, SpaceReclaimed: reclaimedBytes } };
    },
  },
  {
    method: "POST",
    path: "/build",
    async handle(call, api) {
      if (call.query.get("version") === "2") throw new TswarmError("unsupported", NO_BUILDKIT);
      return { headers: { "Content-Type": "application/json" }, stream: await jsonLines(build(call, api)) };
    },
  },
];
