// The parts of a cluster node that its commands and reconcile steps use.

import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import type { runRecovery } from "#node-agent/cluster/manager/recovery-process.ts";
import type { CertificateKeeper } from "#node-agent/cluster/membership/certificate-renewal.ts";
import type { ClusterSession } from "#node-agent/cluster/membership/cluster-session.ts";
import type { AddressSource } from "#node-agent/cluster/membership/kernel-addresses.ts";
import type { NodePaths, NodeStore } from "#node-agent/cluster/membership/node-store.ts";
import type { OwnManager } from "#node-agent/cluster/membership/own-manager.ts";
import type { AgentConfig } from "#node-agent/config.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

export type NodeParts = {
  readonly config: AgentConfig;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly paths: NodePaths;
  readonly store: NodeStore;
  readonly manager: OwnManager;
  readonly session: ClusterSession;
  readonly certificate: CertificateKeeper;
  /** Stops all tasks and removes their resources. */
  readonly removeTasks: () => Promise<void>;
  readonly describe: () => Promise<NodeDescription>;
  readonly runRecovery: typeof runRecovery;
  /** Returns the addresses of this host by interface. */
  readonly hostAddresses: () => ReadonlyMap<string, readonly string[]>;
  readonly linkAddresses: AddressSource["read"];
};

/** Starts the session and the renewal of the certificate, or restarts them with the current identity. */
export const startMember = ({ store, session, certificate }: NodeParts): void => {
  const { identity } = store.state();
  if (!identity) return;
  session.open();
  certificate.start(identity);
};
