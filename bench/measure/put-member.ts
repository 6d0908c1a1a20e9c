// Runs a member of a log with a put service, see put-cluster.ts.
// Usage: node put-member.ts RAFT-ID DIRECTORY PORT [DATASTORE-AS-JSON]
import { setImmediate as nextTurn } from "node:timers/promises";
import * as grpc from "@grpc/grpc-js";
import type { StateMachine } from "#control-plane/store/log/log.ts";
import { benchPeers, grpcPort, http2Port, type MemberOrder, type MemberStatus } from "./put-cluster.ts";
import { openInEtcd, openWithRaft } from "./put-logs.ts";
import { addGrpcPut, http2PutServer } from "./put-service.ts";

/** The length of a put request with a key of 16 bytes and a value of 256 bytes. */
const REQUEST_BYTES = 277;
const KEYS_PER_CHUNK = 1000;

const keyOf = (request: Buffer): string => request.toString("latin1", 2, 18);

/** A state machine that keeps the last request of each key. */
const puts = (): StateMachine => {
  let state = new Map<string, Buffer>();
  return {
    apply: (entries) => {
      for (const { data } of entries) {
        const request = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
        state.set(keyOf(request), request);
      }
    },
    restore: async (snapshot) => {
      state = new Map();
      for await (const chunk of snapshot.chunks)
        for (let at = 0; at < chunk.length; at += REQUEST_BYTES) {
          const request = Buffer.from(chunk.subarray(at, at + REQUEST_BYTES));
          state.set(keyOf(request), request);
        }
    },
    snapshot: () => {
      const all = [...state.values()];
      return (function* () {
        for (let at = 0; at < all.length; at += KEYS_PER_CHUNK) yield Buffer.concat(all.slice(at, at + KEYS_PER_CHUNK));
      })();
    },
  };
};

const [raftId, root, base] = [Number(process.argv[2]), process.argv[3]!, Number(process.argv[4])];
const datastore = process.argv[5];
let nodes = 0;
const member = { raftId, peers: benchPeers(base), stateMachine: puts(), nodes: () => nodes };
const server = new grpc.Server();
const log = await (datastore ? openInEtcd(member, JSON.parse(datastore)) : openWithRaft(member, root, server));

const propose = (request: Buffer): Promise<number> => log.propose(request);
addGrpcPut(server, propose);
const listening = Promise.withResolvers<void>();
server.bindAsync(`127.0.0.1:${grpcPort(base, raftId)}`, grpc.ServerCredentials.createInsecure(), (error) =>
  error ? listening.reject(error) : listening.resolve(),
);
await listening.promise;
await new Promise<void>((resolve) => http2PutServer(propose).listen(http2Port(base, raftId), "127.0.0.1", resolve));

process.on("message", async (order: MemberOrder) => {
  nodes = order.nodes ?? nodes;
  for (const ms of order.turns ?? []) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
    await nextTurn();
  }
  const { isLeader, term, leaderId, applied } = log.status();
  process.send!({ isLeader, term, leaderId, applied } satisfies MemberStatus);
});
process.once("SIGTERM", () => void log.stop().then(() => process.exit(0)));
process.once("disconnect", () => process.exit(0));
process.send!("up");
