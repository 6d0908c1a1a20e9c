import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { NodeImage } from "#proto/gen/types.ts";
import { CopyReports } from "./copy-reports.ts";
import { TagReports } from "./tag-reports.ts";

describe("reports of images", () => {
  it("bring the records of a node with many images up to date, and then send only changes", async () => {
    const all = Array.from({ length: 2_000 }, (_, i) => NodeImage.fromPartial({ digest: `d${i}` }));
    const recorded = new Set(["stale"]);
    let [sent, isRecorded] = [0, false];
    const record = async ({ images, removed }) => {
      sent += images.length;
      for (const { digest } of images) recorded.add(digest);
      for (const digest of removed) recorded.delete(digest);
      return { isRecorded, digests: [...recorded] };
    };
    const reports = new CopyReports({
      images: () => all,
      record,
      describe: async () => {},
      clock: createManualClock(),
      logger,
    });
    reports.sessionAccepted(true);
    await reports.reported();
    expect(sent).to.equal(0);
    isRecorded = true;
    await reports.reported();
    all.splice(1, 2_000, NodeImage.fromPartial({ digest: "new" }));
    reports.changed();
    await reports.reported();
    expect([sent, ...recorded]).to.deep.equal([2_001, "d0", "new"]);
  });

  const withLeader = (problem) => {
    const clock = createManualClock();
    const leader = { problem, names: [] };
    const record = async ({ changes }, { deadlineMs }) => {
      if (leader.problem === undefined) return leader.names.push(...changes.map(({ name }) => name));
      await clock.pass(deadlineMs);
      throw new TswarmError(leader.problem, "no answer");
    };
    const images = { identify: (digest) => ({ digest, architecture: "amd64" }) };
    return { clock, leader, tags: new TagReports({ images, isManager: () => true, record, clock, logger }) };
  };

  it("fail for a new name without a leader, but not with one of an earlier version", async () => {
    const name = (problem) => withLeader(problem).tags.named([{ digest: "d", names: ["web"] }], {});
    expect(await name("unavailable").catch(String)).to.contain("have not recorded the name");
    await name("unsupported");
  });

  it("warn of a removal without a leader, and record it later", async () => {
    const { clock, leader, tags } = withLeader("unavailable");
    expect(await tags.removed(["web:1"])).to.contain("not recorded");
    leader.problem = undefined;
    await clock.pass(60_000);
    expect(leader.names).to.deep.equal(["web:1"]);
  });
});
