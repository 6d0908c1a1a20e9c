// What all parts of the task runner share: its tasks, and the other components of the agent.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Supervisor } from "#base/supervisor.ts";
import type { ManagerContact } from "#node-agent/cluster/session/manager-contact.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { LogForwarder } from "#node-agent/containers/logs/forward-log.ts";
import type { Runtime } from "#node-agent/containers/runtime/runtime.ts";
import type { Networking } from "#node-agent/network/reconciler/networking.ts";
import type { Rootfs } from "#node-agent/storage/images/rootfs.ts";
import type { ImageStore, ResolvedImage } from "#node-agent/storage/images/store.ts";
import type { ImageSupply } from "#node-agent/storage/images/supply.ts";
import type { TaskVolumes } from "#node-agent/storage/volumes/task-volumes.ts";
import type { Volumes } from "#node-agent/storage/volumes/volumes.ts";
import type { ContainerSockets } from "#node-agent/tasks/reconcile/container-sockets.ts";
import type { Entry } from "#node-agent/tasks/reconcile/entry.ts";
import type { UnreportedVolumes } from "#node-agent/tasks/reconcile/resting-volumes.ts";
import type { SharedFiles } from "#node-agent/tasks/reconcile/shared-files.ts";
import type { saveTask } from "#node-agent/tasks/reconcile/task-files.ts";
import type { UserNamespaces } from "#node-agent/tasks/reconcile/user-namespaces.ts";
import type { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import type { Task } from "#proto/gen/types.ts";

/** The parts of the node view that the runner needs. */
export type AssignedView = Pick<
  View,
  "tasks" | "services" | "published" | "routes" | "backends" | "drained" | "files" | "networks" | "isSaved"
>;

export type TaskContext = {
  readonly entries: ReadonlyMap<string, Entry>;
  readonly view: () => AssignedView;
  readonly tasksDir: string;
  readonly runtime: Runtime;
  readonly images: Pick<ImageStore, "resolve" | "removeIf" | "removeOrphanedLayers">;
  readonly imageOf: (task: Task) => ResolvedImage | undefined;
  readonly supplyImage: ImageSupply;
  readonly networking: Networking;
  readonly volumes: TaskVolumes & Pick<Volumes, "remove"> & UnreportedVolumes;
  readonly sharedFiles: SharedFiles;
  /** Without it, tasks that need a user namespace are rejected. */
  readonly userNamespaces?: UserNamespaces;
  readonly logForwarder: LogForwarder;
  readonly managers: Pick<ManagerContact, "answer" | "isOnlyManager">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly supervisor: Supervisor;
  /** @param withinMs the status may be kept this long, to be sent with others. Default: 0 */
  readonly report: (update: TaskStatusUpdate, withinMs?: number) => void;
  /** Called when nothing of a task is left on this node. */
  readonly onRemoved: (task: Task) => void;
  /** Mounts root filesystems. Tests replace it, so that they don't need overlayfs. */
  readonly rootfs: Rootfs;
  /** Reads the containers' sockets. Replaced by tests. */
  readonly sockets: ContainerSockets;
  /** Writes the tasks' records. Tests replace it to simulate a full disk. */
  readonly save: typeof saveTask;
};
