// What log.ts promises, for each implementation.
import { expect } from "chai";
import { TestEtcd } from "#control-plane/store/log/etcd/testing/etcd-server.ts";
import { type Manager, TestManagers } from "#control-plane/store/log/etcd/testing/managers.ts";
import { Lines, TestCluster, waitFor } from "#control-plane/store/log/raft/testing/cluster.ts";
import { MAX_PROPOSAL_BYTES } from "./limits.ts";
import { failure, numbered, read, write } from "./testing/calls.ts";
import { createMemoryLog } from "./testing/memory-log.ts";

const SNAPSHOT_EVERY = 50;

const inMemory = () => {
  const state = new Lines();
  const member = { log: createMemoryLog(state), state };
  return { members: [member], bootstrap() {}, leader: () => member, end() {} };
};

let cluster: TestManagers;
let leader: Manager;
let followers: Manager[];

const withMembers = (create, count: number) => {
  beforeEach(async () => {
    cluster = create();
    await cluster.bootstrap(count);
    leader = await cluster.leader();
    followers = cluster.members.filter((member) => member !== leader);
    await Promise.all(cluster.members.map(read));
  });
  afterEach(() => cluster.end());
};

const ofOneMember = (create) => {
  withMembers(create, 1);

  it("applies concurrent proposals once, in order, and before they resolve", async () => {
    const indexes = await write(leader, numbered(500));
    expect(leader.state.lines).to.deep.equal(numbered(500));
    expect(indexes).to.deep.equal(indexes.map((_, i) => indexes[0] + i));
    expect(leader.log.status()).to.include({ commit: indexes.at(-1), applied: indexes.at(-1) });
    expect(leader.log.health()).to.include({ lastIndex: indexes.at(-1), pending: 0, problem: "", role: "leader" });
  });

  it("refuses an entry above the limit, and accepts one at it", async () => {
    expect(await failure(write(leader, ["x".repeat(MAX_PROPOSAL_BYTES + 1)]))).to.include({ code: "invalid" });
    await write(leader, ["x".repeat(MAX_PROPOSAL_BYTES)]);
    expect((await read(leader)).map((line) => line.length)).to.deep.equal([MAX_PROPOSAL_BYTES]);
  });

  it("reports changes of the members, keeps the id of one that moves, and never reuses one", async () => {
    const { log } = leader;
    const seen = new Set();
    const unsubscribe = log.onStatus(({ members }) => seen.add(members[1]?.addr));
    const id = await log.addMember("other", "127.0.0.1:1");
    expect(await log.addMember("other", "127.0.0.1:2")).to.equal(id);
    await log.removeMember(id);
    expect(log.status().members).to.have.length(1);
    unsubscribe();
    expect(await log.addMember("other", "127.0.0.1:3")).to.be.above(id);
    expect([...seen]).to.deep.equal([undefined, "127.0.0.1:1", "127.0.0.1:2"]);
  });

  it("refuses to remove an unknown member, or the last one", async () => {
    expect(await failure(leader.log.removeMember(99))).to.include({ code: "not_found" });
    expect(await failure(leader.log.removeMember(1))).to.include({ code: "conflict" });
  });

  it("refuses everything after it was stopped", async () => {
    await leader.log.stop();
    expect(await failure(write(leader, ["late"]))).to.include({ code: "unavailable" });
    expect(await failure(read(leader))).to.include({ code: "unavailable" });
  });
};

const ofSeveralMembers = (create) => {
  withMembers(create, 3);

  it("shows every acknowledged entry after a follower's barrier", async () => {
    for (const line of [...numbered(20), "x".repeat(MAX_PROPOSAL_BYTES)]) {
      await write(leader, [line]);
      for (const follower of followers) expect((await read(follower)).at(-1)).to.equal(line);
    }
  });

  it("applies entries on followers without a barrier, and refers their writers to the leader", async () => {
    await write(leader, ["one"]);
    await waitFor("the entry", () => followers.every(({ state }) => state.lines.length === 1));
    const leaderAddr = leader.log.status().members.find((member) => member.leader).addr;
    expect(await failure(write(followers[0], ["two"]))).to.include({ code: "not_leader", leaderAddr });
  });

  const ENDS = {
    "is killed": () => cluster.kill(leader),
    "hands over": () => leader.log.transferLeadership(followers[1].raftId),
  };
  for (const [what, end] of Object.entries(ENDS))
    it(`continues in a later term when the leader ${what}`, async () => {
      const { term } = leader.log.status();
      await write(leader, numbered(10));
      await end();
      const next = await cluster.leader();
      expect(followers).to.include(next);
      expect(next.log.status().term).to.be.above(term);
      await write(next, numbered(10, 10));
      for (const member of cluster.members) expect(await read(member)).to.deep.equal(numbered(20));
    });

  it("deletes old entries, and gives a snapshot to members that return or join", async () => {
    cluster.kill(followers[0]);
    let count = 0;
    for (; leader.log.health().firstIndex < SNAPSHOT_EVERY; count += 10) await write(leader, numbered(10, count));
    for (const member of [await cluster.join("node-4"), await cluster.restart(followers[0])]) {
      await waitFor("the state", () => member.state.lines.length >= count);
      expect(member.state.lines).to.deep.equal(numbered(count));
      expect(member.state.restores).to.be.above(0);
    }
  });

  it("loses nothing when all members crash", async () => {
    await write(leader, numbered(120));
    const all = [...cluster.members];
    for (const member of all) cluster.kill(member);
    for (const member of all) await cluster.restart(member);
    expect(await read(await cluster.leader())).to.deep.equal(numbered(120));
  });

  it("tells a member that was removed while it was down", async () => {
    cluster.kill(followers[0]);
    await leader.log.removeMember(followers[0].raftId);
    const former = await cluster.restart(followers[0]);
    await waitFor("the news", () => former.removed);
    expect(former.log.health().role).to.equal("removed");
    expect(leader.log.health().raftIds).to.have.members([1, 2, 3]);
  });
};

describe("the contract of the log", function () {
  this.timeout(60_000);
  let etcd: TestEtcd;
  before(async () => {
    etcd = await new TestEtcd().start();
  });
  after(() => etcd.end());

  const REPLICATED = {
    "with raft": () => new TestCluster({ snapshotEvery: SNAPSHOT_EVERY, keepEntries: 10 }),
    "in etcd": () => new TestManagers(etcd.datastore(), SNAPSHOT_EVERY),
  };
  for (const [kind, create] of Object.entries({ "in memory": inMemory, ...REPLICATED }))
    describe(`${kind}, with one member`, () => ofOneMember(create));
  for (const [kind, create] of Object.entries(REPLICATED))
    describe(`${kind}, with three members`, () => ofSeveralMembers(create));
});
