import { expect } from "chai";
import { createRendezvous } from "#engine-api/buildkit/rendezvous.ts";

describe("rendezvous", () => {
  const { signal } = new AbortController();
  const codeOf = (found: Promise<unknown>) => found.catch(({ code }) => code);

  it("finds values that arrive earlier or later, until they are withdrawn", async () => {
    const values = createRendezvous<number>("number", 1);
    const waiting = values.find("error", signal);
    const withdraw = values.offer("error", 7);
    expect([await waiting, await values.find("error", signal)]).to.deep.equal([7, 7]);
    expect(() => values.offer("error", 8)).to.throw('another number has the id "error"');
    withdraw();
    expect(await codeOf(values.find("error", signal))).to.equal("not_found");
  });

  it("stops waiting when the build is cancelled", async () => {
    expect(await codeOf(createRendezvous("number").find("a", AbortSignal.abort()))).to.equal("cancelled");
  });
});
