import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { ContainerSpec as Settings } from "#proto/gen/types.ts";

/** A container that only sleeps, on the network of the host. */
export const idleContainer = (id: string, rootfs: string, changes: Partial<ContainerSpec> = {}): ContainerSpec => ({
  ...Settings.fromPartial({}),
  id,
  taskName: id,
  rootfs,
  netns: "host",
  hostname: id,
  args: ["sleep", "100000"],
  env: [],
  cwd: "/",
  user: "",
  stopSignal: "SIGKILL",
  mounts: [],
  files: [],
  limits: { memoryBytes: 0, nanoCpus: 0, pids: 0 },
  logPath: "",
  logLimits: undefined,
  ...changes,
});
