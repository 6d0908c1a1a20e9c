// Prepares what a task's container needs on this node: image, root filesystem, networking and files in /etc. Releases
// it afterwards.

import { mkdirSync } from "node:fs";
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createRarerReports } from "#base/flow-control/rarer-reports.ts";
import { sameData } from "#base/same-data.ts";
import { userIn } from "#node-agent/containers/runtime/rootfs-file.ts";
import type { ContainerSpec, Created, Runtime } from "#node-agent/containers/runtime/runtime.ts";
import { readCounters } from "#node-agent/containers/usage/container.ts";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { mergedPath } from "#node-agent/storage/images/rootfs.ts";
import type { ResolvedImage } from "#node-agent/storage/images/store.ts";
import type { SupplyProgress } from "#node-agent/storage/images/supply.ts";
import { connectContainer } from "#node-agent/tasks/reconcile/container-network.ts";
import { containerSpec, imageCommand } from "#node-agent/tasks/reconcile/container-spec.ts";
import { type Entry, isWanted, pidOf } from "#node-agent/tasks/reconcile/entry.ts";
import { writtenFiles } from "#node-agent/tasks/reconcile/file-updates.ts";
import { createImageMounts, type MountImages } from "#node-agent/tasks/reconcile/image-mounts.ts";
import { createLinks } from "#node-agent/tasks/reconcile/links.ts";
import type { NamespaceOwners } from "#node-agent/tasks/reconcile/namespace-owners.ts";
import { awaitImageVolumes, keepData, withOwnPaths } from "#node-agent/tasks/reconcile/replica-data.ts";
import { replacedFiles } from "#node-agent/tasks/reconcile/shared-files.ts";
import {
  ownShippedVolumes,
  removeShippedFiles,
  unpackShippedFiles,
} from "#node-agent/tasks/reconcile/shipped-files.ts";
import type { StatusContext } from "#node-agent/tasks/reconcile/statuses.ts";
import type { TaskContext } from "#node-agent/tasks/reconcile/task-context.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { userNamespaceFor, waitForCopies } from "#node-agent/tasks/reconcile/task-namespace.ts";
import type { Task } from "#proto/gen/types.ts";
import { isAutoRemoved, isOnlyCreated } from "#proto/model/container.ts";
import { isShipped } from "#proto/model/shipped-files.ts";
import { isStandalone } from "#proto/model/task.ts";
import { mountedImages, type UsedImage } from "#proto/model/used-images.ts";
import { hostnameProblem } from "#specs/container/hostname.ts";

/** The files of other containers are not used again after a crash of the node. */
export const isDurable = (task: Task): boolean => isStandalone(task) && !isAutoRemoved(task);

/** A task with a pinned digest only uses that image, even if the name now belongs to another one. */
export const resolveImage = (images: TaskContext["images"], { image, imageDigest }: UsedImage) =>
  images.resolve(imageDigest || image);

export type PreparationOptions = StatusContext & {
  readonly owners: NamespaceOwners;
  /**
   * Creates the container. May wait for others first, and returns undefined when the task should no longer run by then.
   */
  readonly create: (entry: Entry, spec: ContainerSpec) => Promise<Created | undefined>;
};

/** For the metrics of services. Without them, short containers would not count. */
const lastCounters = async (runtime: Runtime, clock: Clock, { task, netns }: Entry): Promise<Counters | undefined> => {
  if (isStandalone(task) || netns === undefined) return undefined;
  const path = netns === "host" ? "/proc/self/ns/net" : netns.path;
  const counters = await readCounters({ runtime, clock }, task.id, { path }).catch(() => undefined);
  return counters && { ...counters, memoryBytes: 0 };
};

const settle = (entry: Entry): void => {
  entry.settled?.resolve();
  entry.settled = undefined;
};

/** Each report is a write to the replicated log. */
const TRANSFER_PAUSES = { firstMs: 1_000, longestMs: 15_000 };

/** Reports that a task waits for an image. Its progress follows at a limited rate, so a quick transfer costs no further report. */
const reportTransfer = ({ statuses, clock }: PreparationOptions, entry: Entry, image: string) => {
  let latest: SupplyProgress | undefined;
  let at = 0;
  let isOver = false;
  const reports = createRarerReports(clock, TRANSFER_PAUSES, () => {
    if (latest === undefined) statuses.set(entry, entry.status.state, `pulling ${image}`);
    else statuses.update(entry, { transfer: { ...latest, image, at } });
  });
  reports.request();
  return {
    onProgress(progress: SupplyProgress): void {
      if (isOver || sameData(progress, latest)) return;
      latest = progress;
      at = clock.now();
      reports.request();
    },
    end(): void {
      isOver = true;
      reports.cancel();
    },
  };
};

/** @param cleanup gets what is only needed until the container exists */
const createContainer = async (
  options: PreparationOptions & { readonly links: ReturnType<typeof createLinks>; readonly mountImages: MountImages },
  entry: Entry,
  task: Task,
  image: ResolvedImage,
  cleanup: DisposableStack,
): Promise<void> => {
  const { tasksDir, networking, rootfs, volumes, sharedFiles, view, owners, create, links, mountImages } = options;
  const paths = taskPaths(tasksDir, task.id);
  const users = task.userNamespace ? await userNamespaceFor(options, task, cleanup) : undefined;
  // Somebody may be copying files of the container.
  if (!rootfs.isMounted({ dir: paths.rootfs }))
    rootfs.mount({ image, dir: paths.rootfs, isDurable: isDurable(task) && users === undefined });
  rootfs.mark({ dir: paths.rootfs });
  const merged = mergedPath(paths.rootfs);
  const { netns, hostname } = await connectContainer({ tasksDir, networking, owners }, entry);
  entry.netns = netns;
  links.writeHosts(entry.task);
  // The managers may have replaced a version meanwhile.
  const files = sharedFiles.write(entry.task, view().files, users?.firstId);
  const written = entry.task;
  const user = task.spec!.container!.user || image.config.user;
  const ownerOf = () => userIn(merged, user);
  const { mounts: shared, seeds } = await unpackShippedFiles(task, paths.dir, files, ownerOf);
  const { mounts, warning, close } = await volumes.prepare(
    withOwnPaths({ ...task, serviceTraits: entry.task.serviceTraits }, entry.status),
    paths.dir,
    merged,
    seeds,
  );
  cleanup.defer(close);
  await ownShippedVolumes(task, mounts, ownerOf);
  if (users !== undefined) {
    // Not earlier, because new volumes must get the image's files with their plain owners.
    await rootfs.unmount({ dir: paths.rootfs });
    rootfs.mount({ image, dir: paths.rootfs, isDurable: isDurable(task), users });
  }
  const input = {
    task,
    // The variables of the image and the container replace those of links.
    image: { ...image.config, env: [...links.variables(task), ...image.config.env] },
    rootfs: merged,
    netns,
    hostname,
    paths,
    mounts: mountImages(mounts, paths.rootfs, users),
    shared,
    ownerOf(ref: string) {
      const owner = owners.running(ref);
      return { id: owner.task.id, pid: pidOf(owner) };
    },
  };
  const created = await create(entry, { ...containerSpec(input), users });
  if (created === undefined) return;
  entry.container = "created";
  if (replacedFiles(written, entry.task).length > 0) sharedFiles.write(entry.task, view().files, users?.firstId);
  entry.status = {
    ...entry.status,
    pid: created.pid,
    warning: warning ?? created.warning,
    files: writtenFiles(entry.task),
  };
};

export const createPreparation = (options: PreparationOptions) => {
  const { tasksDir, runtime, clock, images, supplyImage, networking, rootfs, volumes, sharedFiles, view } = options;
  const { statuses, owners, imageOf } = options;
  const mountImages = createImageMounts(images, rootfs);

  const find = (used: UsedImage) => resolveImage(images, used);
  const links = createLinks(options);

  /** Transfers an image to this node. Stops and returns undefined when the task should no longer run. */
  const transferImage = async (entry: Entry, used: UsedImage) => {
    const { onProgress, end } = reportTransfer(options, entry, used.image);
    const ending = new AbortController();
    let isOver = false;
    const auth = view().files.get(used.registryAuth?.id ?? "")?.data;
    const transfer = supplyImage(used, auth, ending.signal, onProgress).finally(() => {
      isOver = true;
      entry.changes.notify();
    });
    transfer.catch(() => {});
    while (!isOver && isWanted(entry) && !entry.changes.hasEnded()) {
      entry.changes.clear();
      await entry.changes.wait();
    }
    end();
    if (!isOver) {
      ending.abort();
      return undefined;
    }
    await transfer;
    if (entry.status.transfer !== undefined) statuses.update(entry, { transfer: undefined });
    const image = find(used);
    if (image !== undefined) return image;
    throw new TswarmError("internal", `${used.image} was transferred, but this node can't read its files`);
  };

  return {
    mountImages,

    /** Removes the files that a container has written. */
    removeFiles: ({ task }: Entry): Promise<void> => rootfs.remove({ dir: taskPaths(tasksDir, task.id).rootfs }),

    async prepare(entry: Entry): Promise<void> {
      const { task } = entry;
      const container = task.spec!.container!;
      // The hostname may be a template with values of this node, so the API could not validate it.
      const problem = container.hostname === "" ? undefined : hostnameProblem(container.hostname);
      if (problem) throw fieldError("invalid", "hostname", problem.reason, problem.remedy);
      for (const used of mountedImages(container))
        if (used !== undefined && find(used) === undefined && (await transferImage(entry, used)) === undefined) return;
      const image = imageOf(task) ?? (await transferImage(entry, container));
      if (image === undefined) return;
      entry.status = { ...entry.status, imageCommand: imageCommand(container, image.config) };
      const paths = taskPaths(tasksDir, task.id);
      mkdirSync(paths.dir, { recursive: true, mode: 0o700 });
      if (isOnlyCreated(task)) {
        await volumes.check(task);
        return rootfs.create({ dir: paths.rootfs });
      }
      if (isStandalone(task) && !(await owners.waitForStarts(entry))) return;
      if (task.userNamespace && !(await waitForCopies(entry))) return;
      if (!(await awaitImageVolumes(options, entry))) return;
      entry.holdsResources = true;
      const cleanup = new DisposableStack();
      try {
        await createContainer({ ...options, links, mountImages }, entry, task, image, cleanup);
      } finally {
        settle(entry);
        cleanup.dispose();
      }
    },

    /** @param keepsSharedFiles for a restart, because the managers may not be there to send them again */
    async release(entry: Entry, { keepsSharedFiles = false } = {}): Promise<void> {
      const { id } = entry.task;
      if (entry.container === "exited") entry.used = await lastCounters(runtime, clock, entry);
      entry.container = "none";
      await runtime.remove(id);
      await networking.detach(id, owners.isNetworkJoined(id));
      if (!keepsSharedFiles) sharedFiles.remove(id);
      await keepData(options, entry);
      await rootfs.unmount({ dir: taskPaths(tasksDir, id).rootfs });
      if (entry.task.spec!.container!.configs.some(isShipped)) await removeShippedFiles(taskPaths(tasksDir, id).dir);
      entry.holdsResources = false;
      options.userNamespaces?.release(id);
      settle(entry);
      await volumes.release(entry.task);
    },
  };
};

export type Preparation = ReturnType<typeof createPreparation>;
