// Initialises a new cluster. `tsctl cluster init` makes the agent write a bootstrap file with the new CA and its key,
// from which the first manager creates the cluster object.
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { decodeOrThrow, TswarmError } from "#base/errors.ts";
import { initCluster, registerNode } from "#control-plane/operations/index.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import { ClusterSpec, NodeRole } from "#proto/gen/types.ts";

/** The bootstrap file, which the agent writes as JSON with mode 0600. */
export type Bootstrap = {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly hostname: string;
  readonly addr: string;
  readonly caKeyPem: string;
  readonly caCertificatePem: string;
  readonly joinTokenWorker: string;
  readonly joinTokenManager: string;
  /** Empty unless the cluster starts with autolock on. */
  readonly unlockKey: string;
  readonly spec: Partial<ClusterSpec>;
  readonly private?: boolean;
};

const path = (dataDir: string): string => join(dataDir, "bootstrap.json");

const REQUIRED = [
  "clusterId",
  "nodeId",
  "hostname",
  "addr",
  "caKeyPem",
  "caCertificatePem",
  "joinTokenWorker",
  "joinTokenManager",
] as const;

const read = (file: string): Omit<Bootstrap, "spec"> & { spec: ClusterSpec } => {
  const found: Partial<Bootstrap> | null = decodeOrThrow("internal", file, () =>
    JSON.parse(readFileSync(file, "utf8")),
  );
  const missing = REQUIRED.find((name) => typeof (found as Record<string, unknown> | null)?.[name] !== "string");
  if (missing !== undefined) throw new TswarmError("internal", `${file} is damaged: it has no ${missing}`);
  // Encode and decode the spec once, so that values of a wrong type are reported here and not when the command is
  // encoded.
  const spec = decodeOrThrow("internal", file, () =>
    ClusterSpec.decode(ClusterSpec.encode(ClusterSpec.fromPartial(found!.spec ?? {})).finish()),
  );
  return { ...(found as Bootstrap), spec };
};

/** Whether the bootstrap file exists: this manager has to initialise a new cluster, or was interrupted while it did. */
export const hasBootstrap = (dataDir: string): boolean => existsSync(path(dataDir));

/**
 * Initialises the cluster unless that is done, and deletes the bootstrap file, which contains the CA's key. Runs on the
 * leader. Can be repeated after a crash.
 */
export const bootstrapCluster = async (dataDir: string, replicated: ReplicatedState): Promise<void> => {
  if (replicated.state.cluster() === undefined) {
    const bootstrap = read(path(dataDir));
    await replicated.write((tx, ctx) => {
      initCluster(tx, ctx, {
        id: bootstrap.clusterId,
        spec: bootstrap.spec,
        caCertificatePem: Buffer.from(bootstrap.caCertificatePem),
        caKeyPem: Buffer.from(bootstrap.caKeyPem),
        joinTokenWorker: bootstrap.joinTokenWorker,
        joinTokenManager: bootstrap.joinTokenManager,
        unlockKey: bootstrap.unlockKey,
        private: bootstrap.private ?? false,
      });
      const { nodeId, hostname, addr } = bootstrap;
      registerNode(tx, ctx, { id: nodeId, hostname, role: NodeRole.MANAGER, addr });
    });
  }
  rmSync(path(dataDir), { force: true });
};
