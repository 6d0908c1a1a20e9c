import fs from "node:fs";
import path from "node:path";
import * as grpc from "@grpc/grpc-js";
import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { realClock, systemRandom } from "#base/node/system.ts";
import type { Disk } from "#control-plane/store/log/raft/disk.ts";
import { grpcTransport } from "#control-plane/store/log/raft/grpc-transport.ts";
import { readRaftIdentity } from "#control-plane/store/log/raft/member-files.ts";
import { nodeDisk } from "#control-plane/store/log/raft/node-disk.ts";
import type { RaftLog, RaftLogOptions } from "#control-plane/store/log/raft/raft-log.ts";
import type { RaftAuthority } from "#control-plane/store/log/raft/raft-service.ts";
import { allowAll } from "#control-plane/store/log/raft/testing/authority.ts";
import { type Member, TestCluster, waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import { testKeys } from "#control-plane/store/log/raft/testing/keys.ts";
import type { ConnectTransport, RaftTransport } from "#control-plane/store/log/raft/transport.ts";
import { openWal } from "#control-plane/store/log/raft/wal.ts";
import type { Message } from "#control-plane/store/log/raft-algorithm/types.ts";

const bytes = (text: string) => Buffer.from(text);

const proposeMany = (member: Member, from: number, count: number): Promise<number[]> =>
  Promise.all(Array.from({ length: count }, (_, i) => member.log.propose(bytes(`line ${from + i}`))));

const codeOf = async (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => "resolved",
    (error) => (error instanceof TswarmError ? error.code : String(error)),
  );

describe("three members over gRPC", () => {
  let cluster: TestCluster;
  const begin = async (count: number, overrides: Partial<RaftLogOptions> = {}) => {
    cluster = new TestCluster(overrides);
    await cluster.bootstrap(count);
  };
  const sameState = (lines: number) =>
    waitFor(`${lines} lines on all`, () => cluster.members.every((m) => m.state.lines.length === lines));

  afterEach(async () => {
    const failed = cluster.members.filter((m) => m.fatal !== null);
    await cluster.end();
    expect(failed.map((m) => m.fatal)).to.deep.equal([]);
  });

  it("commits 1,000 proposals in the same order on all members", async () => {
    await begin(3);
    const leader = await cluster.leader();
    const indexes = await proposeMany(leader, 0, 1000);
    expect(indexes).to.deep.equal([...indexes].sort((a, b) => a - b));
    expect(new Set(indexes).size).to.equal(1000);
    await sameState(1000);
    for (const m of cluster.members) expect(m.state.lines).to.deep.equal(leader.state.lines);
    expect(leader.state.lines[999]).to.equal("line 999");
  });

  it("refuses proposals on a follower and names the leader", async () => {
    await begin(3);
    const leader = await cluster.leader();
    const [follower] = await cluster.followers();
    await waitFor("the follower to know", () => follower!.log.status().leaderId === leader.raftId);
    const error = await follower!.log.propose(bytes("x")).catch((e) => e);
    expect(error.code).to.equal("not_leader");
    expect(error.leaderAddr).to.equal(leader.addr);
  });

  it("switches to connections with a new certificate without an election", async () => {
    const renewers = new Set<() => Promise<void>>();
    const transport = grpcTransport({
      credentials: grpc.credentials.createInsecure(),
      clock: realClock,
      random: systemRandom,
      logger: silentLogger,
      renewers,
    });
    await begin(3, { transport });
    const leader = await cluster.leader();
    await proposeMany(leader, 0, 10);
    await sameState(10);
    const { term } = leader.log.status();
    expect(renewers).to.have.length(6);
    for (let i = 0; i < 5; i++) await Promise.all([...renewers].map((renew) => renew()));
    await proposeMany(leader, 10, 10);
    await sameState(20);
    expect(leader.log.status()).to.include({ term, isLeader: true });
  });

  it("always reports members that answer as reachable", async () => {
    // On a busy machine, this process can stand still for some hundred milliseconds. The members get 2 s to answer.
    await begin(3, { tickMs: 100, electionTicks: 10 });
    const leader = await cluster.leader();
    await proposeMany(leader, 0, 10);
    const missed = new Set<number>();
    // Takes several election timeouts, because raft resets its own record of active members after each of them.
    for (let i = 0; i < 600; i++) {
      for (const { raftId, reachable } of leader.log.status().members) if (!reachable) missed.add(raftId);
      await new Promise((resolve) => setTimeout(resolve, 5));
    }
    expect([...missed]).to.deep.equal([]);
  });

  it("restarts a killed member from its own log", async () => {
    await begin(3);
    const leader = await cluster.leader();
    await proposeMany(leader, 0, 300);
    const [victim] = await cluster.followers();
    cluster.kill(victim!);
    await proposeMany(leader, 300, 300);
    const back = await cluster.restart(victim!);
    await sameState(600);
    expect(back.state.lines).to.deep.equal(leader.state.lines);
    expect(back.state.restores).to.equal(0);
  });

  it("sends a snapshot to a member that is far behind, which can restart from it", async () => {
    await begin(3, { snapshotEvery: 200, keepEntries: 10 });
    const leader = await cluster.leader();
    await proposeMany(leader, 0, 100);
    const [victim] = await cluster.followers();
    cluster.kill(victim!);
    for (let i = 0; i < 6; i++) await proposeMany(leader, 100 + i * 150, 150);
    const back = await cluster.restart(victim!);
    await sameState(1000);
    // There may be more than one, if the leader wrote another snapshot meanwhile.
    expect(back.state.restores).to.be.greaterThan(0);
    cluster.kill(back);
    const again = await cluster.restart(victim!);
    await proposeMany(leader, 1000, 50);
    await sameState(1050);
    expect(again.state.lines).to.deep.equal(leader.state.lines);
  });

  it("resumes an interrupted snapshot transfer", async () => {
    const offsets: number[] = [];
    let breaks = 2;
    const transport: ConnectTransport = (host) => {
      const real = grpcTransport({
        credentials: grpc.credentials.createInsecure(),
        clock: realClock,
        random: systemRandom,
        logger: silentLogger,
      })(host);
      const sendSnapshot: RaftTransport["sendSnapshot"] = (to, term, meta, pieces) =>
        real.sendSnapshot(to, term, meta, async function* (offset) {
          offsets.push(offset);
          let sent = 0;
          for await (const piece of pieces(offset)) {
            if (sent > 700_000 && breaks > 0) {
              breaks--;
              // Data in flight would be lost with the connection, so wait until it has arrived.
              await new Promise((resolve) => setTimeout(resolve, 500));
              throw new Error("the connection broke");
            }
            yield piece;
            sent += piece.length;
          }
        });
      return { ...real, sendSnapshot };
    };
    await begin(3, { transport, snapshotEvery: 40, keepEntries: 5 });
    const [victim] = await cluster.followers();
    cluster.kill(victim!);
    const leader = await cluster.leader();
    for (let i = 0; i < 43; i++) await leader.log.propose(Buffer.alloc(60_000, 97 + (i % 26)));
    const back = await cluster.restart(victim!);
    await sameState(43);
    expect(back.state.lines).to.deep.equal(leader.state.lines);
    expect(offsets).to.have.length(3);
    expect(offsets[0]).to.equal(0);
    expect(offsets[1]).to.be.greaterThan(400_000);
    expect(offsets[2]).to.be.greaterThan(offsets[1]! + 400_000);
  });

  it("elects a new leader when the leader is killed, without losing acknowledged entries", async () => {
    await begin(3);
    const first = await cluster.leader();
    await proposeMany(first, 0, 200);
    const pending = Promise.all(Array.from({ length: 20 }, (_, i) => codeOf(first.log.propose(bytes(`late ${i}`)))));
    await new Promise((resolve) => setImmediate(resolve));
    cluster.kill(first);
    for (const code of await pending) expect(code).to.be.oneOf(["resolved", "unknown_outcome", "unavailable"]);
    const second = await cluster.leader();
    await second.log.propose(bytes("after"));
    expect(second.state.lines.slice(0, 200)).to.deep.equal(Array.from({ length: 200 }, (_, i) => `line ${i}`));
    await cluster.restart(first);
    await sameState(second.state.lines.length);
  });

  it("starts an election without waiting for the timeout when the connection to the leader breaks", async () => {
    let tickMs = 2;
    let ticks = 0;
    const after: Clock["after"] = (ms, run) => {
      if (ms === 2) ticks++;
      return realClock.after(ms === 2 ? tickMs : ms, run);
    };
    const clock: Clock = { ...realClock, after };
    await begin(3, { clock, tickMs: 2, electionTicks: 400, heartbeatTicks: 1 });
    await cluster.leader();
    tickMs = 100;
    const first = await cluster.leader();
    await proposeMany(first, 0, 10);
    await sameState(10);
    ticks = 0;
    cluster.kill(first);
    await cluster.leader();
    expect(ticks, "the ticks of both members together").to.be.below(400);
  });

  it("transfers leadership", async () => {
    await begin(3);
    const first = await cluster.leader();
    await proposeMany(first, 0, 10);
    const [target] = await cluster.followers();
    await first.log.transferLeadership(target!.raftId);
    await waitFor("the new leader", () => target!.log.status().isLeader);
    await target!.log.propose(bytes("x"));
    expect(await codeOf(first.log.propose(bytes("y")))).to.equal("not_leader");
  });

  it("transfers leadership before it stops", async () => {
    await begin(3);
    const first = await cluster.leader();
    await proposeMany(first, 0, 10);
    await first.log.stop();
    expect(cluster.members.some((m) => m !== first && m.log.status().isLeader)).to.equal(true);
    expect(await codeOf(first.log.propose(bytes("x")))).to.equal("unavailable");
  });

  it("reads everything acknowledged before a read barrier, on any member", async () => {
    await begin(3);
    const leader = await cluster.leader();
    for (let round = 0; round < 20; round++) {
      await leader.log.propose(bytes(`r${round}`));
      const reader = cluster.members[round % 3]!;
      await reader.log.readBarrier();
      expect(reader.state.lines).to.include(`r${round}`);
    }
  });

  it("rejects a read barrier without a majority", async () => {
    await begin(3);
    const leader = await cluster.leader();
    await leader.log.propose(bytes("x"));
    for (const m of await cluster.followers()) cluster.kill(m);
    expect(await codeOf(leader.log.readBarrier())).to.equal("unavailable");
    expect(leader.log.status().isLeader).to.equal(false);
  });

  it("adds members as learners, promotes them to voters, and removes them", async () => {
    await begin(1, { snapshotEvery: 100, keepEntries: 10 });
    const first = await cluster.leader();
    await proposeMany(first, 0, 150);
    await proposeMany(first, 150, 150);
    await cluster.join("node-b");
    await cluster.join("node-c");
    const voters = (m: Member) => m.log.status().members.filter((x) => x.voter).length;
    await waitFor("three voters everywhere", () => cluster.members.every((m) => voters(m) === 3));
    await sameState(300);
    const leader = await cluster.leader();
    const victim = cluster.members.find((m) => m !== leader)!;
    await leader.log.removeMember(victim.raftId);
    await waitFor("the removed one to hear of it", () => victim.removed);
    cluster.kill(victim);
    await proposeMany(leader, 300, 10);
    await sameState(310);
    expect(leader.log.status().members.map((m) => m.raftId)).to.not.include(victim.raftId);
    const other = cluster.members.find((m) => m !== leader)!;
    await waitFor("the other one to know the leader", () => other.log.status().leaderId === leader.raftId);
    const follower = await codeOf(other.log.removeMember(leader.raftId));
    expect(follower).to.equal("not_leader");
  });

  it("adds a member while the leader is newer than the newest snapshot", async () => {
    // Managers refuse messages of a node that they know under another member id. Here all unknown ids are refused.
    const onlyKnown = (log: RaftLog): RaftAuthority<unknown> => ({
      ...allowAll,
      authorizeMember(_, raftId) {
        if (!log.host.peers().some((peer) => peer.raftId === raftId)) throw new TswarmError("forbidden", `${raftId}`);
        return undefined;
      },
    });
    cluster = new TestCluster({ snapshotEvery: 100, keepEntries: 10 }, onlyKnown);
    await cluster.bootstrap(1);
    const first = await cluster.leader();
    await proposeMany(first, 0, 110);
    await waitFor("a snapshot", () => fs.readdirSync(path.join(first.dir, "snap")).length > 0);
    const voters = (m: Member) => m.log.status().members.filter((x) => x.voter).length;
    const second = await cluster.join("node-b");
    await waitFor("two voters", () => cluster.members.every((m) => voters(m) === 2));
    await first.log.transferLeadership(second.raftId);
    await waitFor("the new leader", () => second.log.status().isLeader);
    // The snapshot that this member gets does not contain the address of the leader.
    const third = await cluster.join("node-c");
    await waitFor("three voters", () => cluster.members.every((m) => voters(m) === 3));
    expect(third.state.restores).to.be.greaterThan(0);
    await sameState(110);
  });

  it("brings a member up to date that was away while the leader left and joined again", async () => {
    const withAddress = (log: RaftLog): RaftAuthority<unknown> => ({
      ...allowAll,
      authorizeMember(_, raftId) {
        const isKnown = log.host.peers().some((peer) => peer.raftId === raftId);
        const sender = cluster.members.find((member) => member.raftId === raftId);
        return isKnown || sender === undefined ? undefined : { raftId, nodeId: "node-b", addr: sender.addr };
      },
    });
    cluster = new TestCluster({}, withAddress);
    await cluster.bootstrap(3);
    const first = await cluster.leader();
    await proposeMany(first, 0, 10);
    const [away, leaving] = await cluster.followers();
    cluster.kill(away!);
    await proposeMany(first, 10, 10);
    const again = await cluster.join("node-b");
    await waitFor("the new voter", () => first.log.status().members.some((m) => m.raftId === 4 && m.voter));
    await first.log.removeMember(leaving!.raftId);
    await waitFor("all to know it", () => again.log.status().members.every((m) => m.raftId !== leaving!.raftId));
    await first.log.transferLeadership(again.raftId);
    await waitFor("the new leader", () => again.log.status().isLeader);
    for (const member of [leaving!, first]) cluster.kill(member);
    const back = await cluster.restart(away!);
    // The new leader needs the answers of the one that was away. It may lose an election first.
    for (const end = Date.now() + 120_000; (await codeOf(again.log.propose(bytes("x")))) !== "resolved";) {
      expect(Date.now()).to.be.lessThan(end);
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    await waitFor("the same state", () => back.state.lines.join() === again.state.lines.join());
  });

  it("tells a member of its removal even if it applied the removal itself", async () => {
    const disk: Disk = {
      ...nodeDisk,
      open: (file, mode) => {
        const real = nodeDisk.open(file, mode);
        // The leader applies the removal after a sync. During this time its heartbeats tell the member of the commit.
        return { ...real, sync: () => new Promise((resolve) => setTimeout(resolve, 100)).then(real.sync) };
      },
    };
    await begin(3, { disk, electionTicks: 100 });
    const leader = await cluster.leader();
    const victim = cluster.members.find((m) => m !== leader)!;
    await leader.log.removeMember(victim.raftId);
    await waitFor("the removed one to hear of it", () => victim.removed);
  });

  it("does not promote a learner that lacks few but large entries", async () => {
    const held: Message[] = [];
    let holds = true;
    let hasFirst = false;
    let heartbeats = 0;
    const isHeld = (m: Message): boolean => {
      if (m.kind === "heartbeat") heartbeats++;
      if (m.kind !== "append" || !holds) return false;
      if (hasFirst) return true;
      hasFirst = m.entries.length > 0;
      return false;
    };
    let release = () => {};
    const transport: ConnectTransport = (host) => {
      const real = grpcTransport({
        credentials: grpc.credentials.createInsecure(),
        clock: realClock,
        random: systemRandom,
        logger: silentLogger,
      })(host);
      if (host.raftId !== 1) return real;
      release = () => {
        holds = false;
        for (const message of held) real.send(message.to, [message]);
      };
      const send: RaftTransport["send"] = (to, messages) => {
        const passed = messages.filter((m) => !isHeld(m) || held.push(m) === 0);
        if (passed.length > 0) real.send(to, passed);
      };
      return { ...real, send };
    };
    await begin(1, { transport });
    const first = await cluster.leader();
    await Promise.all(Array.from({ length: 20 }, () => first.log.propose(Buffer.alloc(200_000, 97))));
    const joined = await cluster.join("node-b");
    const asSeen = () => first.log.status().members.find((m) => m.raftId === joined.raftId)!;
    await waitFor("the first entries to arrive", () => asSeen().match > 0);
    const before = heartbeats;
    await waitFor("some ticks", () => heartbeats > before + 5);
    expect(asSeen().voter).to.equal(false);
    release();
    await waitFor("the vote", () => asSeen().voter);
    await sameState(20);
  });

  it("remembers the removal of the second member after a crash, and leads alone", async () => {
    await begin(2);
    const leader = await cluster.leader();
    const other = cluster.members.find((m) => m !== leader)!;
    await leader.log.removeMember(other.raftId);
    for (const member of [leader, other]) cluster.kill(member);
    const back = await cluster.restart(leader);
    await waitFor("a leader", () => back.log.status().isLeader);
    await back.log.propose(bytes("x"));
  });

  it("refuses to remove a member when the remaining ones would have no majority", async () => {
    await begin(3);
    const leader = await cluster.leader();
    await leader.log.propose(bytes("x"));
    const [a, b] = await cluster.followers();
    cluster.kill(a!);
    await waitFor("the leader to miss it", () => leader.log.status().members.some((m) => !m.reachable));
    expect(await codeOf(leader.log.removeMember(b!.raftId))).to.equal("conflict");
    await leader.log.removeMember(a!.raftId);
    await leader.log.propose(bytes("y"));
  });

  it("falls back to the previous snapshot when the newest is damaged", async () => {
    await begin(1, { snapshotEvery: 100, keepEntries: 10 });
    const only = await cluster.leader();
    const snapshots = () => fs.readdirSync(path.join(only.dir, "snap")).filter((n) => n.endsWith(".snap"));
    for (let i = 0; i < 40; i++) await proposeMany(only, i * 10, 10);
    await waitFor("snapshots", () => snapshots().length === 2);
    cluster.kill(only);
    const newest = path.join(only.dir, "snap", snapshots().sort().at(-1)!);
    fs.truncateSync(newest, fs.statSync(newest).size - 3);
    const back = await cluster.restart(only);
    await waitFor("all lines", () => back.state.lines.length === 400);
    expect(back.state.lines[399]).to.equal("line 399");
  });

  it("accepts bursts of large proposals, and refuses empty and too large ones", async () => {
    // On a busy machine this takes longer than the usual election timeout of these tests.
    await begin(3, { electionTicks: 100 });
    const leader = await cluster.leader();
    const large = Array.from({ length: 40 }, (_, i) => leader.log.propose(Buffer.alloc(200_000, 97 + (i % 26))));
    await Promise.all([...large, leader.log.propose(Buffer.alloc(2 << 20, 98))]);
    await sameState(41);
    expect(await codeOf(leader.log.propose(Buffer.alloc((2 << 20) + 1)))).to.equal("invalid");
    expect(() => leader.log.propose(Buffer.alloc(0))).to.throw("an entry must have data");
  });

  it("completes the setup of a folder when the first start was interrupted", async () => {
    cluster = new TestCluster();
    const walOptions = { disk: nodeDisk, segmentBytes: 1 << 20, logger: silentLogger, keys: testKeys() };
    const identity = { raftId: 1, clusterId: "test-cluster" };
    const { wal } = await openWal({ ...walOptions, dir: path.join(cluster.root, "m1", "wal") }, identity);
    await wal.close();
    await cluster.bootstrap(1);
    await (await cluster.leader()).log.propose(bytes("x"));
  });

  it("stops and reports the error when the disk fails", async () => {
    let broken = false;
    const disk: Disk = {
      ...nodeDisk,
      open: (file, mode) => {
        const real = nodeDisk.open(file, mode);
        return { ...real, sync: () => (broken ? Promise.reject(new Error("EIO")) : real.sync()) };
      },
    };
    await begin(1, { disk });
    const only = await cluster.leader();
    await only.log.propose(bytes("before"));
    broken = true;
    expect(await codeOf(only.log.propose(bytes("x")))).to.equal("unknown_outcome");
    expect((only.fatal as Error).message).to.equal("EIO");
    expect(await codeOf(only.log.propose(bytes("y")))).to.equal("unavailable");
    expect(await codeOf(only.log.readBarrier())).to.equal("unavailable");
    only.fatal = null;
  });

  it("transfers leadership when its disk is full, and catches up when there is space again", async () => {
    const full = new Set<string>();
    const noSpace = () => Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
    const isFull = (file: string) => [...full].some((dir) => file.startsWith(dir));
    const disk: Disk = {
      ...nodeDisk,
      open: (file, mode) => {
        if (mode === "create" && isFull(file)) throw noSpace();
        const real = nodeDisk.open(file, mode);
        return { ...real, fillTo: (size) => (isFull(file) ? Promise.reject(noSpace()) : real.fillTo(size)) };
      },
    };
    await begin(3, { disk, segmentBytes: 1 << 16, snapshotEvery: 50, keepEntries: 10 });
    const first = await cluster.leader();
    await proposeMany(first, 0, 10);
    full.add(first.dir);
    let acknowledged = 10;
    // Writes seven segments, more than the full disk has allocated.
    while (acknowledged < 150) {
      const leader = await cluster.leader();
      const error = await leader.log.propose(Buffer.alloc(3000, 97)).catch((e) => e);
      if (error instanceof Error) {
        expect((error as TswarmError).code).to.be.oneOf(["unavailable", "not_leader", "unknown_outcome"]);
        await new Promise((resolve) => setTimeout(resolve, 5));
      } else acknowledged++;
    }
    const second = await cluster.leader();
    expect(second).to.not.equal(first);
    expect(first.log.health().problem).to.match(/disk of manager node-. is full: 1 MiB are needed/);
    expect(second.log.health().problem).to.equal("");
    full.clear();
    await waitFor("the first one to catch up", () => first.state.lines.length === second.state.lines.length);
    expect(first.log.health().problem).to.equal("");
    expect(first.state.lines.length).to.be.at.least(acknowledged);
    await first.log.stop();
  });

  it("refuses proposals but still reads when the disk of the only member is full", async () => {
    let full = false;
    const disk: Disk = {
      ...nodeDisk,
      open: (file, mode) => {
        const real = nodeDisk.open(file, mode);
        const noSpace = Object.assign(new Error("no space left on device"), { code: "ENOSPC" });
        return { ...real, fillTo: (size) => (full ? Promise.reject(noSpace) : real.fillTo(size)) };
      },
    };
    await begin(1, { disk, segmentBytes: 1 << 16 });
    const only = await cluster.leader();
    full = true;
    const codes = new Set<string>();
    for (let i = 0; i < 40; i++) codes.add(await codeOf(only.log.propose(Buffer.alloc(3000, 97))));
    expect([...codes]).to.deep.equal(["resolved", "unavailable"]);
    const error = await only.log.propose(bytes("x")).catch((e) => e);
    expect(error.message).to.match(/disk of manager node-1 is full/);
    await only.log.readBarrier();
    full = false;
    await waitFor("room", () => only.log.health().problem === "");
    full = true;
    cluster.kill(only);
    const refused = await cluster.restart(only).catch((e) => e);
    expect(refused.message).to.match(/the disk is full: 1 MiB are needed for the log in/);
    full = false;
    await cluster.restart(only);
    await (await cluster.leader()).log.propose(bytes("again"));
    expect((await cluster.leader()).state.lines.at(-1)).to.equal("again");
  });

  it("refuses to add a node again that already has log entries", async () => {
    await begin(1);
    await cluster.leader();
    const member = await cluster.join("node-b");
    await waitFor("a second voter", () => cluster.members[0]!.log.status().members.every((m) => m.voter));
    expect(await codeOf(cluster.join("node-b"))).to.equal("conflict");
    expect(readRaftIdentity(member.dir)).to.include({ raftId: 2, clusterId: "test-cluster" });
  });

  it("refuses to open a folder that is in use", async () => {
    await begin(1);
    const [only] = cluster.members;
    expect(await codeOf(cluster.restart(only!))).to.equal("conflict");
    cluster.kill(only!);
    expect(await codeOf(cluster.restart(only!))).to.equal("resolved");
  });
});
