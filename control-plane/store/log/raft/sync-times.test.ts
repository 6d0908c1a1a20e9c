import { expect } from "chai";
import { SyncTimes } from "#control-plane/store/log/raft/sync-times.ts";

describe("sync times", () => {
  it("are unknown before the first", () => expect(new SyncTimes().summary).to.equal(null));

  it("cover the last 1,000 syncs", () => {
    const times = new SyncTimes();
    for (let i = 0; i < 5000; i++) times.add(900);
    for (let i = 1; i <= 1000; i++) times.add(i);
    expect(times.summary).to.deep.equal({ p50: 500, p99: 990, max: 1000 });
    expect(times.histogram.counts.at(-1)).to.equal(0);
    expect(times.histogram.counts.reduce((sum, count) => sum + count)).to.equal(6000);
  });
});
