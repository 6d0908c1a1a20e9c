// The raft transport over gRPC: one long-lived stream to each member, and a separate stream for each snapshot.
import { crc32 } from "node:zlib";
import * as grpc from "@grpc/grpc-js";
import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import { groupsOf } from "#control-plane/store/log/raft/byte-codec.ts";
import type { Frame } from "#control-plane/store/log/raft/frame-codec.ts";
import { encodeMessage } from "#control-plane/store/log/raft/message-codec.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import {
  REMOVED,
  raftServiceDefinition,
  SNAPSHOT_OFFSET,
  SNAPSHOT_RESUMES,
} from "#control-plane/store/log/raft/raft-service.ts";
import type { ConnectTransport, SnapshotPieces, TransportHost } from "#control-plane/store/log/raft/transport.ts";
import type { Message, SnapshotMeta } from "#control-plane/store/log/raft-algorithm/types.ts";
import { SnapshotPart, type SnapshotReceived } from "#proto/gen/raft.ts";
import { MANAGER_SERVER_NAME } from "#proto/rpc/client.ts";
import { NO_PROXY } from "#proto/rpc/no-proxy.ts";

export type GrpcTransportOptions = {
  readonly credentials: grpc.ChannelCredentials;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /**
   * Each connection adds a function here that the owner calls after a renewal of the certificate in `credentials`. The
   * function never rejects.
   */
  readonly renewers?: Set<() => Promise<void>>;
};

const CHANNEL: grpc.ChannelOptions = {
  ...NO_PROXY,
  ...MANAGER_SERVER_NAME,
  // Detects a broken connection within seconds. TCP alone would retransmit for minutes, and recover as slowly.
  // A lost connection to the leader starts an election, so the timeout is as long as a busy leader may be silent.
  "grpc.keepalive_time_ms": 1000,
  "grpc.keepalive_timeout_ms": 4000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1000,
  "grpc.use_local_subchannel_pool": 1,
};
const BACKOFF = { firstMs: 50, longestMs: 1000 };
/** TCP retries a connection attempt with growing delays. After this time a new attempt replaces it. */
const CONNECT_MS = 3000;
/** Frames queued for a slow member. Further ones are dropped; raft repeats what is lost. */
const MAX_WAITING_FRAMES = 256;
/**
 * A frame is larger only if a single message is. gRPC servers accept 4 MiB by default, which is enough for an append
 * with the largest possible proposal.
 */
const MAX_FRAME_BYTES = 1 << 20;

export const grpcTransport =
  (options: GrpcTransportOptions): ConnectTransport =>
  (host) => {
    const links = new Map<number, PeerLink>();
    return {
      send: (to, messages) => {
        const link = links.get(to);
        if (link === undefined) host.unreachable(to);
        else link.send(messages);
      },
      sendSnapshot: async (to, term, meta, pieces) => {
        const link = links.get(to);
        if (link === undefined) throw new TswarmError("unavailable", `the address of member ${to} is not known`);
        await link.sendSnapshot(term, meta, pieces);
      },
      setPeers: (peers) => {
        for (const [id, link] of links) {
          if (peers.some((p) => p.raftId === id && p.addr === link.peer.addr)) continue;
          link.close();
          links.delete(id);
        }
        for (const peer of peers) {
          if (!links.has(peer.raftId)) links.set(peer.raftId, new PeerLink(peer, host, options));
        }
      },
      peerConnected: (id) => links.get(id)?.connectNow(),
      close: () => {
        for (const link of links.values()) link.close();
        links.clear();
      },
    };
  };

/** The connection to one member, which is renewed when it breaks. */
class PeerLink {
  readonly peer: Peer;
  #host: TransportHost;
  #options: GrpcTransportOptions;
  #client: grpc.Client;
  #stream: grpc.ClientDuplexStream<Frame, null> | null = null;
  #waitingFrames = 0;
  readonly #backoff = createBackoff(BACKOFF);
  #cancelRetry: () => void = () => {};
  #closed = false;

  constructor(peer: Peer, host: TransportHost, options: GrpcTransportOptions) {
    this.peer = peer;
    this.#host = host;
    this.#options = options;
    this.#client = this.#connect();
    options.renewers?.add(this.#renew);
  }

  /**
   * Switches to a connection with the newest certificate. The old one is closed only after the peer has accepted the
   * new one, because followers start an election as soon as they lose the connection to their leader.
   */
  #renew = async (): Promise<void> => {
    const [client, stream] = [this.#client, this.#stream];
    if (stream === null) return this.#reconnect();
    const next = new grpc.Client(this.peer.addr, this.#options.credentials, CHANNEL);
    const error = await new Promise((resolve) => next.waitForReady(Date.now() + CONNECT_MS, resolve));
    if (error !== undefined || this.#closed || this.#stream !== stream) return next.close();
    this.#client = next;
    this.#waitingFrames = 0;
    const accepted = this.#open();
    // The peer accepts a stream with its first frame, so this sends one without messages.
    this.#write(this.#stream!, []);
    await accepted;
    stream.end();
    client.close();
  };

  #connect(): grpc.Client {
    const client = new grpc.Client(this.peer.addr, this.#options.credentials, CHANNEL);
    client.waitForReady(Date.now() + CONNECT_MS, (error) => {
      if (this.#closed || client !== this.#client) return;
      if (error === undefined) void this.#open();
      else this.#reconnect();
    });
    return client;
  }

  /** Connects now instead of waiting for the next attempt. */
  connectNow(): void {
    if (this.#stream === null) this.#reconnect();
  }

  #reconnect(): void {
    this.#cancelRetry();
    this.#client.close();
    this.#client = this.#connect();
  }

  /** Opens the stream for messages. Resolves when the peer has accepted it or it has ended. */
  #open(): Promise<void> {
    const { path, requestSerialize, responseDeserialize } = raftServiceDefinition.messages;
    const stream = this.#client.makeBidiStreamRequest<Frame, null>(path, requestSerialize, responseDeserialize);
    this.#stream = stream;
    stream.on("data", () => {});
    stream.on("metadata", () => {
      this.#backoff.reset();
    });
    stream.on("error", (error: grpc.ServiceError) => this.#onStreamClosed(stream, error));
    stream.on("end", () => this.#onStreamClosed(stream, null));
    return new Promise((resolve) => {
      for (const event of ["metadata", "error", "end"]) stream.once(event, () => resolve());
    });
  }

  #onStreamClosed(stream: grpc.ClientDuplexStream<Frame, null>, error: grpc.ServiceError | null): void {
    if (this.#closed || this.#stream !== stream) return;
    this.#stream = null;
    this.#waitingFrames = 0;
    this.#host.unreachable(this.peer.raftId);
    this.#host.peerLost(this.peer.raftId);
    this.#options.logger.debug("lost the connection to a manager", { peer: this.peer, error: error?.message });
    if (error?.metadata?.get(REMOVED).length) this.#host.removedByOthers();
    // Jitter keeps all members from reconnecting to a restarted one at the same moment.
    const wait = this.#backoff.next() * (0.5 + this.#options.random.float());
    this.#cancelRetry = this.#options.clock.after(wait, () => this.#reconnect());
  }

  send(messages: readonly Message[]): void {
    const stream = this.#stream;
    if (stream === null || this.#waitingFrames >= MAX_WAITING_FRAMES) {
      this.#host.unreachable(this.peer.raftId);
      return;
    }
    if (messages.length === 0) this.#write(stream, []);
    for (const frame of groupsOf(messages.map(encodeMessage), MAX_FRAME_BYTES)) this.#write(stream, frame);
  }

  #write(stream: grpc.ClientDuplexStream<Frame, null>, messages: Buffer[]): void {
    const { clusterId, raftId } = this.#host;
    this.#waitingFrames++;
    stream.write({ clusterId, from: raftId, to: this.peer.raftId, messages }, () => {
      if (this.#stream === stream) this.#waitingFrames--;
    });
  }

  async sendSnapshot(term: number, meta: SnapshotMeta, pieces: SnapshotPieces): Promise<void> {
    const { path, requestSerialize, responseDeserialize } = raftServiceDefinition.snapshot;
    const done = Promise.withResolvers<void>();
    // The call may fail while a piece is being read. The promise is awaited at the end, so this avoids an unhandled
    // rejection.
    const ended = done.promise.catch(() => {});
    let failed = false;
    const metadata = new grpc.Metadata();
    metadata.set(SNAPSHOT_RESUMES, "1");
    const call = this.#client.makeClientStreamRequest<SnapshotPart, SnapshotReceived>(
      path,
      requestSerialize,
      responseDeserialize,
      metadata,
      (error) => {
        failed = error !== null;
        error === null ? done.resolve() : done.reject(error);
      },
    );
    const offset = new Promise<number>((resolve) => {
      call.on("metadata", (answer: grpc.Metadata) => resolve(Number(answer.get(SNAPSHOT_OFFSET)[0] ?? 0)));
      void ended.then(() => resolve(0));
    });
    const write = (part: SnapshotPart["part"]): Promise<void> =>
      new Promise((resolve) => {
        call.write({ part }, () => resolve());
        // A broken call never confirms a write.
        void ended.then(resolve);
      });
    const { clusterId, raftId } = this.#host;
    const start = { clusterId, from: raftId, to: this.peer.raftId, term, index: meta.index, snapshotTerm: meta.term };
    await write(SnapshotPart.fromPartial({ part: { $case: "start", value: start } }).part);
    try {
      let crc = 0;
      for await (const piece of pieces(await offset)) {
        if (failed) break;
        crc = crc32(piece, crc);
        await write({ $case: "data", value: Buffer.from(piece) });
      }
      call.write({ part: { $case: "end", value: { crc32: crc } } });
      call.end();
    } catch (error) {
      call.cancel();
      throw error;
    }
    await done.promise;
  }

  close(): void {
    this.#closed = true;
    this.#options.renewers?.delete(this.#renew);
    this.#cancelRetry();
    this.#stream?.cancel();
    this.#client.close();
  }
}
