import { expect } from "chai";
import { NOW, sampleNode } from "#dashboard/testing/sample-cluster.ts";
import { applyMessage, emptyRecords } from "#diagnosis/records/changes.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";

const names = (records: ReturnType<typeof emptyRecords>): string[] =>
  [...records.node.values()].map(({ name }) => name);

describe("dashboard feed", () => {
  it("sends only what has changed", () => {
    const feed = createFeed("a");
    feed.put("node", "1", sampleNode());
    expect(feed.next(NOW)?.message.changes).to.deep.equal({ node: { 1: sampleNode() } });
    feed.put("node", "1", sampleNode());
    expect(feed.next(NOW)).to.equal(undefined);
    feed.put("node", "1", null);
    expect(feed.next(NOW)?.message.changes).to.deep.equal({ node: { 1: null } });
  });

  it("brings a browser that was disconnected to the same state as others", () => {
    const feed = createFeed("a");
    const [steady, interrupted] = [emptyRecords(), emptyRecords()];
    const send = (id: string, name: string | null): string => {
      feed.put("node", id, name === null ? null : sampleNode({ name }));
      const next = feed.next(NOW)!;
      applyMessage(steady, next.message);
      return next.id;
    };
    send("1", "first");
    const start = feed.catchUp(undefined, NOW);
    expect(start.message.isComplete).to.equal(true);
    applyMessage(interrupted, start.message);
    send("1", null);
    send("2", "second");
    send("3", "third");
    const rest = feed.catchUp(start.id, NOW);
    expect(rest.message.isComplete).to.equal(false);
    applyMessage(interrupted, rest.message);
    expect(names(interrupted)).to.deep.equal(["second", "third"]).and.deep.equal(names(steady));
  });

  it("sends everything to a browser that was away for long, or comes from an earlier command", () => {
    const feed = createFeed("a");
    for (let i = 0; i < 100; i++) {
      feed.put("node", "1", sampleNode({ since: i }));
      feed.next(NOW);
    }
    for (const id of ["a.3", "b.100", "a.", "a.101", "x"])
      expect(feed.catchUp(id, NOW).message.isComplete, id).to.equal(true);
    expect(feed.catchUp("a.99", NOW).message.isComplete).to.equal(false);
  });

  it("brings records that change with time up to date before each message", () => {
    const feed = createFeed("a");
    const stop = feed.beforeNext((now) => feed.put("node", "1", sampleNode({ since: now })));
    expect(feed.next(1)?.message.changes).to.deep.equal({ node: { 1: sampleNode({ since: 1 }) } });
    stop();
    expect(feed.next(2)).to.equal(undefined);
  });

  it("replaces the records of one table", () => {
    const feed = createFeed("a");
    feed.put("network", "n", null);
    feed.replace("node", [["1", sampleNode()]]);
    feed.next(NOW);
    feed.replace("node", [["2", sampleNode()]]);
    expect(feed.next(NOW)?.message.changes).to.deep.equal({ node: { 1: null, 2: sampleNode() } });
  });
});
