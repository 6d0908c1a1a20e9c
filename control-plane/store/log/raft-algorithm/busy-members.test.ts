import { expect } from "chai";
import { createRaftNode } from "#control-plane/store/log/raft-algorithm/node.ts";

const TICKS = 10;

/** A follower of three that is played the heartbeats of its leaders. */
const follower = () => {
  const conf = { voters: [1, 2, 3], learners: [], removed: [] };
  const node = createRaftNode({
    id: 1,
    electionTicks: TICKS,
    heartbeatTicks: 1,
    maxMessageBytes: 1_000,
    inflight: { messages: 4, bytes: 1_000 },
    maxUncommittedBytes: 1_000,
    maxCommittedBytes: 1_000,
    random: { int: () => 0, float: () => 0 },
    restart: { hardState: null, snapshot: { index: 0, term: 0, conf }, entries: [] },
  });
  const heartbeat = (term: number): void => node.step({ kind: "heartbeat", from: 2, to: 1, term, commit: 0, round: 0 });
  /** Ticks of silence after which it asks for votes. */
  const patience = (): number => {
    for (let ticks = 1; ; ticks++) {
      node.tick();
      const ready = node.ready();
      if (ready !== null) node.stabilized(ready.token);
      if (ready?.messages.some(({ kind }) => kind === "pre-vote")) return ticks;
    }
  };
  return { node, heartbeat, patience };
};

describe("elections among busy members", () => {
  it("come later the more of them there were, up to 3 times", () => {
    const { heartbeat, patience } = follower();
    const waited = [1, 2, 3, 4, 5, 6].map((term) => {
      heartbeat(term);
      return patience() / TICKS;
    });
    expect(waited).to.deep.equal([1, 2, 3, 3, 3, 3]);
  });

  it("come soon again after a leader has stayed", () => {
    const { node, heartbeat, patience } = follower();
    for (const term of [1, 2, 3]) heartbeat(term);
    for (let ticks = 0; ticks < 60 * TICKS; ticks++) {
      heartbeat(3);
      node.tick();
    }
    expect(patience()).to.be.at.most(2 * TICKS);
  });

  it("come at once when the leader's process has ended", () => {
    const { node, heartbeat, patience } = follower();
    for (const term of [1, 2, 3]) heartbeat(term);
    node.peerLost(2);
    expect(patience()).to.be.below(TICKS);
  });
});
