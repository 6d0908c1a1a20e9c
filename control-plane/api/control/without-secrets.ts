import type { Cluster } from "#proto/gen/types.ts";

const NOTHING = Buffer.alloc(0);

/**
 * The cluster object without its secrets, for clients. CA keys never leave the managers. Join tokens and the unlock key
 * have their own calls. A follower may be asked before the leader has migrated the viewers.
 */
export const withoutSecrets = (cluster: Cluster): Cluster => ({
  ...cluster,
  caKeyPem: NOTHING,
  caRotation: cluster.caRotation && { ...cluster.caRotation, keyPem: NOTHING },
  joinTokenManager: "",
  joinTokenWorker: "",
  unlockKey: "",
  issuers: undefined,
  viewers: [],
});
