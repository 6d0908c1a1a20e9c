import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createManagerChoice } from "#node-agent/cluster/session/manager-choice.ts";

const namesLeader = new TswarmError("not_leader", "this manager is not the leader", { leaderAddr: "leader" });

describe("choice of a manager", () => {
  const setup = () => {
    const clock = createManualClock();
    return { clock, choice: createManagerChoice(clock, seededRandom(1), () => ["leader", "follower"]) };
  };

  it("returns to a silent leader that the others still name after the time of an election", () => {
    const { choice } = setup();
    choice.silent("leader", 10_000);
    choice.ended("leader");
    expect(choice.next()).to.equal("follower");
    expect(choice.ended("follower", namesLeader)).to.equal(true);
    expect(choice.next()).to.equal("leader");
  });

  it("gives a late manager more time only if no other one can help", () => {
    const { choice } = setup();
    const favoured = () => ["leader", "follower"].filter((address) => choice.patienceMs(address) > 0);
    choice.ended("follower", namesLeader);
    expect(favoured()).to.deep.equal([]);
    choice.late("leader");
    choice.ended("leader");
    expect(favoured()).to.deep.equal([]);
    choice.late("follower");
    choice.ended("follower");
    expect(favoured()).to.deep.equal(["leader", "follower"]);
    choice.ended("follower", namesLeader);
    expect(favoured()).to.deep.equal(["leader"]);
    choice.accepted("leader");
    expect(favoured()).to.deep.equal([]);
  });

  it("asks every manager, although each is silent", () => {
    for (const managers of ["ab", "abc", "abcde", "abcdefg"].map((names) => [...names])) {
      const choice = createManagerChoice(createManualClock(), seededRandom(1), () => managers);
      const asked = managers.map(() => {
        const address = choice.next();
        choice.silent(address, 5_000);
        return address;
      });
      expect(asked).to.have.members(managers);
    }
  });

  it("has patience although one manager is dead, but less than a new leader", () => {
    const choice = createManagerChoice(createManualClock(), seededRandom(1), () => ["a", "b", "dead"]);
    for (const address of ["a", "b"]) choice.late(address);
    expect(choice.patienceMs("a")).to.equal(10_000);
  });

  it("does not count a late manager that was removed", () => {
    const choice = createManagerChoice(createManualClock(), seededRandom(1), () => ["a", "b", "c"]);
    for (const address of ["a", "removed"]) choice.late(address);
    expect(choice.patienceMs("a")).to.equal(0);
  });

  it("waits for an election if the leader has only just fallen silent", async () => {
    const { clock, choice } = setup();
    choice.silent("leader", 2_000);
    expect(choice.ended("follower", namesLeader)).to.equal(false);
    await clock.pass(1_000);
    expect(choice.ended("follower", namesLeader)).to.equal(true);
  });

  it("avoids a leader while its host answers no probes", () => {
    const { choice } = setup();
    let isSilent = true;
    choice.lost("leader", () => isSilent);
    expect(choice.ended("follower", namesLeader)).to.equal(false);
    expect(choice.next()).to.equal("follower");
    isSilent = false;
    expect(choice.ended("follower", namesLeader)).to.equal(true);
  });
});
