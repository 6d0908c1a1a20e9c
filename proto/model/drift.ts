// Drift is one way in which the networking of a node is not as it should be. Its texts are only for people.
import type { Finding } from "#proto/gen/control.ts";

/** The message keeps its released name in the protocol, because clients have generated code from it. */
export type Drift = Finding;

/** `failed`: the node has tried to repair it. `open`: it has not tried yet, or can't. */
export type DriftOutcome = "repaired" | "failed" | "open";
