// The node's membership in a cluster. The agent has one ClusterNode, also while the node is not in a cluster.
// state/node-state.ts contains the state, and state/next-step.ts decides what the node does without a user's command.
// Each command has its own file in this folder.

import { isDeepStrictEqual } from "node:util";
import type { Client } from "@grpc/grpc-js";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { loadIdentity } from "#base/node/identity-files.ts";
import type { Random } from "#base/random.ts";
import type { Supervisor } from "#base/supervisor.ts";
import { parseUnlockKey } from "#base/unlock-key.ts";
import { startManagerProcess } from "#node-agent/cluster/manager/manager-process.ts";
import { runRecovery } from "#node-agent/cluster/manager/recovery-process.ts";
import { hostAddresses, hostOf, withAdvertiseAddress } from "#node-agent/cluster/membership/advertise-address.ts";
import { createCertificateKeeper } from "#node-agent/cluster/membership/certificate-renewal.ts";
import { createClusterSession } from "#node-agent/cluster/membership/cluster-session.ts";
import { createControlChannel } from "#node-agent/cluster/membership/control-channel.ts";
import type { Membership } from "#node-agent/cluster/membership/current-membership.ts";
import { type AddressFollower, followAddress } from "#node-agent/cluster/membership/follow-address.ts";
import { followCluster, followInstructions, renewCertificate } from "#node-agent/cluster/membership/follow-cluster.ts";
import { isOtherHost, lacksAddress } from "#node-agent/cluster/membership/host-identity.ts";
import { identityOf } from "#node-agent/cluster/membership/identity.ts";
import { deleteJoinAttempt } from "#node-agent/cluster/membership/join-attempt.ts";
import { type AddressSource, kernelAddresses, ownInterfaces } from "#node-agent/cluster/membership/kernel-addresses.ts";
import { leaveCluster } from "#node-agent/cluster/membership/leave.ts";
import { type NodeParts, startMember } from "#node-agent/cluster/membership/node-parts.ts";
import { nodePaths, runExclusively } from "#node-agent/cluster/membership/node-store.ts";
import { createOwnManager } from "#node-agent/cluster/membership/own-manager.ts";
import { enterOther, initCluster } from "#node-agent/cluster/membership/private-cluster.ts";
import { recoverCluster } from "#node-agent/cluster/membership/recover.ts";
import { type LoadImages, restoreCluster } from "#node-agent/cluster/membership/restore.ts";
import type { NodeInfo } from "#node-agent/cluster/membership/state/commands.ts";
import {
  knownManagers,
  type ManagerAccess,
  managerAccess,
} from "#node-agent/cluster/membership/state/known-managers.ts";
import { type NodeState, subjectOf } from "#node-agent/cluster/membership/state/node-state.ts";
import type { SessionOptions } from "#node-agent/cluster/session/options.ts";
import { type Session, startSession } from "#node-agent/cluster/session/session.ts";
import type { AgentConfig } from "#node-agent/config.ts";
import type {
  InfoResponse,
  InitRequest,
  InitResponse,
  JoinRequest,
  JoinResponse,
  RecoverRequest,
  RecoverResponse,
  RestorePiece,
  RestoreResponse,
} from "#proto/gen/node.ts";

export type Member = {
  readonly nodeId: string;
  /** The advertised address, without a port. */
  readonly address: string;
  /** This host's own address. Differs from the advertised one if NAT translates it. */
  readonly ownAddress: string;
  readonly labels: Readonly<Record<string, string>>;
  /** The managers of the cluster, as "host:port". */
  readonly managers: readonly string[];
};

export type NodeOptions = {
  readonly config: AgentConfig;
  readonly membership: Membership;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly supervisor: Pick<Supervisor, "keep">;
  /** The callbacks of a session into other parts of the agent. */
  readonly session: Pick<
    SessionOptions,
    "description" | "statuses" | "onAccepted" | "onAssignments" | "onStream" | "onCopy" | "witness"
  >;
  /**
   * Called when the node has joined a cluster, and when any field of `member` changes. Its address is used as the VTEP.
   */
  readonly onMember: (member: Member) => void;
  /** Called whenever `access` may have changed. */
  readonly onAccess?: (access: ManagerAccess | undefined) => void;
  readonly tunnels?: {
    /** Waits for the first tunnel. Resolves with the reason if none works. */
    connected(): Promise<string | undefined>;
  };
  /** Called after a join. */
  readonly testOverlays?: () => Promise<JoinResponse["overlayTests"]>;
  /** Called before `onMember` if the disk is on another host than before. */
  readonly onOtherHost?: () => void;
  /** Stops all tasks and removes their resources. */
  readonly removeTasks: () => Promise<void>;
  /** Replaces these functions in tests, so that they start no processes and don't depend on the host's addresses. */
  readonly overrides?: {
    readonly startManagerProcess: typeof startManagerProcess;
    readonly startSession: typeof startSession;
    readonly runRecovery: typeof runRecovery;
    readonly hostAddresses: () => Map<string, string[]>;
    readonly linkAddresses: AddressSource["read"];
  };
};

export type ClusterNode = {
  /** Continues the membership from before a restart of the agent. Does nothing if the node was not in a cluster. */
  resume(): Promise<void>;
  /** Starts to watch the node's address. `onChange` is called when the host has lost it, or has it again. */
  followAddress(source: AddressSource, onChange: () => void): AddressFollower;
  init(request: InitRequest): Promise<InitResponse>;
  join(request: JoinRequest): Promise<JoinResponse>;
  leave(force: boolean): Promise<void>;
  /** Unlocks a manager whose keys are locked. Rejects with `forbidden` if the key is wrong. */
  unlock(unlockKey: string): Promise<void>;
  /** Continues as the only manager after the quorum was lost permanently. */
  recover(request: RecoverRequest): Promise<RecoverResponse>;
  /** Creates a cluster from a backup, with this node as its first manager. */
  restore(pieces: AsyncIterable<RestorePiece>, loadImages?: LoadImages): Promise<RestoreResponse>;
  info(): NodeInfo & Pick<InfoResponse, "managerPid">;
  readonly session: () => Session | undefined;
  /**
   * Returns the channel on which requests of this node's tsctl reach a manager. Waits for a manager that is restarting.
   */
  control(): Promise<Client>;
  stop(): Promise<void>;
};

/**
 * Returns undefined if the node is not in a cluster. This includes a node that is still joining, because that may fail.
 */
const memberOf = (state: NodeState): Member | undefined => {
  const subject = subjectOf(state);
  const { addresses } = state;
  if (!subject || !addresses || state.activity === "joining") return undefined;
  const { advertise, listen, translated, labels = {} } = addresses;
  const address = hostOf(advertise);
  // Behind NAT, a manager on this node has two addresses.
  const managers = [...knownManagers(state), ...(translated === undefined ? [] : [listen])];
  return { nodeId: subject.nodeId, address, ownAddress: translated ?? address, labels, managers };
};

const createParts = (options: NodeOptions): NodeParts => {
  const { config, membership, clock, random, logger, supervisor, removeTasks } = options;
  const system = {
    startManagerProcess,
    startSession,
    runRecovery,
    hostAddresses: () => hostAddresses(ownInterfaces(null)),
    linkAddresses: kernelAddresses(null).read,
    ...options.overrides,
  };
  const paths = nodePaths(config);
  const { store } = membership;
  const manager = createOwnManager({
    config,
    clock,
    logger,
    supervisor,
    paths,
    store,
    startManagerProcess: system.startManagerProcess,
    linkAddresses: system.linkAddresses,
  });
  const certificate = createCertificateKeeper({ clock, random, logger, renew: () => renewCertificate(parts) });
  const session = createClusterSession({
    ...options.session,
    clock,
    random,
    logger,
    membership,
    startSession: system.startSession,
    linkAddresses: system.linkAddresses,
    onManagers: (list) => followInstructions(parts, list),
    onRemoved(removalReason) {
      logger.error("this node was removed from the cluster", { reason: removalReason });
      certificate.stop();
      store.update({ removalReason });
    },
  });
  const parts: NodeParts = {
    config,
    clock,
    random,
    logger,
    paths,
    store,
    manager,
    session,
    certificate,
    removeTasks,
    describe: options.session.description,
    runRecovery: system.runRecovery,
    hostAddresses: system.hostAddresses,
    linkAddresses: system.linkAddresses,
  };
  return parts;
};

const resume = async (parts: NodeParts): Promise<void> => {
  const { config, store, paths, manager, logger } = parts;
  for (const path of store.load()) logger.error("a damaged file was replaced by its copy, check the disk", { path });
  const { addresses: former, lockedAs, identity } = store.state();
  if (!former) return;
  deleteJoinAttempt(paths.joinAttempt);
  const addresses =
    config.advertiseAddr === "" ? former : withAdvertiseAddress(former, config.advertiseAddr, parts.hostAddresses());
  if (addresses !== former)
    logger.info("advertised address changed", { from: former.advertise, to: addresses.advertise });
  const mayBeCopy = addresses.advertise !== former.advertise && lacksAddress(former, parts.linkAddresses());
  store.update({ addresses: mayBeCopy ? { ...addresses, isUnconfirmed: true } : addresses });
  if (lockedAs) logger.warn("manager is locked, waiting for `tsctl cluster unlock`");
  startMember(parts);
  // The supervisor retries after a failure, and the state contains the reason.
  if (identity?.role === "manager") await manager.start().catch(() => {});
};

const unlock = async (parts: NodeParts, input: string): Promise<void> => {
  const { store, paths, manager, logger } = parts;
  const unlockKey = parseUnlockKey(input);
  await runExclusively(store, "unlocking", async () => {
    const identity = identityOf(loadIdentity(paths.identityDir, unlockKey)!);
    store.update({ identity, unlockKey, lockedAs: undefined });
    logger.info("manager unlocked");
  });
  startMember(parts);
  await manager.start().catch(() => {});
};

/** Creates the node. Call `resume` when the rest of the agent is ready. */
export const createClusterNode = (options: NodeOptions): ClusterNode => {
  const parts = createParts(options);
  const { store, session, manager, certificate } = parts;
  const channel = createControlChannel(store, parts.paths, () => manager.process()?.isStopped() === true);
  let announced: Member | undefined;
  store.onChange(() => {
    options.onAccess?.(managerAccess(store.state()));
    const member = memberOf(store.state());
    if (isDeepStrictEqual(member, announced)) return;
    if (!announced && isOtherHost(store.state().addresses!, parts.linkAddresses())) options.onOtherHost?.();
    announced = member;
    if (member) options.onMember(member);
  });
  const following = options.supervisor.keep("membership", followCluster(parts));
  return {
    session: session.current,
    resume: () => resume(parts),
    followAddress: (source, onChange) => followAddress(parts, options.supervisor, source, onChange),
    init: (request) => initCluster(parts, channel.get, request),
    async join(request) {
      const joined = await enterOther(parts, channel.get, request);
      const tunnelError = joined.tunnel ? await options.tunnels?.connected() : undefined;
      if (tunnelError) return { ...joined, tunnelError };
      return { ...joined, overlayTests: (await options.testOverlays?.()) ?? [] };
    },
    leave: (force) => leaveCluster(parts, force),
    restore: (pieces, loadImages) => restoreCluster(parts, pieces, loadImages),
    recover: () => recoverCluster(parts),
    unlock: (unlockKey) => unlock(parts, unlockKey),
    info: () => ({ ...options.membership.info(), managerPid: manager.process()?.pid() ?? 0 }),
    control: channel.get,
    async stop() {
      // Don't await this: the component may be waiting for managers that don't answer.
      void following.stop();
      certificate.stop();
      session.stop();
      channel.close();
      await manager.stop();
    },
  };
};
