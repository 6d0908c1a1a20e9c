// The interface between the raft host and the transport that connects the members. Messages may be lost, repeated or
// reordered; raft tolerates that.

import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import type { SnapshotId } from "#control-plane/store/log/raft/snapshot-incoming.ts";
import type { Message, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";

/** Reads a snapshot, starting at the byte `offset`. */
export type SnapshotPieces = (offset: number) => AsyncIterable<Uint8Array>;

export type SnapshotReceipt = {
  /** Where the sender must start. It is greater than 0 when this resumes an interrupted transfer. */
  readonly offset: number;
  /** Resolves when the snapshot is complete, verified and passed to the core. `term`: the term of the sender. */
  receive(term: number, pieces: AsyncIterable<Uint8Array>): Promise<void>;
};

export type RaftTransport = {
  /**
   * Sends a batch of messages to a member. Never blocks and never throws: what can't be sent is dropped, and
   * `TransportHost.unreachable` is called.
   */
  send(to: number, messages: readonly Message[]): void;
  /** Sends a snapshot. Resolves when the member has received and verified all of it. */
  sendSnapshot(to: number, term: number, meta: SnapshotMeta, pieces: SnapshotPieces): Promise<void>;
  /** Sets the other members and their addresses. Called after every change. */
  setPeers(peers: readonly Peer[]): void;
  /** Called when a member has connected to this one, so a connection to it will probably succeed now. */
  peerConnected(id: number): void;
  close(): void;
};

/** The functions that a transport calls. */
export type TransportHost = {
  readonly raftId: number;
  readonly clusterId: string;
  receive(messages: readonly Message[]): void;
  /** Begins to receive a snapshot. */
  beginSnapshot(id: SnapshotId): SnapshotReceipt;
  /** Messages to that member could not be sent. */
  unreachable(id: number): void;
  /** Remembers a member whose addition is not in this member's log yet, so that it can be answered. */
  introduce(peer: Peer): void;
  /** That member has connected to this one. */
  peerConnected(id: number): void;
  /** An established connection to or from that member was closed by the other side. */
  peerLost(id: number): void;
  /** Whether the member with that id was removed. */
  isRemoved(id: number): boolean;
  /** Another member answered that this one was removed. */
  removedByOthers(): void;
  peers(): readonly Peer[];
  /** Leader only, as in `ReplicatedLog`. */
  addMember(nodeId: string, addr: string): Promise<number>;
};

export type ConnectTransport = (host: TransportHost) => RaftTransport;
