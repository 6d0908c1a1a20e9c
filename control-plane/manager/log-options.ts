// What opening a manager's log needs, and what it returns.

import type { ChannelCredentials, Server } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Membership } from "#base/node/identity-files.ts";
import type { Random } from "#base/random.ts";
import type { DatastoreAccess } from "#control-plane/api/quorum/datastore.ts";
import type { ManagerConfig } from "#control-plane/manager/config.ts";
import type { Dispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import type { LeaderComponent } from "#control-plane/store/leadership.ts";
import type { ReplicatedLog } from "#control-plane/store/log/log.ts";
import type { DataKeys } from "#control-plane/store/log/raft/keys.ts";
import type { CommitHook, ReplicatedState } from "#control-plane/store/replicated-state.ts";

export type OpenLog = {
  readonly config: ManagerConfig;
  readonly identity: Membership;
  readonly credentials: ChannelCredentials;
  /** The raft transport adds functions here that reopen its connections with the newest certificate. */
  readonly renewers: Set<() => Promise<void>>;
  /** The raft service is registered on each of them. */
  readonly servers: readonly Server[];
  readonly keys: DataKeys;
  readonly replicated: ReplicatedState;
  /** Names of the CAs that the leader told this manager's agent to trust. */
  readonly trustedCas: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Called when this manager was removed from the quorum. */
  readonly onRemoved: () => void;
  /** Must end the process. */
  readonly onFatal: (error: unknown) => void;
};

export type ManagerLog = {
  readonly log: ReplicatedLog;
  /** False for a member that has just joined. */
  readonly isRestarted: boolean;
  readonly logBytes: () => number;
  readonly leaderComponents: (dispatcher: Dispatcher) => LeaderComponent[];
  readonly aroundCommit?: CommitHook;
  /** Absent with the embedded log. */
  readonly datastore?: DatastoreAccess;
};
