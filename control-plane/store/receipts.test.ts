import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createState } from "#control-plane/state/state.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { MAX_PROPOSAL_BYTES } from "#control-plane/store/log/limits.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Service, SharedFile } from "#proto/gen/types.ts";

const startManager = (seed: number) => {
  const clock = createManualClock();
  const replicated = createReplicatedState(createState(), clock, seededRandom(seed));
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  return { replicated, log, clock };
};

const count = (tx: Tx): number => {
  const specVersion = (tx.get("service", "s")?.specVersion ?? 0) + 1;
  tx.put("service", Service.fromPartial({ ...tx.get("service", "s"), id: "s", specVersion }));
  return specVersion;
};
const REQUEST = { requestId: "r" };
const reasonOf = (write: Promise<unknown>): Promise<unknown> => write.catch(({ info }) => info.code);

describe("a repeated write", () => {
  it("gets the first result from the next leader", async () => {
    const [first, next] = [startManager(1), startManager(2)];
    const operation = (tx: Tx) => ({ count: count(tx), bytes: Buffer.from("x") });
    const written = await first.replicated.write(operation, REQUEST);
    for (const entry of first.log.entries) await next.log.propose(entry);
    expect(await next.replicated.write(operation, REQUEST)).to.deep.equal(written);
    expect(next.log.entries).to.have.length(1);
  });

  it("waits for an attempt that is still in progress", async () => {
    const { replicated, log } = startManager(1);
    const { propose } = log;
    log.propose = (data) => Promise.resolve().then(() => propose(data));
    let runs = 0;
    const write = () => replicated.write((tx) => count(tx) * ++runs, REQUEST);
    expect((await Promise.all([write(), write()])).map(({ value }) => value)).to.deep.equal([1, 1]);
  });

  it("says that it was committed if only a snapshot knows of it", async () => {
    const [first, next] = [startManager(1), startManager(2)];
    await first.replicated.write(count, REQUEST);
    next.replicated.state.restore(1, first.replicated.machine.snapshot());
    expect(await reasonOf(next.replicated.write(count, REQUEST))).to.equal("result_lost");
  });

  it("is not applied again after its result has expired", async () => {
    const { replicated, clock } = startManager(1);
    await replicated.write(count, REQUEST);
    await clock.pass(121_000);
    await replicated.write(count);
    expect(await reasonOf(replicated.write(count, REQUEST))).to.equal("result_lost");
  });

  it("is no more limited in size than another one", async () => {
    const { replicated } = startManager(1);
    const file = SharedFile.fromPartial({ id: "f", spec: { data: Buffer.alloc(MAX_PROPOSAL_BYTES - 1_000) } });
    const operation = (tx: Tx): string => {
      tx.put("file", file);
      return "x".repeat(2_000);
    };
    expect((await replicated.write(operation, REQUEST)).index).to.equal(1);
  });
});
