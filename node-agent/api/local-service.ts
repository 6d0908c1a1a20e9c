// The requests that the agent serves itself: cluster membership, images and information about the node.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { VERSION } from "#base/version.ts";
import { inPieces } from "#client/archives.ts";
import { namingCalls } from "#node-agent/api/naming-calls.ts";
import { restoreCalls } from "#node-agent/api/restore-calls.ts";
import type { Builder } from "#node-agent/build/build-image.ts";
import type { BuildNetworks } from "#node-agent/build/build-network.ts";
import type { ClusterNode } from "#node-agent/cluster/membership/cluster-node.ts";
import { detectCgroups } from "#node-agent/containers/runtime/cgroup.ts";
import type { VolumeReports } from "#node-agent/reports/description/volume-reports.ts";
import { type DiskOptions, imageUse, manageDisk } from "#node-agent/reports/usage/disk.ts";
import { writtenBytes } from "#node-agent/reports/usage/written-bytes.ts";
import { checkPlatform } from "#node-agent/storage/images/platform.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { TagReports } from "#node-agent/storage/images/reports/tag-reports.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import type { ContainerFeed } from "#node-agent/tasks/reconcile/container-feed.ts";
import type { TaskRunner } from "#node-agent/tasks/reconcile/task-runner.ts";
import { type NodeLocalDefinition, type PullImageRequest, PullImageResponse } from "#proto/gen/node.ts";
import type { NodeDescription } from "#proto/gen/types.ts";
import { TaskState } from "#proto/gen/types.ts";
import { refuseLosingContainers } from "#proto/model/container.ts";
import type { RpcClient } from "#proto/rpc/client.ts";
import type { Handlers } from "#proto/rpc/server.ts";
import { checkVolume } from "#specs/container/volume-options.ts";
import { selectVolumes } from "#specs/filters.ts";

export type LocalOptions = {
  readonly node: ClusterNode;
  readonly images: ImageStore;
  readonly registry: Registry;
  readonly builder: Builder;
  readonly tags: TagReports;
  readonly volumes: Pick<Volumes, "list" | "create" | "fill" | "remove" | "watch"> &
    Pick<VolumeReports, "refuseIfNamed">;
  readonly description: () => Promise<NodeDescription>;
  readonly tasks: Pick<TaskRunner, "running">;
  readonly containers: Pick<ContainerFeed, "list" | "watch">;
  readonly disk: DiskOptions;
  readonly dataDir: string;
  /** Resolves when the managers know the present images of this node. */
  readonly imagesReported: () => Promise<void>;
};

/** The name of the distribution, see os-release(5). */
const operatingSystem = (): string => {
  const text = existsSync("/etc/os-release") ? readFileSync("/etc/os-release", "utf8") : "";
  return /^PRETTY_NAME="?(.*?)"?$/m.exec(text)?.[1] ?? "Linux";
};

/** Yields the progress, and then the image. */
async function* pullImage(
  { image, platform, auth }: PullImageRequest,
  registry: Registry,
  signal: AbortSignal,
): AsyncGenerator<PullImageResponse> {
  const progress = createQueue<PullImageResponse>();
  const onProgress = (digest: string, receivedBytes: number): void =>
    progress.push(PullImageResponse.fromPartial({ digest, receivedBytes }));
  const pulled = registry.pull(image, "", { signal, auth, platform, onProgress }).finally(progress.end);
  pulled.catch(() => {});
  yield* progress;
  yield PullImageResponse.fromPartial(await pulled);
}

/** Kernels without NUMA have no list of nodes. */
const listOnline = (kind: "cpu" | "node"): string => {
  const path = `/sys/devices/system/${kind}/online`;
  return existsSync(path) ? readFileSync(path, "latin1").trim() : "";
};

/** The calls that need nothing of gRPC, so that the Engine API can make them within the process. */
export const createLocalReads = ({
  node,
  images,
  description,
  tasks,
  containers,
  dataDir,
}: Omit<LocalOptions, "registry" | "builder" | "volumes" | "disk" | "imagesReported" | "tags">): Pick<
  RpcClient<NodeLocalDefinition>,
  "info" | "listContainers" | "inspectImage"
> => ({
  async info() {
    return {
      ...node.info(),
      description: await description(),
      version: VERSION,
      containersRunning: tasks.running(),
      agentPid: process.pid,
      operatingSystem: operatingSystem(),
      cgroupVersion: detectCgroups().version,
      dataDir,
      onlineCpus: listOnline("cpu"),
      onlineMems: listOnline("node"),
    };
  },
  listContainers: async ({ ref }) => containers.list(ref),
  async inspectImage({ ref, platform }) {
    const image = images.inspect(ref);
    return { ...image, warning: checkPlatform(ref, image.config, platform ?? "") };
  },
});

/** Implements the service NodeLocal of proto/v1/node.proto. */
export const createLocalService = (
  { node, images, registry, builder, volumes, containers, disk, dataDir, tags, ...rest }: LocalOptions,
  buildNetworks: BuildNetworks,
): Handlers<NodeLocalDefinition> => ({
  init: (request) => node.init(request),
  join: (request) => node.join(request),
  async leave({ force, removeContainers }) {
    if (!removeContainers) refuseLosingContainers(containers.list("").tasks);
    await node.leave(force);
    return {};
  },
  async unlock({ unlockKey }) {
    await node.unlock(unlockKey);
    return {};
  },
  recover: (request) => node.recover(request),
  ...restoreCalls(node, images),
  ...createLocalReads({ node, images, containers, dataDir, ...rest }),
  watchContainers: ({ id }, { signal }) => containers.watch(id, signal),
  async listVolumes({ filters, size }) {
    const found = await volumes.list({ size, filters });
    return { volumes: selectVolumes(found, filters), warnings: found.flatMap(({ error }) => error ?? []) };
  },
  async createVolume(request) {
    checkVolume(request);
    return { volume: await volumes.create(request) };
  },
  watchVolumes: (_request, { signal }) => volumes.watch(signal),
  async removeVolume({ name }) {
    await volumes.refuseIfNamed(name);
    await volumes.remove(name);
    return {};
  },
  ...namingCalls({ images, builder, tags }, buildNetworks),
  diskUsage: async () => ({
    containers: await writtenBytes(join(dataDir, "tasks")),
    buildCacheBytes: await builder.cache.bytes(),
  }),
  disk: (request) => manageDisk(disk, request),
  listImages: async () => ({ images: images.list(imageUse(containers.list(""))) }),
  async removeImage({ ref, force }) {
    const { tasks } = containers.list("");
    const running = tasks.filter(({ status }) => status?.state === TaskState.TASK_RUNNING);
    const { untagged, deleted } = await images.remove(ref, {
      force,
      inUse: imageUse({ tasks }),
      isProtected: imageUse({ tasks: running }),
    });
    return { untagged: [...untagged], deleted: [...deleted], warning: await tags.removed(untagged) };
  },
  async reportImages({ onlyTags }) {
    try {
      await (onlyTags ? tags.recorded() : rest.imagesReported());
      return {};
    } catch (error) {
      return { tagsError: TswarmError.from(error).message };
    }
  },
  async *saveImages({ images: refs }) {
    yield* inPieces(await images.save(refs));
  },
  listTags: async ({ repository, auth, onNode }) => ({
    tags: onNode ? registry.ownTags(repository) : await registry.tags(repository, auth),
  }),
  async *pullImage(request, { signal, user }) {
    yield* pullImage(request, registry, signal);
    await tags.inRegistry(request.image, user);
  },
  getManifest: ({ image, auth }) => registry.manifest(image, auth),
  async pushImage({ image, auth }, { signal, user }) {
    const before = images.resolve(image)?.digest;
    const pushed = await registry.push(image, { auth, signal });
    // A build may have taken the name meanwhile.
    if (before !== undefined && images.resolve(image)?.digest === before) await tags.inRegistry(image, user);
    return pushed;
  },
  async login({ registry: host, username, password, checkOnly }) {
    await registry.login(host, username, password, { checkOnly });
    return {};
  },
  getRegistryAuth: async ({ registries }) => ({ items: await registry.credentialsFor(registries) }),
  async logout({ registry: host }) {
    await registry.logout(host);
    return {};
  },
});
