import type { Step } from "./step.ts";

/** The steps for the files of networking and ingress, in the order in which they run. They are numbered from 101. */
export const NETWORK_STEPS: readonly Step[] = [];
