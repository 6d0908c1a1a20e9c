import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { LeaseAnswer_Kind as Answer, LeaseRequest_Kind as Request } from "#proto/gen/floating.ts";
import { LEASE_MS } from "#proto/model/floating.ts";
import { createGrantor } from "./grantor.ts";
import { createVoting } from "./voting.ts";

const restarted = () => {
  const clock = createManualClock();
  const grantor = createGrantor({ clock, voting: createVoting(clock, 1, true), rankOf: () => 0 });
  /** Uses a new connection. Returns whether the request was granted. */
  const ask = (node: string, kind: Request, round: number, instance = 1): boolean => {
    const answers: Answer[] = [];
    const stream = grantor.connect(node, (answer) => answers.push(answer.kind));
    stream.receive({ address: "192.0.2.50", kind, round, instance });
    stream.close();
    return answers.includes(Answer.GRANTED);
  };
  return { clock, ask };
};

describe("a manager's grants of a floating address", () => {
  it("begin one lease after its restart, also for the holder", async () => {
    const { clock, ask } = restarted();
    await clock.pass(LEASE_MS - 1);
    expect(ask("a", Request.RENEW, 1)).to.equal(false);
    await clock.pass(1);
    expect(ask("a", Request.RENEW, 2)).to.equal(true);
  });

  it("end early only by a later release of the same instance", async () => {
    const { clock, ask } = restarted();
    await clock.pass(LEASE_MS);
    ask("a", Request.ACQUIRE, 5);
    ask("a", Request.ACQUIRE, 3);
    ask("a", Request.RELEASE, 4);
    ask("a", Request.RELEASE, 6, 2);
    ask("b", Request.RELEASE, 6);
    expect(ask("b", Request.ACQUIRE, 7)).to.equal(false);
    ask("a", Request.RELEASE, 6);
    expect(ask("b", Request.ACQUIRE, 8)).to.equal(true);
  });
});
