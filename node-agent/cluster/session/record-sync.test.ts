import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { RecordSync } from "./record-sync.ts";

describe("the sync of records", () => {
  const setUp = (own: string[], stored: string[]) => {
    const clock = createManualClock();
    const present = new Map(own.map((key) => [key, { key }]));
    const leader = { keys: new Set(stored), calls: [], declines: false, beforeSend() {} };
    const records = new RecordSync({
      kind: "things",
      present: () => present,
      mostPerCall: 2,
      isConnected: () => true,
      async list() {
        leader.calls.push("list");
        return leader.declines ? undefined : [...leader.keys];
      },
      async send(changed, removed) {
        leader.beforeSend();
        leader.calls.push([...removed.map((key) => `-${key}`), ...changed.map(({ key }) => `+${key}`)].join(" "));
        for (const key of removed) leader.keys.delete(key);
        for (const { key } of changed) leader.keys.add(key);
      },
      clock,
      logger,
    });
    return { clock, present, leader, records };
  };

  it("compares all records in a new session, and then sends only changes", async () => {
    const { present, leader, records } = setUp(["a", "b"], ["stale"]);
    await records.restart(true);
    present.set("c", { key: "c" });
    records.markAllChanged();
    await records.sync();
    expect(leader.calls).to.eql(["list", "-stale +a", "+b", "+c"]);
  });

  it("makes no call if neither side has a record", async () => {
    const { leader, records } = setUp([], []);
    expect([await records.restart(false), leader.calls]).to.eql(["recorded", []]);
  });

  it("removes a record that goes during the call which adds it", async () => {
    const { present, leader, records } = setUp(["a"], []);
    leader.beforeSend = () => present.delete("a") && records.markChanged("a");
    await records.restart(false);
    expect([...leader.keys]).to.eql([]);
  });

  it("tries again by itself after a failure, and after the leader has declined", async () => {
    const { clock, leader, records } = setUp(["a"], []);
    leader.declines = true;
    expect(await records.restart(false)).to.equal("declined");
    leader.declines = false;
    leader.beforeSend = () => {
      leader.beforeSend = () => {};
      throw new TswarmError("unavailable", "no leader");
    };
    await clock.pass(31_000);
    expect([...leader.keys]).to.eql([]);
    await clock.pass(3_000);
    expect([...leader.keys]).to.eql(["a"]);
  });
});
