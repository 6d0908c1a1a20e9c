import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createCallLimit } from "#control-plane/nodes/identity/call-limit.ts";
import { WORKER_LIMITS } from "#control-plane/operations/networks/worker-limits.ts";

describe("the calls of a worker", () => {
  const worker = (nodeId: string) => ({
    peer: { nodeId, clusterId: "c1", role: "worker" } as const,
    signal: new AbortController().signal,
  });

  it("are delayed and then refused if there are too many, without an effect on other workers", async () => {
    const clock = createManualClock();
    const admit = createCallLimit(clock);
    const outcomes: string[] = [];
    const call = (nodeId: string, request: object = {}) =>
      admit(request, worker(nodeId)).then(
        () => outcomes.push(`${nodeId} done`),
        (error) => outcomes.push(`${nodeId} ${TswarmError.from(error).code}`),
      );
    const count = (outcome: string) => outcomes.filter((other) => other === outcome).length;
    for (let i = 0; i < 2_000; i++) void call("flooder");
    void call("other");
    await clock.pass(0);
    expect(count("other done")).to.equal(1);
    expect(count("flooder done")).to.be.within(100, 600);
    expect(count("flooder unavailable")).to.be.greaterThan(900);
    const atOnce = count("flooder done");
    await clock.pass(1_000);
    expect(count("flooder done") - atOnce).to.be.within(10, 60);
    await clock.pass(60_000);
    void call("flooder");
    await clock.pass(0);
    expect(outcomes.at(-1)).to.equal("flooder done");
  });

  it("cost more if they are large", async () => {
    const clock = createManualClock();
    const admit = createCallLimit(clock);
    let done = 0;
    for (let i = 0; i < 900; i++)
      void admit({ text: "x".repeat(WORKER_LIMITS.bytes) }, worker("flooder")).then(
        () => done++,
        () => {},
      );
    await clock.pass(10_000);
    expect(done).to.be.within(50, 200);
  });

  it("are never refused to an agent, which has 64 of them at a time", async () => {
    const clock = createManualClock();
    const admit = createCallLimit(clock);
    const create = async (): Promise<void> => {
      for (let i = 0; i < 5; i++) await admit({ text: "x".repeat(WORKER_LIMITS.bytes) }, worker("runner"));
    };
    const created = Promise.all(Array.from({ length: 64 }, create));
    await clock.pass(60_000);
    await created;
  });
});
