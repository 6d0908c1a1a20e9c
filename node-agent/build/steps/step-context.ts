// What steps get from their build.
import type { BuildClient } from "#node-agent/build/build-client.ts";
import type { StepNetwork } from "#node-agent/build/build-network.ts";
import type { BuildCache, CacheRecord, Inputs } from "#node-agent/build/cache.ts";
import type { Match } from "#node-agent/build/files/select.ts";
import type { Locks } from "#node-agent/build/locks.ts";
import type { SelectedFiles } from "#node-agent/build/plan/steps.ts";
import type { StoredLayer } from "#node-agent/storage/images/store.ts";
import type { BuildStart } from "#proto/gen/node.ts";

/** The files of a stage after a step. */
export type Snapshot = {
  /** Changes whenever one of its steps has run again, because that may have changed a cache mount. */
  readonly id: string;
  readonly layers: readonly StoredLayer[];
};

/** Selected files. They are only looked at if a step runs, or if their digest is unknown. */
export type Source = {
  readonly digest: string;
  matches(): Promise<readonly Match[]>;
  /** Those of a stage or an image. Undefined for a context. */
  readonly layers?: readonly StoredLayer[];
};

export type StepContext = {
  readonly start: BuildStart;
  readonly cache: BuildCache;
  readonly client: BuildClient;
  readonly locks: Locks;
  /** Of the cache mounts that this build has used, by their keys. */
  readonly cacheFolders: Map<string, Promise<string>>;
  readonly signal: AbortSignal;
  /** Connects to a network when it is first called. Default: that of the build. */
  network(name?: string): Promise<StepNetwork>;
  sourceOf(files: SelectedFiles): Promise<Source>;
  /** Whether this build may use a record. Without the cache, it only uses its own. */
  isUsable(record: CacheRecord): boolean;
};

/** A step whose inputs are known. */
export type PreparedStep = {
  /** All that `run` reads besides the files of its stage, except for secrets, cache mounts and the network. */
  readonly inputs: Inputs;
  /** Returns the new layer. Undefined if no file has changed. */
  run(parent: Snapshot, print: Print): Promise<StoredLayer | undefined>;
};

/** Resolves when the client can take more. */
export type Print = (stream: "stdout" | "stderr", lines: Buffer) => Promise<void>;
