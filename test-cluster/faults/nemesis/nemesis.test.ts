// Runs `make nemesis` for most of a minute, always with the same faults. `make verify-release` draws others each time.
import { expect } from "chai";
import { nemesisCluster, runNemesis } from "#test-cluster/faults/nemesis/nemesis.ts";
import { findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswnmt";
const NUMBER = 74;
const SECONDS = 45;
const SEED = 1;

describe("fault injection on a cluster", () => {
  let cluster: TestCluster;
  let clean: Footprint;

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint([NAME]);
    cluster = await nemesisCluster(NAME, NUMBER, 3);
  });
  after(async () => {
    await cluster?.down();
    expect(footprint([NAME])).to.deep.equal(clean);
  });

  it("client histories stay linearizable and no acknowledged write is lost under kills, pauses, partitions and full disks", async () => {
    const log: string[] = [];
    const { problems, writes, reads, faults } = await runNemesis(cluster, {
      seed: SEED,
      seconds: SECONDS,
      print: (line) => log.push(line),
    });
    expect(problems, log.join("\n")).to.deep.equal([]);
    console.log(`      measured: ${faults} faults, ${writes} writes, ${reads} reads`);
    expect(faults).to.be.greaterThan(5);
    expect(writes).to.be.greaterThan(50);
  });
});
