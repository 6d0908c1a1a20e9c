// Several nodes join the quorum of a single manager in quick succession. All times are simulated.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { updateNode } from "#control-plane/operations/nodes/nodes.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { NO_FAULTS } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { Simulation } from "#test-cluster/simulators/control-plane/simulate.ts";
import { pick } from "#test-cluster/simulators/kit/draw.ts";

const SEEDS = 10;
const JOINING = 4;
describe("managers that join in quick succession", function () {
  this.timeout(60_000);
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "quick-joins-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  for (let seed = 1; seed <= SEEDS; seed++)
    it(`all become ready, reachable voters, seed ${seed}`, async () => {
      const random = seededRandom(seed);
      const delays = { delayMs: pick(random, [0.2, 5, 40]), syncMs: pick(random, [1, 20, 100]) };
      const faults = { ...NO_FAULTS, ...delays, managers: 1, workers: JOINING };
      const sim = new Simulation({ seed, seconds: 0, faults }, dir);
      const pass = (ms: number) => sim.faultPhase(sim.time.now + ms);
      const leader = () => sim.managers.find((manager) => manager.leading)!.instance!;
      await pass(5_000);
      const { replicated, actor } = leader();
      let afterMs = 0;
      for (const { nodeId: id } of sim.hosts.slice(1)) {
        afterMs += pick(random, [1, 50, 1_000]);
        sim.time.after(afterMs, actor, () => {
          void replicated.write((tx, ctx) => {
            const { meta, spec } = tx.get("node", id)!;
            updateNode(tx, ctx, { id, version: meta!.version, spec: { ...spec!, role: NodeRole.MANAGER } });
          });
        });
      }
      await pass(20_000);
      expect(sim.violation).to.equal(null);
      const { members } = leader().log!.status();
      expect(members.filter(({ voter, reachable }) => voter && reachable)).to.have.length(JOINING + 1);
      expect([...sim.reference.state.all("node")].filter(isReady)).to.have.length(JOINING + 1);
    });
});
