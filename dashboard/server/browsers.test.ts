import { expect } from "chai";
import { sleepWith } from "#base/sleep.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createBrowsers } from "#dashboard/server/browsers.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";

describe("the browsers of the dashboard", () => {
  it("get a message soon after each full second, or earlier if it is urgent", async () => {
    const clock = createManualClock(10_500);
    const noCluster = () => Promise.reject(new Error("there are no sources"));
    const cluster = { control: noCluster, quorum: noCluster, now: clock.now, sleep: sleepWith(clock) };
    const feed = createFeed("");
    const browsers = createBrowsers(cluster, feed, () => []);
    const times: number[] = [];
    browsers.add({ send: ({ message }) => void times.push(message.now), end: () => {} }, undefined);
    feed.beforeNext((at) => feed.put("source", "flows", { at, error: "" }));
    await clock.pass(1_800);
    feed.hurry();
    await clock.pass(3_000);
    browsers.stop();
    expect(times).to.deep.equal([10_500, 11_150, 12_150, 12_400, 14_150, 15_150]);
  });
});
