// Starts the components that notice when this node can't start tasks, and those that look after its disks and its load.
import { statSync } from "node:fs";
import { join } from "node:path";
import type { Clock } from "#base/clock.ts";
import { findProgram } from "#base/linux/spawn.ts";
import type { Logger } from "#base/log.ts";
import { createSupervisor, type Supervisor } from "#base/supervisor.ts";
import type { ClusterNode } from "#node-agent/cluster/membership/cluster-node.ts";
import { kernelAddresses } from "#node-agent/cluster/membership/kernel-addresses.ts";
import type { AgentConfig } from "#node-agent/config.ts";
import type { HostReconciler } from "#node-agent/network/reconciler/host-reconciler.ts";
import { checkFolder, checkProgram, checkRootfs, checkWriting } from "#node-agent/reports/health/checks.ts";
import { type Check, onNewEvidence, repeatCheck } from "#node-agent/reports/health/repeat-check.ts";
import { readDiskSpace } from "#node-agent/reports/usage/disk-space.ts";
import { createDiskWatch, type DiskWatch } from "#node-agent/reports/usage/disk-watch.ts";
import { createImageGc, type ImageGcOptions } from "#node-agent/reports/usage/image-gc.ts";
import { createPressureWatch, type PressureSources } from "#node-agent/reports/usage/pressure-watch.ts";
import { findServiceImages } from "#node-agent/reports/usage/service-images.ts";
import type { Registry } from "#node-agent/storage/images/registry.ts";
import type { ImageStore } from "#node-agent/storage/images/store.ts";
import type { ContainerFeed } from "#node-agent/tasks/reconcile/container-feed.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { type NodeDescription, type Pressure, type Task, TaskState } from "#proto/gen/types.ts";

const RUNTIME_PROGRAMS = ["crun", "conmon"];

/** The parts of the agent that are created after the first tasks may have been reported. */
export type HealthParts = {
  readonly node: ClusterNode;
  readonly images: ImageStore;
  readonly registry: Registry;
  readonly builder: { readonly cache: ImageGcOptions["buildCache"] };
  readonly containers: Pick<ContainerFeed, "list">;
  readonly host: Pick<HostReconciler, "check">;
  readonly consumers: PressureSources;
};

export type NodeHealth = {
  /** Call it when the node has resumed its membership. */
  start(parts: HealthParts): void;
  /** To be called with each status that the agent reports. */
  reported(update: TaskStatusUpdate): void;
  /** To be called when nothing of a task is left on this node. */
  removed(task: Task): void;
  describe(): Pick<NodeDescription, "diskWarning" | "addressMissing" | "pressures">;
  readonly fullestDisk: DiskWatch["fullest"];
  /** The number of unused images that this process has removed. */
  removedImages(): number;
  stop(): void;
};

export type NodeHealthOptions = {
  readonly config: AgentConfig;
  readonly supervisor: Supervisor;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when the result of `describe` has changed. */
  readonly onChange: () => void;
};

/** Changes when a program is replaced, removed or made unusable. */
const fingerprintOf = (program: string): string => {
  const path = findProgram(program);
  const found = path === undefined ? undefined : statSync(path, { throwIfNoEntry: false });
  return `${path} ${found?.dev} ${found?.ino} ${found?.ctimeMs}`;
};

const hasFailedToStart = ({ status }: TaskStatusUpdate): boolean =>
  status?.state === TaskState.TASK_REJECTED || (status?.state === TaskState.TASK_FAILED && status.startedAt === 0);

export const createNodeHealth = ({ config, supervisor, clock, logger, onChange }: NodeHealthOptions): NodeHealth => {
  const { dataDir, runDir, imageGc, cgroupParent, overloadWarningMs: lastingMs } = config;
  const imagesDir = join(dataDir, "images");
  const taskFolders = [dataDir, join(dataDir, "tasks"), join(dataDir, "containers"), runDir];
  const disks = createDiskWatch({
    folders: [...taskFolders, imagesDir, join(dataDir, "volumes")],
    threshold: config.diskWarningPercent,
    read: readDiskSpace,
    clock,
    logger,
    onChange,
  });
  // This supervisor only logs failures, because the node can run tasks without its components.
  const optional = createSupervisor({ clock, logger, onChange: () => {} });
  const stops: (() => unknown)[] = [];
  /** A failed start is a reason for the expensive checks. Only they decide whether the node is to blame. */
  let failedStarts = 0;
  let gc: ReturnType<typeof createImageGc> | undefined;
  let pressures = (): Pressure[] => [];
  let isAddressMissing = (): boolean => false;

  const afterFailedStart = (check: Check): Check => onNewEvidence(() => String(failedStarts), check, "0");
  const checkWrites = afterFailedStart(async () => {
    for (const folder of taskFolders) await checkWriting(folder);
  });
  const checkMount = afterFailedStart(() => checkRootfs(join(dataDir, "mount-check")));

  const checksFor = ({ host }: HealthParts): Readonly<Record<string, Check>> => ({
    async disk() {
      for (const folder of taskFolders) await checkFolder(folder);
      await checkWrites();
      await checkMount();
    },
    runtime: onNewEvidence(
      () => [failedStarts, ...RUNTIME_PROGRAMS.map(fingerprintOf)].join(),
      async () => {
        for (const program of RUNTIME_PROGRAMS) await checkProgram(program);
      },
    ),
    "network setup": host.check,
  });

  return {
    start(parts) {
      const { node, images, registry, builder, containers } = parts;
      const address = node.followAddress(kernelAddresses(null), onChange);
      isAddressMissing = address.isMissing;
      stops.push(address.stop, optional.keep("disk watch", disks.run).stop);
      for (const [name, check] of Object.entries(checksFor(parts))) supervisor.keep(name, repeatCheck(check, clock));
      if (lastingMs !== undefined) {
        const watch = createPressureWatch({ ...parts.consumers, cgroupParent, lastingMs, clock, logger, onChange });
        pressures = watch.pressures;
        stops.push(optional.keep("overload watch", watch.run).stop);
      }
      if (imageGc === undefined) return;
      gc = createImageGc({
        config: imageGc,
        images,
        registry,
        buildCache: builder.cache,
        tasks: () => containers.list("").tasks,
        askLeader: (digests) => findServiceImages(node, digests),
        readSpace: () => readDiskSpace(imagesDir),
        clock,
        logger,
      });
      stops.push(optional.keep("image garbage collection", gc.run).stop);
    },
    reported(update) {
      if (hasFailedToStart(update)) failedStarts++;
    },
    removed: (task) => gc?.taskRemoved(task),
    describe: () => ({
      diskWarning: disks.warning(),
      addressMissing: isAddressMissing() || undefined,
      pressures: pressures().length > 0 ? { items: pressures() } : undefined,
    }),
    fullestDisk: disks.fullest,
    removedImages: () => gc?.removed() ?? 0,
    stop() {
      for (const stop of stops) void stop();
    },
  };
};
