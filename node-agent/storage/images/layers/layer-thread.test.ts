import { availableParallelism } from "node:os";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { runLayerJobs } from "./layer-thread.ts";

describe("jobs for layers", () => {
  const threadsFor = async (bytes: number): Promise<number> => {
    const used = new Set<object>();
    const job = { bytes, run: async (thread: object) => void used.add(thread) };
    await runLayerJobs([job, job]);
    return used.size;
  };

  it("only get several threads if they are large", async () => {
    expect(await threadsFor(1 << 10)).to.equal(1);
    expect(await threadsFor(1 << 30)).to.equal(Math.min(2, availableParallelism()));
  });

  it("end before the first failure is thrown, and no other one begins", async () => {
    let running = 0;
    let begun = 0;
    const run = async (): Promise<void> => {
      const number = ++begun;
      running++;
      for (let turn = 0; turn < number; turn++) await nextTurn();
      running--;
      throw new Error(`job ${number}`);
    };
    const error = await runLayerJobs(Array(10).fill({ bytes: 1 << 30, run })).catch((thrown) => thrown);
    expect([error.message, running]).to.deep.equal(["job 1", 0]);
    expect(begun).to.be.at.most(4);
  });
});
