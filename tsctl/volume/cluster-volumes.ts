import type { Refusal } from "#tsctl/flags/refused-options.ts";

/** Refuses flags for Docker's cluster volumes. */
export const clusterVolumeRefusal = (...flags: string[]): Refusal => ({
  flags,
  reason: "it is for volumes of CSI plugins, which tswarm does not have",
  remedy: "For storage that several nodes share, see docs/reference/volumes.md",
});
