import type { TaskVolumes } from "#node-agent/storage/volumes/task-volumes.ts";

/** For hosts without a disk, whose containers have all their data in volumes. */
export const NO_CONTAINER_FILES: Pick<TaskVolumes, "starting" | "adopt" | "collect" | "awaitsFiles"> = {
  starting: async () => {},
  adopt: async () => true,
  collect: async () => {},
  awaitsFiles: () => false,
};
