import { expect } from "chai";
import { lockWarnings, quorumView } from "#control-plane/api/quorum/status.ts";
import { DatastoreStatus } from "#proto/gen/datastore.ts";
import { QuorumMember, type QuorumPeer } from "#proto/gen/quorum.ts";

const peer = (raftId: number, more: Partial<QuorumPeer> = {}): QuorumPeer => ({
  raftId,
  nodeId: `n${raftId}`,
  addr: `10.0.0.${raftId}:2377`,
  voter: true,
  reachable: true,
  match: 0,
  heardAt: 0,
  ...more,
});
const report = (raftId: number, role: string, peers: QuorumPeer[], more: Partial<QuorumMember> = {}): QuorumMember =>
  QuorumMember.fromPartial({ raftId, role, term: 3, commit: 100, applied: 100, lastIndex: 100, peers, ...more });
const view = (own: QuorumMember, ...others: QuorumMember[]) =>
  quorumView(own, new Map(others.map((o) => [o.raftId, o])), (nodeId) => nodeId.replace("n", "node"));

describe("quorum status", () => {
  const peers = [peer(1, { match: 100 }), peer(2, { match: 98 }), peer(3, { match: 100 })];

  it("is the same on each of three healthy managers", () => {
    const reports = [report(1, "leader", peers), report(2, "follower", peers), report(3, "follower", peers)] as const;
    for (const own of reports) {
      const got = view(own, ...reports.filter((r) => r !== own));
      expect(got).to.include({ leaderNodeId: "n1", voters: 3, reachableVoters: 3, needed: 2, canLose: 1, term: 3 });
      expect(got.warnings).to.deep.equal([]);
      expect(got.members.map((m) => [m.name, m.role, m.lag])).to.deep.equal([
        ["node1", "leader", 0],
        ["node2", "follower", 2],
        ["node3", "follower", 0],
      ]);
    }
  });

  it("advises backups to a single manager only if it has none", () => {
    const advice = (isSaved) =>
      quorumView(report(1, "leader", [peer(1)]), new Map(), String, undefined, isSaved).advice;
    expect(advice(false).join()).to.include("make backups");
    expect(advice(true).join()).to.include("Promote").and.not.to.include("make backups");
  });

  it("needs one manager with a datastore, and names the reason of those that can't use it", () => {
    const etcd = DatastoreStatus.fromPartial({ members: [{ address: "e:2379", error: "no answer" }] });
    const alone = (own: QuorumMember) => quorumView(own, new Map(), () => "", etcd);
    const two = [peer(1), peer(2, { reachable: false })];
    const warnings = ["etcd at e:2379: no answer.", "n2 can't be reached."];
    expect(alone(report(1, "leader", two))).to.deep.include({ reachableVoters: 1, needed: 1, warnings });
    for (const known of [two, []]) {
      const got = alone(report(1, "candidate", known, { problem: "etcd is away" }));
      expect(got.reachableVoters).to.equal(0);
      expect(got.warnings.join()).to.include("can't store changes: etcd is away").and.not.include("recover");
    }
  });

  it("warns when two states differ at the newest index for which both have a digest", () => {
    const digests = (...list: [number, string][]) => ({ digests: list.map(([index, digest]) => ({ index, digest })) });
    const own = report(1, "leader", peers, digests([64, "a"], [128, "b"], [192, "c"]));
    const same = report(2, "follower", peers, digests([64, "a"], [128, "b"]));
    const other = report(3, "follower", peers, digests([128, "b"], [192, "x"], [256, "y"]));
    const unknown = report(3, "follower", peers, digests([256, "y"]));
    expect(view(own, same, unknown).warnings).to.deep.equal([]);
    const { warnings } = view(own, same, other);
    expect(warnings).to.have.length(1);
    expect(warnings[0]).to.contain("the state of node3 differs from that of node1");
  });

  it("warns about a manager whose disk is full", () => {
    const full = report(3, "follower", peers, { problem: "its disk is full" });
    const { warnings } = view(report(1, "leader", peers), report(2, "follower", peers), full);
    expect(warnings).to.deep.equal(["node3 can't store changes: its disk is full."]);
  });

  it("says how to unlock managers that may have restarted, if autolock is on", () => {
    const { members } = view(report(1, "leader", [peers[0]!, peer(2, { reachable: false }), peers[2]!]));
    expect(lockWarnings(members, true)).to.deep.equal([
      "autolock is on: if node2 restarted, run `tsctl cluster unlock` there.",
    ]);
    expect(lockWarnings(members, false)).to.deep.equal([]);
    expect(lockWarnings(view(report(1, "leader", peers)).members, true)).to.deep.equal([]);
  });

  it("warns when no manager may fail, and about lag, learners, slow disks, and one or two managers", () => {
    const gone = [peers[0]!, peer(2, { reachable: false, heardAt: 7 }), peers[2]!];
    const two = view(report(1, "leader", gone), report(3, "follower", gone));
    expect(two).to.include({ reachableVoters: 2, canLose: 0 });
    expect(two.members[1]).to.include({ reachable: false, heardAt: 7, role: "" });
    expect(two.warnings.join("\n")).to.contain("node2 can't be reached").and.contain("can't tolerate the loss");

    const learning = [
      peer(1, { match: 5_000 }),
      peer(2, { match: 3_000 }),
      peer(3, { match: 5_000 }),
      peer(4, { voter: false }),
    ];
    const busy = view(
      report(1, "leader", learning, { commit: 5_000 }),
      report(2, "follower", learning),
      report(3, "follower", learning, { syncP99Ms: 600 }),
      report(4, "learner", learning),
    );
    expect(busy).to.include({ voters: 3, canLose: 1 });
    expect(busy.warnings).to.have.length(4);
    expect(busy.warnings.join("\n"))
      .to.contain("node4 is catching up")
      .and.contain("node2 is 2000 entries behind")
      .and.contain("the disk of node3 is slow: 600 ms");

    expect(view(report(1, "leader", [peer(1)])).warnings.join()).to.contain("Promote two more");
    const pair = [peer(1), peer(2)];
    expect(view(report(1, "leader", pair), report(2, "follower", pair)).warnings.join()).to.contain("Promote a third");
  });

  it("names the missing managers without a quorum, since when they are missing, and where to recover", () => {
    const seen = [peer(1), peer(2, { reachable: false, heardAt: 500 }), peer(3, { reachable: false, heardAt: 700 })];
    const alone = view(report(1, "candidate", seen));
    expect(alone).to.include({ leaderNodeId: "", reachableVoters: 1, needed: 2, canLose: 0 });
    expect(alone.members.map((m) => m.heardAt)).to.deep.equal([0, 500, 700]);
    const [problem, firstStep, nextStep] = alone.warnings;
    expect(problem).to.contain("no quorum: 1 of 3 managers can be reached, 2 are needed");
    expect(firstStep).to.contain("check the network of this node first");
    expect(nextStep).to.contain("bring node2, node3 back").and.contain("recover --force-new-cluster` on node1");

    const five = [1, 2, 3, 4, 5].map((n) => peer(n));
    const pair = view(report(1, "candidate", five), report(4, "candidate", five, { lastIndex: 120 }));
    expect(pair.warnings[2]).to.contain("on node4, which has the newest log");
    expect(pair.members.map((m) => m.lag)).to.deep.equal([20, 0, 0, 0, 0]);
  });

  it("does not report a lost quorum during an election", () => {
    const got = view(report(1, "candidate", peers), report(2, "follower", peers));
    expect(got.warnings.join()).to.contain("an election is in progress").and.not.contain("recover");
  });

  it("uses the leader with the higher term and the managers that it can reach", () => {
    const old = report(1, "leader", peers, { term: 3 });
    const now = report(3, "leader", peers, { term: 4 });
    expect(view(old, now)).to.include({ leaderNodeId: "n3", term: 4 });
    expect(view(old, now).members[1]).to.include({ reachable: true, role: "" });
  });

  it("explains on a removed manager how to rejoin", () => {
    const got = view(report(1, "removed", peers));
    expect(got.warnings).to.have.length(1);
    expect(got.warnings[0]).to.contain("tsctl cluster leave --force");
  });
});
