import { expect } from "chai";
import { nextAttempt, requestBackups } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { workingLeader } from "#control-plane/volumes/testing/working-leader.ts";
import { companionsOf } from "./companions.ts";
import { allPoliciesIn } from "./policies.ts";

describe("the volumes of one task", () => {
  let c: ReturnType<typeof savedCluster>;
  let leader: ReturnType<typeof workingLeader>;
  const series = (name) => c.state.get("backup", `${name}/db.1`);
  const saved = () => ["tables", "journal"].filter((name) => series(name)?.last);
  const start = (backups = []) => {
    c = savedCluster(1);
    c.report("n1", { tables: "db.1", journal: "db.1" });
    c.create("db", using(["tables", "journal"], { backups }));
    c.settle();
    leader = workingLeader(c);
    return leader.pass(1);
  };
  const backUp = (...volumes) => {
    c.run((tx) => requestBackups(tx, c.ctx.now, volumes));
    return leader.pass(3);
  };

  for (const named of [["tables", "journal"], ["journal"]])
    it(`are saved in one pause after \`backup now ${named.join(" ")}\``, async () => {
      await start();
      await backUp(...named);
      expect([saved(), leader.agents.requests]).to.deep.equal([["tables", "journal"], ["backup"]]);
    });

  it("are saved in one stop if one of them asks for that", async () => {
    await start([{ volume: "tables", consistent: "stop" }]);
    await backUp("journal", "tables");
    await leader.pass(10);
    expect([saved(), leader.agents.requests]).to.deep.equal([["tables", "journal"], ["backup"]]);
  });

  for (const own of [{ consistent: "none" }, { schedule: "0 0 1 6 *" }, { isExcluded: true }])
    it(`leave out one with ${JSON.stringify(own)}`, async () => {
      await start([{ volume: "journal", consistent: "pause", ...own }]);
      await backUp("tables");
      expect(saved()).to.deep.equal(["tables"]);
    });

  it("don't wait for one that fails, which then tries by itself", async () => {
    await start();
    leader.agents.brokenVolumes = ["tables", "journal"];
    await backUp("tables", "journal");
    const [failed] = ["tables", "journal"].filter((name) => !saved().includes(name));
    expect([saved().length, series(failed).failure.reason]).to.deep.equal([1, "broken"]);
    expect(nextAttempt(series(failed))).to.equal(series(failed).failure.since + 5_000);
    expect(companionsOf(c.state, allPoliciesIn(c.state), series(saved()[0]), c.ctx.now)).to.deep.equal([]);
  });
});
