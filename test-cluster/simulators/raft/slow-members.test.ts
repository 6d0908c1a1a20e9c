import { expect } from "chai";
import type { SimMember } from "#test-cluster/simulators/raft/member.ts";
import { type QuietCluster, withQuietCluster } from "#test-cluster/simulators/raft/quiet-cluster.ts";

const HANGING_MS = 600_000;
const SEEDS = [1, 2, 3, 4, 5];

const scenario = (title: string, members: number, play: (cluster: QuietCluster) => Promise<void>): void =>
  void it(title, async () => {
    for (const seed of SEEDS) await withQuietCluster(seed, members, play);
  });

const problemOf = (member: SimMember): string => member.instance!.log!.health().problem;

describe("simulated raft members with slow disks", () => {
  for (const members of [3, 5])
    scenario(`replace a leader of ${members} whose disk hangs`, members, async (cluster) => {
      const former = cluster.leader()!;
      former.syncMs = HANGING_MS;
      await cluster.write(500);
      const read = former.instance!.log!.readBarrier().catch(({ code }) => code);
      await cluster.write(3_500);
      expect(await Promise.race([read, "pending"])).to.equal("not_leader");
      expect(cluster.leader()).not.to.equal(former);
      const elections = cluster.elections();
      expect(await cluster.write(30_000)).to.be.above(100);
      expect(cluster.elections()).to.equal(elections);
      expect(former.instance!.log!.status().leaderId).to.equal(cluster.leader()!.raftId);
      expect(problemOf(former)).to.contain("hangs");
    });

  scenario("don't let a member campaign while its disk hangs", 5, async (cluster) => {
    const [hanging] = cluster.followers();
    hanging!.syncMs = HANGING_MS;
    await cluster.write(1_000);
    const { term } = hanging!.instance!.core!;
    cluster.leader()!.pause(HANGING_MS);
    for (const other of cluster.followers()) if (other !== hanging) other.pause(3_000);
    await cluster.run(2_900);
    expect(hanging!.instance!.core).to.include({ role: "follower", term });
  });

  for (const count of [1, 2])
    scenario(`keep the leader while the disks of ${count} of 2 followers hang`, 3, async (cluster) => {
      for (const follower of cluster.followers().slice(0, count)) follower.syncMs = 20_000;
      const elections = cluster.elections();
      expect(await cluster.write(30_000)).to.be.above(0);
      expect(cluster.elections()).to.equal(elections);
    });

  scenario("keep the leader while all disks are slow", 3, async (cluster) => {
    for (const member of cluster.members) member.syncMs = 3_000;
    const elections = cluster.elections();
    expect(await cluster.write(120_000)).to.be.above(100);
    expect(cluster.elections()).to.equal(elections);
  });

  for (const fast of [0, 1])
    scenario(`elect a leader if a sync outlasts the election timeout on all disks but ${fast}`, 3, async (cluster) => {
      for (const follower of cluster.followers().slice(fast)) follower.syncMs = 3_000;
      cluster.leader()!.crash("crashes");
      expect(await cluster.write(60_000)).to.be.above(0);
    });

  scenario("let the only member wait for its disk, and say so", 1, async (cluster) => {
    const member = cluster.leader()!;
    member.syncMs = 20_000;
    expect(await cluster.write(10_000)).to.equal(0);
    expect(problemOf(member)).to.contain("hangs");
    member.syncMs = undefined;
    expect(await cluster.write(15_000)).to.be.above(100);
    expect(cluster.refused()).to.equal(0);
    expect(problemOf(member)).to.equal("");
  });
});

describe("simulated raft members under load", () => {
  const GROWING_MS = [300, 600, 1_000, 1_500, 1_500];

  /** Pauses the members that `select` returns, with a short rest after each pause. Returns the number of elections. */
  const electionsDuring = async (cluster: QuietCluster, pauses: number[], select: () => SimMember[]) => {
    const before = cluster.elections();
    for (const ms of pauses) {
      for (const member of select()) member.pause(ms);
      await cluster.run(ms + 500);
    }
    return cluster.elections() - before;
  };

  scenario("keep a leader whose pauses grow, and soon replace a silent one after a quiet time", 3, async (cluster) => {
    expect(await electionsDuring(cluster, GROWING_MS, () => [cluster.leader()!])).to.equal(0);
    await cluster.run(120_000);
    expect(await electionsDuring(cluster, [1_200], () => [cluster.leader()!])).to.equal(1);
  });

  scenario("keep the leader while the pauses of its followers grow", 3, async (cluster) => {
    expect(await electionsDuring(cluster, GROWING_MS, cluster.followers)).to.equal(0);
  });

  scenario("keep the leader of thousands of nodes during a sudden pause", 3, async (cluster) => {
    for (const member of cluster.members) member.nodes = 2_000;
    await cluster.run(500);
    expect(await electionsDuring(cluster, [1_500], () => [cluster.leader()!])).to.equal(0);
    expect(await electionsDuring(cluster, [10_000], () => [cluster.leader()!])).to.equal(1);
  });

  scenario("replace a busy leader at once when its process ends", 3, async (cluster) => {
    await electionsDuring(cluster, GROWING_MS, () => [cluster.leader()!]);
    cluster.leader()!.crash("crashes");
    expect(await cluster.write(600)).to.be.above(0);
  });
});
