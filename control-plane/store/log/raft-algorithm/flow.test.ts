import { expect } from "chai";
import { entryBytes } from "#control-plane/store/log/raft-algorithm/log.ts";
import { bootstrapDisk, FakeMember } from "#control-plane/store/log/raft-algorithm/testing/fake-member.ts";
import type { Message } from "#control-plane/store/log/raft-algorithm/types.ts";

const noRandom = { int: () => 0, float: () => 0 };
const bytes = (length: number) => new Uint8Array(length).fill(97);

/** Three members with immediate delivery. One of them can be dead; `sent` collects the messages to it. */
const cluster = () => {
  const snapshots = new Map<number, string[]>([[1, []]]);
  const disk = () => bootstrapDisk({ voters: [1, 2, 3], learners: [], removed: [] });
  const members = new Map([1, 2, 3].map((id) => [id, new FakeMember(id, disk(), noRandom, snapshots)]));
  const leader = members.get(1)!;
  const sent: Message[] = [];
  let dead = 0;
  const run = () => {
    for (let moved = true; moved;) {
      moved = false;
      for (const [id, member] of members) {
        const deliver = (messages: readonly Message[]) => {
          for (const m of messages) m.to === dead ? sent.push(m) : members.get(m.to)!.node.step(m);
        };
        if (id === dead) continue;
        for (let ready = member.process(); ready !== null; ready = member.process()) {
          moved = true;
          deliver(ready.messages);
        }
        while (member.hasUnsynced) deliver(member.sync());
      }
    }
  };
  for (let i = 0; i < 10; i++) leader.node.tick();
  run();
  return {
    leader,
    sent,
    run,
    die: (id: number) => {
      dead = id;
    },
  };
};

describe("flow control", () => {
  it("limits what is sent to a dead member, however much is committed meanwhile", () => {
    const { leader, sent, run, die } = cluster();
    expect(leader.node.status().role).to.equal("leader");
    die(3);
    for (let i = 0; i < 500; i++) {
      expect(leader.node.propose(bytes(50)).ok).to.equal(true);
      run();
    }
    expect(leader.node.status().commit).to.be.greaterThan(500);
    const entries = sent.flatMap((m) => (m.kind === "append" ? m.entries : []));
    expect(sent.filter((m) => m.kind === "append" && m.entries.length > 0).length).to.be.at.most(4);
    expect(entries.reduce((sum, e) => sum + entryBytes(e), 0)).to.be.at.most(2000);
    const [to3] = leader.node.status().progress.filter((p) => p.id === 3);
    expect(to3!.next).to.be.lessThan(20);
  });

  it("sends an unreachable member only one probe", () => {
    const { leader, sent, run, die } = cluster();
    die(3);
    leader.node.reportUnreachable(3);
    for (let i = 0; i < 100; i++) {
      leader.node.propose(bytes(50));
      run();
    }
    expect(sent.filter((m) => m.kind === "append")).to.have.length(1);
  });

  it("compacts entries that a slow member lacks once a snapshot covers them", () => {
    const { leader, run, die } = cluster();
    die(3);
    for (let round = 0; round < 10; round++) {
      for (let i = 0; i < 50; i++) {
        leader.node.propose(bytes(50));
        run();
      }
      leader.takeSnapshot(10);
      const { firstIndex, lastIndex } = leader.node.status();
      expect(lastIndex - firstIndex).to.be.lessThan(12);
    }
  });

  it("limits uncommitted bytes without a majority, and accepts proposals again later", () => {
    const { leader, run, die } = cluster();
    die(2);
    const other = leader.node;
    // Member 3 receives nothing either, because nothing is delivered before `run`.
    let taken = 0;
    for (let i = 0; i < 500; i++) if (other.propose(bytes(100)).ok) taken++;
    expect(taken * 124).to.be.within(3500, 4200);
    run();
    expect(other.propose(bytes(100)).ok).to.equal(true);
  });
});
