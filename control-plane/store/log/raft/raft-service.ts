// The server side of the gRPC service Raft. It uses grpc-js directly instead of the generated code, because the streams
// carry many small frames and Snapshot needs backpressure.
import { crc32 } from "node:zlib";
import * as grpc from "@grpc/grpc-js";
import { TswarmError } from "#base/errors.ts";
import { decodeFrame, encodeFrame, type Frame } from "#control-plane/store/log/raft/frame-codec.ts";
import { decodeMessage, isKnownKind } from "#control-plane/store/log/raft/message-codec.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import type { TransportHost } from "#control-plane/store/log/raft/transport.ts";
import { JoinRaftRequest, JoinRaftResponse, SnapshotPart, SnapshotReceived } from "#proto/gen/raft.ts";
import { toServiceError } from "#proto/rpc/status.ts";

type Wire<T> = { encode(m: T): { finish(): Uint8Array }; decode(bytes: Uint8Array): T };

const method = <Q, S>(name: string, request: Wire<Q>, response: Wire<S>, streams: readonly [boolean, boolean]) => ({
  path: `/tswarm.v1.Raft/${name}`,
  requestStream: streams[0],
  responseStream: streams[1],
  requestSerialize: (m: Q) => Buffer.from(request.encode(m).finish()),
  requestDeserialize: (bytes: Buffer) => request.decode(bytes),
  responseSerialize: (m: S) => Buffer.from(response.encode(m).finish()),
  responseDeserialize: (bytes: Buffer) => response.decode(bytes),
});

const NOTHING = Buffer.alloc(0);

export const raftServiceDefinition = {
  messages: {
    path: "/tswarm.v1.Raft/Messages",
    requestStream: true,
    responseStream: true,
    requestSerialize: encodeFrame,
    requestDeserialize: decodeFrame,
    // RaftFrameAck has no fields.
    responseSerialize: (_: null) => NOTHING,
    responseDeserialize: (_: Buffer) => null,
  },
  snapshot: method("Snapshot", SnapshotPart, SnapshotReceived, [true, false]),
  join: method("Join", JoinRaftRequest, JoinRaftResponse, [false, false]),
} as const;

/** Metadata key of a PERMISSION_DENIED error: the caller was removed from the cluster. */
export const REMOVED = "tswarm-removed";

/** Metadata key of Snapshot. It is always set, because a receiver of the previous release resumes no transfer without it. */
export const SNAPSHOT_RESUMES = "tswarm-snapshot-resumes";
/** Metadata key of the answer to Snapshot: the offset to start from. */
export const SNAPSHOT_OFFSET = "tswarm-snapshot-offset";

/**
 * Authorizes calls. All methods throw a TswarmError to refuse a call. `Caller` is the identity from the certificate of
 * the connection.
 */
export type RaftAuthority<Caller> = {
  /** Returns who calls. Used before any data of the call is read. */
  authenticate(call: Pick<grpc.ServerUnaryCall<unknown, unknown>, "getAuthContext">): Caller;
  /**
   * Refuses unless the caller is the member with that raft id. Returns it if this manager does not know it yet, but knows
   * the address of its node.
   */
  authorizeMember(caller: Caller, raftId: number): Peer | undefined;
  /** Refuses unless the caller may become a member as that node with the address `addr` ("host:port"). */
  authorizeJoin(caller: Caller, nodeId: string, addr: string): void;
};

/** Handlers for `server.addService(raftServiceDefinition, …)`. */
export const raftServiceHandlers = <Caller>(
  host: TransportHost,
  authority: RaftAuthority<Caller>,
): grpc.UntypedServiceImplementation => {
  const checkCluster = (clusterId: string): void => {
    if (clusterId !== host.clusterId) throw new TswarmError("forbidden", "the sender belongs to another cluster");
  };
  const checkAddressed = (to: number): void => {
    if (to !== host.raftId) throw new TswarmError("forbidden", `this is member ${host.raftId}, not ${to}`);
  };
  const removedStatus = (): grpc.StatusObject => {
    const metadata = new grpc.Metadata();
    metadata.set(REMOVED, "1");
    return { code: grpc.status.PERMISSION_DENIED, details: "this manager was removed from the cluster", metadata };
  };

  const checkMember = (caller: Caller, from: number): void => {
    const unknown = authority.authorizeMember(caller, from);
    if (unknown !== undefined) host.introduce(unknown);
  };

  /** The newest stream of each member. */
  const streams = new Map<number, unknown>();

  const messages = (call: grpc.ServerDuplexStream<Frame, null>): void => {
    const refuse = (error: unknown) => call.emit("error", toServiceError(error));
    let from = 0;
    const ended = () => {
      if (streams.get(from) !== call) return;
      streams.delete(from);
      host.peerLost(from);
    };
    call.on("error", ended);
    call.on("cancelled", ended);
    let caller: Caller;
    try {
      caller = authority.authenticate(call);
    } catch (error) {
      refuse(error);
      return;
    }
    call.on("data", (frame: Frame) => {
      try {
        checkCluster(frame.clusterId);
        // Checked before the addressee: after a recovery this member has a new id, which removed members don't know.
        if (host.isRemoved(frame.from)) {
          call.emit("error", removedStatus());
          return;
        }
        checkMember(caller, frame.from);
        checkAddressed(frame.to);
        if (from !== 0 && from !== frame.from)
          throw new TswarmError("forbidden", `this stream belongs to member ${from}, not to ${frame.from}`);
        if (from === 0) {
          from = frame.from;
          streams.set(from, call);
          // Tells the sender that its stream was accepted.
          call.sendMetadata(new grpc.Metadata());
          host.peerConnected(from);
        }
        const known = frame.messages.filter(isKnownKind).map(decodeMessage);
        host.receive(known.filter((m) => m.from === frame.from));
      } catch (error) {
        refuse(error);
      }
    });
    call.on("end", () => {
      ended();
      call.end();
    });
  };

  const snapshot = (
    call: grpc.ServerReadableStream<SnapshotPart, SnapshotReceived>,
    answer: grpc.sendUnaryData<SnapshotReceived>,
  ): void => {
    const receive = async () => {
      const caller = authority.authenticate(call);
      const parts = call[Symbol.asyncIterator]() as AsyncIterator<SnapshotPart>;
      const first = (await parts.next()).value?.part as SnapshotPart["part"];
      if (first?.$case !== "start") throw new TswarmError("invalid", "the first part of a snapshot must be its start");
      const { clusterId, from, to, term, index, snapshotTerm } = first.value;
      checkCluster(clusterId);
      checkMember(caller, from);
      checkAddressed(to);
      const receipt = host.beginSnapshot({ from, index, term: snapshotTerm });
      const metadata = new grpc.Metadata();
      metadata.set(SNAPSHOT_OFFSET, String(receipt.offset));
      call.sendMetadata(metadata);
      await receipt.receive(term, dataOf(parts));
    };
    receive().then(
      () => answer(null, {}),
      (error) => answer(toServiceError(error)),
    );
  };

  const join: grpc.handleUnaryCall<JoinRaftRequest, JoinRaftResponse> = (call, answer) => {
    const run = async () => {
      const { nodeId, addr } = call.request;
      authority.authorizeJoin(authority.authenticate(call), nodeId, addr);
      const raftId = await host.addMember(nodeId, addr);
      return { raftId, clusterId: host.clusterId, peers: host.peers().map((p) => ({ ...p })) };
    };
    run().then(
      (response) => answer(null, response),
      (error) => answer(toServiceError(error)),
    );
  };

  return {
    messages,
    snapshot,
    join,
  } as unknown as grpc.UntypedServiceImplementation;
};

/** Yields the data parts. Throws when the transfer ends without the "end" part or with a wrong checksum. */
async function* dataOf(parts: AsyncIterator<SnapshotPart>): AsyncIterable<Uint8Array> {
  let crc = 0;
  for (;;) {
    const next = await parts.next();
    const part = next.done ? undefined : next.value.part;
    if (part?.$case === "end" && part.value.crc32 === crc) return;
    if (part?.$case !== "data") throw new TswarmError("unavailable", "the snapshot transfer is incomplete");
    crc = crc32(part.value, crc);
    yield part.value;
  }
}
