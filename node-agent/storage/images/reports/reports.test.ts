import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { NodeImage } from "#proto/gen/types.ts";
import { CopyReports } from "./copy-reports.ts";
import { postponedTagsIn } from "./postponed-tags.ts";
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
      isConnected: () => true,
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

  const withLeader = (problem, saved = { read: () => [], write() {} }) => {
    const clock = createManualClock();
    const leader = { problem, names: [] };
    const record = async ({ changes }, { deadlineMs }) => {
      if (leader.problem === undefined) return leader.names.push(...changes.map(({ name }) => name));
      await clock.pass(deadlineMs);
      throw new TswarmError(leader.problem, "no answer");
    };
    const images = { identify: (digest) => ({ digest, architecture: "amd64" }) };
    return { clock, leader, tags: new TagReports({ images, isManager: () => true, record, saved, clock, logger }) };
  };

  it("warn of a new name without a leader, and record it after a restart", async () => {
    const file = join(tmpdir(), `tswarm-postponed-${process.pid}`);
    const saved = postponedTagsIn(file, logger);
    const name = (problem) => withLeader(problem, saved).tags.named([{ digest: "d", names: ["web"] }], {});
    expect(await name("unavailable")).to.contain("have not recorded");
    const { clock, leader, tags } = withLeader(undefined, saved);
    tags.sessionAccepted();
    await clock.pass(1);
    expect([leader.names, existsSync(file)]).to.deep.equal([["web:latest"], false]);
  });

  it("let no deployment overtake a name that waits for a leader", async () => {
    const { leader, tags } = withLeader("unavailable");
    await tags.recorded();
    await tags.named([{ digest: "d", names: ["web"] }], {});
    expect(await tags.recorded().catch(({ code }) => code)).to.equal("unavailable");
    leader.problem = undefined;
    await tags.recorded();
    expect(leader.names).to.deep.equal(["web:latest"]);
  });

  it("let a question about names wait for an election, and for the names of this node", async () => {
    const { clock, leader, tags } = withLeader("unavailable");
    await tags.named([{ digest: "d", names: ["base"] }], {});
    leader.problem = undefined;
    const askAfter = async (failures) => {
      let attempts = 0;
      const ask = async () => {
        if (attempts++ < failures) throw new TswarmError("unavailable", "no leader");
        return leader.names.join();
      };
      const answer = tags.askLeader(ask).catch(({ code }) => code);
      for (let i = 0; i < 100; i++) await clock.pass(250);
      return answer;
    };
    expect([await askAfter(3), await askAfter(Infinity)]).to.eql(["base:latest", "unavailable"]);
  });

  it("warn of a removal without a leader, and record it later", async () => {
    const { clock, leader, tags } = withLeader("unavailable");
    expect(await tags.removed(["web:1"])).to.contain("not recorded");
    leader.problem = undefined;
    await clock.pass(60_000);
    expect(leader.names).to.deep.equal(["web:1"]);
  });
});
