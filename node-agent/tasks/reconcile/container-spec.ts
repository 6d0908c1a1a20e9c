// Derives a container's specification from its task and image. As in Docker, the user's settings override the image's.

import { fieldError } from "#base/errors.ts";
import { SHARED_MEMORY } from "#node-agent/containers/runtime/oci/bundle.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import type { OciImageConfig } from "#node-agent/storage/images/image-config.ts";
import { etcFiles, type TaskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { checkOf } from "#node-agent/tasks/steps/health.ts";
import type { ContainerSpec as ContainerConfig, Task } from "#proto/gen/types.ts";
import { forbidsNewPrivileges, isDebugContainer } from "#proto/model/container.ts";
import { namespaceOwner } from "#proto/model/shared-namespaces.ts";
import { appArmorProfile, UNCONFINED } from "#specs/container/apparmor.ts";
import { logLimits } from "#specs/container/logging.ts";
import { parseSeccompProfile, seccompSetting } from "#specs/container/seccomp-profile.ts";
import { protectedPaths } from "#specs/container/system-paths.ts";
import { resourceVariables } from "#specs/generic-resources.ts";

/** The variables of the image and the container, as NAME=value. */
export const environment = (image: Pick<OciImageConfig, "env">, own: Readonly<Record<string, string>>): string[] => {
  const env = new Map<string, string>();
  for (const line of image.env) {
    const at = line.indexOf("=");
    // As in Docker, an entry without "=" is not set in the container.
    if (at > 0) env.set(line.slice(0, at), line.slice(at + 1));
  }
  for (const [name, value] of Object.entries(own)) env.set(name, value);
  return [...env].map(([name, value]) => `${name}=${value}`);
};

/** The entrypoint and its arguments. */
export const commandOf = (
  { command, args }: Pick<ContainerConfig, "command" | "args">,
  image: Pick<OciImageConfig, "entrypoint" | "cmd">,
): { readonly entrypoint: readonly string[]; readonly command: readonly string[] } => {
  const given = command[0] === "" ? [] : command;
  // The image's default arguments only make sense with its own entrypoint.
  const hasOwn = args.length > 0 || command.length > 0;
  return { entrypoint: command.length > 0 ? given : image.entrypoint, command: hasOwn ? args : image.cmd };
};

/** The first words of the command, which come from the image. `command` and `args` of the spec follow. */
export const imageCommand = (
  { command, args }: Pick<ContainerConfig, "command" | "args">,
  { entrypoint, cmd }: Pick<OciImageConfig, "entrypoint" | "cmd">,
): string[] => {
  if (command.length > 0) return [];
  return [...entrypoint, ...(args.length > 0 ? [] : cmd)];
};

/** PID_MAX_LIMIT. A cgroup refuses a higher limit. */
const KERNEL_PIDS = 4 << 20;

/** The process that waits for the next health check (runtime/enter.c) is not the container's own, so it gets room of its own. */
const pidsOf = (spec: Task["spec"], image: OciImageConfig | undefined): number => {
  const pids = spec?.limits?.pids ?? 0;
  const isChecked = checkOf(spec?.container?.health, image?.healthCheck) !== undefined;
  return isChecked && pids > 0 && pids < KERNEL_PIDS ? pids + 1 : pids;
};

export const limitsOf = ({ spec }: Task, image?: OciImageConfig): ContainerSpec["limits"] => ({
  memoryBytes: spec?.limits?.memoryBytes ?? 0,
  memorySwapBytes: spec?.container?.memorySwapBytes ?? 0,
  memorySwappiness: spec?.container?.memorySwappiness,
  nanoCpus: spec?.limits?.nanoCpus ?? 0,
  pids: pidsOf(spec, image),
  cpuShares: spec?.container?.cpuShares ?? 0,
  cpusetCpus: spec?.container?.cpusetCpus ?? "",
  cpusetMems: spec?.container?.cpusetMems ?? "",
  diskWeight: spec?.container?.diskWeight ?? 0,
});

type Isolation = Pick<ContainerSpec, "shared" | "noNewPrivileges" | "seccomp" | "protectedPaths">;

const seccompOf = (setting: string): ContainerSpec["seccomp"] => {
  if (setting === "") return undefined;
  return setting === "unconfined" || setting === "builtin" ? setting : (parseSeccompProfile(setting) ?? "unconfined");
};

const isolationOf = (container: ContainerConfig, ownerOf: ContainerInput["ownerOf"]): Isolation => {
  const { pidMode, ipcMode, utsMode, cgroupMode, securityOpts } = container;
  const namespace = (mode: string, type: string) => {
    if (mode === "host") return mode;
    const owner = namespaceOwner(mode);
    return owner === undefined ? undefined : { path: `/proc/${ownerOf(owner).pid}/ns/${type}` };
  };
  const modes = { pid: pidMode, ipc: ipcMode, uts: utsMode, cgroup: cgroupMode };
  const shared = Object.entries(modes).flatMap(([type, mode]) => {
    const found = namespace(mode, type);
    return found === undefined ? [] : [[type, found] as const];
  });
  return {
    shared: Object.fromEntries(shared),
    noNewPrivileges: securityOpts.some(forbidsNewPrivileges),
    seccomp: seccompOf(seccompSetting(securityOpts, "")),
    protectedPaths: protectedPaths(container),
  };
};

/** Docker's default. */
const SHM_BYTES = 64 << 20;

/** The setting shm-size is stored as such a mount. */
const isShmSize = ({ type, target, readOnly, tmpfsOptions }: ContainerSpec["mounts"][number]): boolean =>
  type === "tmpfs" && target === SHARED_MEMORY && !readOnly && tmpfsOptions === "";

/** As in Docker, the size of /dev/shm only matters if it is the container's own. */
const withSharedMemory = (
  mode: string,
  all: ContainerSpec["mounts"],
  ownerOf: ContainerInput["ownerOf"],
): Pick<ContainerSpec, "mounts" | "sharedMemory"> => {
  const mounts = all.filter((mount) => !isShmSize(mount));
  const owner = namespaceOwner(mode);
  if (owner !== undefined) return { mounts, sharedMemory: { mode: "container", owner: ownerOf(owner).id } };
  if (mode === "host" || mode === "none") return { mounts, sharedMemory: { mode } };
  if (mode !== "shareable") return { mounts: all };
  return { mounts, sharedMemory: { mode, sizeBytes: all.find(isShmSize)?.tmpfsSizeBytes || SHM_BYTES } };
};

export type ContainerInput = {
  readonly task: Task;
  readonly image: OciImageConfig;
  readonly rootfs: string;
  readonly netns: ContainerSpec["netns"];
  readonly hostname: string;
  readonly paths: TaskPaths;
  /** The mounts of the task, with the folders of its volumes. */
  readonly mounts: ContainerSpec["mounts"];
  /** Secrets and configs. */
  readonly shared: ContainerSpec["files"];
  /** Another running container and its first process, for "container:NAME". Throws `conflict` if there is none. */
  readonly ownerOf: (name: string) => { readonly id: string; readonly pid: number };
};

/** Throws `invalid` when neither the service nor the image specifies a command. */
export const containerSpec = ({
  task,
  image,
  rootfs,
  netns,
  hostname,
  paths,
  mounts,
  shared,
  ownerOf,
}: ContainerInput): ContainerSpec => {
  const container = task.spec!.container!;
  const { entrypoint, command } = commandOf(container, image);
  const args = [...entrypoint, ...command];
  if (args.length === 0)
    throw fieldError(
      "invalid",
      "command",
      `neither the service nor the image ${container.image} specifies one`,
      "Add a command after the image name",
    );
  return {
    ...container,
    id: task.id,
    taskName: task.name,
    rootfs,
    netns,
    hostname,
    args,
    env: environment(image, { ...container.env, ...resourceVariables(task.genericResources) }),
    cwd: container.dir || image.workdir || "/",
    user: container.user || image.user,
    consoleSize: container.tty ? container.consoleSize : undefined,
    stopSignal: container.stopSignal || image.stopSignal || "SIGTERM",
    // The target of a debug container need not share its /dev/shm.
    ...withSharedMemory(isDebugContainer(task) ? "" : container.ipcMode, mounts, ownerOf),
    files: [
      ...[...etcFiles(paths)].map(([path, hostPath]) => ({
        path,
        hostPath,
        ...(container.readOnly && { readOnly: true }),
      })),
      ...shared,
    ],
    limits: limitsOf(task, image),
    ...isolationOf(container, ownerOf),
    // A debug container must see the processes of its target, whichever profile they have.
    appArmor: isDebugContainer(task) ? UNCONFINED : appArmorProfile(container),
    logPath: paths.log,
    logLimits: logLimits(container),
  };
};
