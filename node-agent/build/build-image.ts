// Builds images from Dockerfiles. docs/design/builds.md describes the parts.
import { addAbortListener, setMaxListeners } from "node:events";
import { join } from "node:path";
import { setFlagsFromString } from "node:v8";
import { fieldError, TswarmError } from "#base/errors.ts";
import { removeFolders } from "#base/linux/remove-folders.ts";
import { messageBytes } from "#base/message-bytes.ts";
import { listFolder } from "#base/node/files.ts";
import { limitTime } from "#base/node/limit-time.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { requireName } from "#node-agent/storage/images/reference.ts";
import type { BuildImageRequest, BuildImageResponse, BuildStart } from "#proto/gen/node.ts";
import { firstInput, inputData } from "#proto/rpc/inputs.ts";
import { findBase, type ImageSources } from "./base-images.ts";
import { type BuildClient, followClient } from "./build-client.ts";
import { type BuildNetworks, checkHosts, type StepNetwork } from "./build-network.ts";
import { type BuildCache, type Cache, openCache } from "./cache.ts";
import { createLocks } from "./locks.ts";
import { type FindBase, type Plan, planBuild } from "./plan/plan-build.ts";
import { type BaseImage, blame } from "./plan/steps.ts";
import { runStages, type StageOptions } from "./run-stages.ts";
import { readSentArchive } from "./sent-archive.ts";
import { openStepRuntime, type StepRuntimeOptions } from "./steps/step-runtime.ts";
import { squashed, storeImage } from "./store-image.ts";

export type Builder = {
  /** Builds an image, and yields the output of the build. */
  build(
    requests: AsyncIterable<BuildImageRequest>,
    networks: BuildNetworks,
    signal: AbortSignal,
  ): AsyncIterable<BuildImageResponse>;
  readonly cache: Omit<Cache, "use">;
};

export type BuilderOptions = StepRuntimeOptions & ImageSources;

/** Output that the client has not received. Above it, the build waits. */
const MAX_WAITING_BYTES = 1 << 20;

/** Ordinary Dockerfiles take some milliseconds. One that replaces patterns in huge variables can take hours. */
const PLAN_LIMIT_MS = 2_000;

const tooSlow = (cause: unknown): Error =>
  fieldError("invalid", "dockerfile", "reading it takes too long", "Write fewer and shorter instructions", cause);

const explainFullDisk = (error: unknown): never => {
  if ((error as NodeJS.ErrnoException).code !== "ENOSPC") throw error;
  throw fieldError(
    "exhausted",
    "build",
    "the disk is full",
    "Free some space, for example with `tsctl builder prune`",
    error,
  );
};

/** The plan says which bases it needs, and their settings can make it need others. So it is repeated until it has all. */
const planWithBases = async (
  text: string,
  start: BuildStart,
  sources: ImageSources,
  client: BuildClient,
  signal: AbortSignal,
): Promise<Plan> => {
  const bases = new Map<string, BaseImage>();
  for (;;) {
    let missing: Parameters<FindBase> | undefined;
    const known: FindBase = (image, platform, user) => {
      const base = bases.get(`${platform} ${image}`);
      if (base !== undefined) return base;
      missing = [image, platform, user];
      throw new TswarmError("not_found", image);
    };
    try {
      return limitTime(() => planBuild(text, start, known), PLAN_LIMIT_MS, tooSlow);
    } catch (error) {
      if (missing === undefined) throw error;
    }
    const [image, platform, user] = missing;
    const digest = await findBase(sources, image, { ...start, platform }, client, signal).catch((error) =>
      Promise.reject(start.isClassic ? error : blame(error, user)),
    );
    bases.set(`${platform} ${image}`, { digest, configuration: JSON.parse(sources.images.inspect(digest).config) });
  }
};

export const createBuilder = (
  options: BuilderOptions,
  caches = openCache(join(options.dir, "cache"), options.images, options.logger),
): Builder => {
  const { dir, images, logger } = options;
  const runtime = openStepRuntime({ ...options, dir: join(dir, "steps") });
  const locks = createLocks();
  const unknown = listFolder(dir).filter((name) => name !== "cache" && name !== "steps");
  removeFolders(...unknown.map((name) => join(dir, name))).catch((error) =>
    logger.warn("failed to remove a former build cache", { error }),
  );

  const build = async (
    start: BuildStart,
    requests: AsyncIterator<BuildImageRequest>,
    networks: BuildNetworks,
    cache: BuildCache,
    responses: Queue<BuildImageResponse>,
    ending: AbortController,
  ): Promise<string> => {
    const { signal } = ending;
    const names = start.names.map((name) => requireName("names", name));
    checkHosts(start.hosts);
    const sent =
      start.contextKey === undefined ? await readSentArchive(start, inputData(requests), cache, signal) : undefined;
    const client = followClient(start, requests, (output) => responses.push({ output }), signal);
    const plan = await planWithBases(sent?.dockerfile ?? start.dockerfileText, start, options, client, signal);
    await using undo = new AsyncDisposableStack();
    const connected = new Map<string, Promise<StepNetwork>>();
    const context: StageOptions = {
      ...{ start, cache, client, locks, signal, runtime, sent: sent?.context, cacheFolders: new Map() },
      network: (name = start.network) =>
        connected.getOrInsertComputed(name, () =>
          networks.connect({ ...start, network: name }, () => undo.use(runtime.createFolders()), undo, signal),
        ),
      isUsable: (record) => !(start.noCache || start.squash) || cache.isOwn(record),
      report(output, stepId) {
        responses.push({ output, stepId });
        return responses.waitForRoom(MAX_WAITING_BYTES);
      },
      fail: (error) => ending.abort(error),
    };
    const stages = await runStages(plan, context);
    const last = stages.pop()!;
    if (start.isClassic && last.base === undefined && last.history.length === 0)
      throw new TswarmError("invalid", "No image was generated. Is your Dockerfile empty?");
    // Docker's classic builder also keeps the earlier stages, as images without names.
    for (const built of start.isClassic ? stages : [])
      responses.push({ output: { $case: "stage", value: await storeImage(images, built, [], signal) } });
    return await storeImage(images, start.squash ? await squashed(last, context) : last, names, signal);
  };

  return {
    cache: caches,
    async *build(requests, networks, signal) {
      // Patterns of users become regular expressions. With this, they take linear time.
      setFlagsFromString("--enable-experimental-regexp-engine-on-excessive-backtracks");
      const [start, rest] = await firstInput(requests, "start", "a build");
      const [responses, ending] = [createQueue<BuildImageResponse>(messageBytes), new AbortController()];
      setMaxListeners(0, ending.signal);
      const cancel = (): void => {
        ending.abort(new TswarmError("cancelled", "the build was cancelled"));
        responses.end();
      };
      using _ = addAbortListener(signal, cancel);
      const built = caches.use(start.limits?.userId ?? "", (cache) =>
        build(start, rest, networks, cache, responses, ending),
      );
      const ended = built.then(responses.end, responses.end);
      try {
        yield* responses;
        yield { output: { $case: "image", value: await built.catch(explainFullDisk) } };
      } finally {
        cancel();
        await ended;
      }
    },
  };
};
