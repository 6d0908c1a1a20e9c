import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { createFindings } from "./findings.ts";

describe("the findings of a leader", () => {
  it("are made at most once a minute, and only when somebody asks", async () => {
    const clock = createManualClock();
    let reads = 0;
    let isBroken = false;
    const read = async () => {
      reads++;
      if (isBroken) throw new Error("no leader");
      return [{ title: `finding ${reads}` } as Finding];
    };
    const { latest } = createFindings(read, clock, silentLogger);
    const titles = async () => (await latest())?.map(({ title }) => title);
    await clock.pass(600_000);
    expect(reads).to.equal(0);
    expect(await titles()).to.deep.equal(["finding 1"]);
    await clock.pass(59_000);
    expect(await titles()).to.deep.equal(["finding 1"]);
    await clock.pass(1_000);
    expect(await titles()).to.deep.equal(["finding 1"]);
    await clock.pass(0);
    expect(await titles()).to.deep.equal(["finding 2"]);
    isBroken = true;
    await clock.pass(60_000);
    await titles();
    await clock.pass(0);
    expect(await titles()).to.equal(undefined);
  });

  it("are not waited for if a node does not answer", async () => {
    const clock = createManualClock();
    const { promise, resolve } = Promise.withResolvers<Finding[]>();
    const { latest } = createFindings(() => promise, clock, silentLogger);
    const first = latest();
    await clock.pass(400);
    expect(await first).to.equal(undefined);
    resolve([]);
    expect(await latest()).to.deep.equal([]);
  });
});
