import { expect } from "chai";
import { ProposalWaiters, ReadBarriers } from "#control-plane/store/log/raft/waiting.ts";

const waiter = () => {
  const seen: string[] = [];
  return {
    seen,
    resolve: (value?: unknown) => void seen.push(`resolved ${value}`),
    reject: (error: { code: string }) => void seen.push(error.code),
  };
};

describe("waiting proposals", () => {
  it("are rejected when this member no longer leads in their term, even if it leads in a later one", () => {
    const waiters = new ProposalWaiters();
    const [old, own] = [waiter(), waiter()];
    waiters.add(7, 3, old);
    waiters.add(8, 5, own);
    waiters.rejectOtherTerms(5, "lost");
    expect([old.seen, own.seen]).to.deep.equal([["unknown_outcome"], []]);
    waiters.applied(8, 5);
    expect(own.seen).to.deep.equal(["resolved 8"]);
  });

  it("are rejected when another entry replaced theirs", () => {
    const waiters = new ProposalWaiters();
    const one = waiter();
    waiters.add(7, 3, one);
    waiters.applied(7, 4);
    expect(one.seen).to.deep.equal(["unknown_outcome"]);
  });
});

describe("read barriers", () => {
  const asked = () => {
    const barriers = new ReadBarriers(100);
    const one = waiter();
    barriers.add(one);
    return { barriers, one, context: barriers.startRound()! };
  };

  it("are requested again with a new context, and ignore an answer to the old one", () => {
    const { barriers, one, context } = asked();
    expect(barriers.tick(2, 10)).to.deep.equal([]);
    expect(barriers.tick(2, 10)).to.deep.equal([context + 1]);
    barriers.answered(context, 5);
    barriers.applied(5);
    expect(one.seen).to.deep.equal([]);
    barriers.answered(context + 1, 5);
    barriers.applied(5);
    expect(one.seen).to.deep.equal(["resolved undefined"]);
  });

  it("time out without an answer", () => {
    const { barriers, one } = asked();
    for (let i = 0; i < 10; i++) barriers.tick(3, 10);
    expect(one.seen).to.deep.equal(["unavailable"]);
  });

  it("time out when the entries do not arrive after the answer", () => {
    const { barriers, one, context } = asked();
    barriers.answered(context, 5);
    barriers.applied(4);
    for (let i = 0; i < 9; i++) barriers.tick(3, 10);
    expect(one.seen).to.deep.equal([]);
    barriers.tick(3, 10);
    expect(one.seen).to.deep.equal(["unavailable"]);
    barriers.applied(5);
    expect(one.seen).to.have.length(1);
  });
});
