// Runs `make nemesis-agents` for half a minute, always with the same faults. `make verify-release` draws others each time.
import { expect } from "chai";
import { agentNemesisCluster, runAgentNemesis } from "#test-cluster/faults/nemesis/agents.ts";
import { findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswagn";
const NUMBER = 65;
const SECONDS = 30;
const SEED = 1;

describe("fault injection on agents", () => {
  let cluster: TestCluster;
  let clean: Footprint;

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint([NAME]);
    cluster = await agentNemesisCluster(NAME, NUMBER, 3);
  });
  after(async () => {
    await cluster?.down();
    expect(footprint([NAME])).to.deep.equal(clean);
  });

  it("every node recovers from full disks, exhausted file descriptors, killed agents and slow readers", async () => {
    const log: string[] = [];
    const { problems, faults } = await runAgentNemesis(cluster, {
      seed: SEED,
      seconds: SECONDS,
      print: (line) => log.push(line),
    });
    expect(problems, log.join("\n")).to.deep.equal([]);
    console.log(`      measured: ${faults} faults`);
    expect(faults).to.be.greaterThan(2);
  });
});
