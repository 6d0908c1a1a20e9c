// A raft cluster in one process for tests, with gRPC on loopback and files in a temporary folder. Its state machine is
// a list of lines.
import fs from "node:fs";
import path from "node:path";
import * as grpc from "@grpc/grpc-js";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import { freePort } from "#base/testing/free-port.ts";
import type { Committed, StateMachine } from "#control-plane/store/log/log.ts";
import { grpcTransport } from "#control-plane/store/log/raft/grpc-transport.ts";
import type { InitialMembers } from "#control-plane/store/log/raft/member-files.ts";
import { requestJoin } from "#control-plane/store/log/raft/membership-client.ts";
import type { Peer } from "#control-plane/store/log/raft/peers.ts";
import { openRaftLog, type RaftLog, type RaftLogOptions } from "#control-plane/store/log/raft/raft-log.ts";
import {
  type RaftAuthority,
  raftServiceDefinition,
  raftServiceHandlers,
} from "#control-plane/store/log/raft/raft-service.ts";
import { allowAll } from "#control-plane/store/log/raft/testing/authority.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";

export class Lines implements StateMachine {
  lines: string[] = [];
  restores = 0;

  apply(entries: readonly Extract<Committed, { kind: "entry" }>[]): void {
    for (const entry of entries) this.lines.push(Buffer.from(entry.data).toString());
  }

  async restore(snapshot: Extract<Committed, { kind: "snapshot" }>): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of snapshot.chunks) chunks.push(chunk);
    this.restores++;
    this.lines = Buffer.concat(chunks).toString().split("\n").filter(Boolean);
  }

  snapshot(): Iterable<Uint8Array> {
    const lines = this.lines.slice();
    const chunks: Buffer[] = [];
    for (let i = 0; i < lines.length; i += 100) chunks.push(Buffer.from(`${lines.slice(i, i + 100).join("\n")}\n`));
    return chunks;
  }
}

export type Member = {
  readonly raftId: number;
  readonly addr: string;
  readonly dir: string;
  log: RaftLog;
  state: Lines;
  server: grpc.Server;
  fatal: unknown;
  removed: boolean;
};

const CLUSTER = "test-cluster";
let lives = 0;
const credentials = () => grpc.credentials.createInsecure();

const listen = (server: grpc.Server, addr: string): Promise<number> =>
  new Promise((resolve, reject) =>
    server.bindAsync(addr, grpc.ServerCredentials.createInsecure(), (error, port) =>
      error ? reject(error) : resolve(port),
    ),
  );

const pickAddr = async (): Promise<string> => `127.0.0.1:${await freePort()}`;

export const waitFor = async (what: string, condition: () => boolean): Promise<void> => {
  const end = performance.now() + 120_000;
  while (!condition()) {
    if (performance.now() > end) throw new Error(`gave up waiting for ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
};

export class TestCluster {
  /** In memory: while other tests write to the disk, a sync can take longer than the election timeout. */
  readonly root = fs.mkdtempSync("/dev/shm/tswarm-raft-");
  readonly members: Member[] = [];
  #overrides: Partial<RaftLogOptions>;
  #authorityOf: (log: RaftLog) => RaftAuthority<unknown>;

  constructor(overrides: Partial<RaftLogOptions> = {}, authorityOf = (_: RaftLog): RaftAuthority<unknown> => allowAll) {
    this.#overrides = overrides;
    this.#authorityOf = authorityOf;
  }

  async bootstrap(count: number): Promise<void> {
    const peers: Peer[] = [];
    for (let raftId = 1; raftId <= count; raftId++) {
      peers.push({ raftId, nodeId: `node-${raftId}`, addr: await pickAddr() });
    }
    await Promise.all(peers.map((p) => this.#open(p.raftId, p.addr, { kind: "bootstrap", members: peers })));
  }

  async join(nodeId: string): Promise<Member> {
    const addr = await pickAddr();
    const answer = await requestJoin(this.members[0]!.addr, credentials(), { nodeId, addr });
    return this.#open(answer.raftId, addr, { kind: "join", peers: answer.peers });
  }

  async #open(raftId: number, addr: string, beginning: InitialMembers | null): Promise<Member> {
    const dir = path.join(this.root, `m${raftId}`);
    const state = new Lines();
    const member = { raftId, addr, dir, state, fatal: null, removed: false } as unknown as Member;
    member.log = await openRaftLog({
      dir,
      raftId,
      clusterId: CLUSTER,
      initialMembers: beginning,
      stateMachine: state,
      transport: grpcTransport({
        credentials: credentials(),
        clock: realClock,
        random: systemRandom,
        logger: silentLogger,
      }),
      clock: realClock,
      random: systemRandom,
      logger: silentLogger,
      tickMs: 20,
      electionTicks: 25,
      segmentBytes: 1 << 20,
      keys: testKeys(++lives),
      onFatal: (error) => {
        member.fatal = error;
      },
      onRemoved: () => {
        member.removed = true;
      },
      ...this.#overrides,
    });
    member.server = new grpc.Server();
    member.server.addService(
      raftServiceDefinition,
      raftServiceHandlers(member.log.host, this.#authorityOf(member.log)),
    );
    await listen(member.server, addr);
    this.members.push(member);
    this.members.sort((a, b) => a.raftId - b.raftId);
    return member;
  }

  /** Ends the member like a crash. */
  kill(member: Member): void {
    member.log.abandon();
    member.server.forceShutdown();
    this.members.splice(this.members.indexOf(member), 1);
  }

  restart(member: Member): Promise<Member> {
    return this.#open(member.raftId, member.addr, null);
  }

  async leader(): Promise<Member> {
    const find = () => this.members.find((m) => m.log.status().isLeader);
    await waitFor("a leader", () => find() !== undefined);
    return find()!;
  }

  async followers(): Promise<Member[]> {
    const leader = await this.leader();
    return this.members.filter((m) => m !== leader);
  }

  async end(): Promise<void> {
    for (const member of [...this.members]) this.kill(member);
    await new Promise((resolve) => setTimeout(resolve, 50));
    fs.rmSync(this.root, { recursive: true, force: true });
  }
}
