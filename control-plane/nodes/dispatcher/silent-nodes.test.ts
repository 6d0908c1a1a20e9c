import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { makeNode } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Task } from "#proto/gen/types.ts";
import { createSilentNodes } from "./silent-nodes.ts";

describe("nodes that are silent at the same moment", () => {
  /** Five nodes with 400 tasks each are silent. `commands` gets the nodes that each command changes. */
  const setup = async () => {
    const clock = createManualClock();
    const replicated = createReplicatedState(createState(), clock, seededRandom(1));
    replicated.attach(createMemoryLog(replicated.machine));
    const silent = createSilentNodes(replicated, clock, silentLogger);
    for (const nodeId of ["a", "b", "c", "d", "e"]) {
      await replicated.write((tx) => {
        tx.put("node", makeNode(nodeId));
        for (let i = 0; i < 400; i++) tx.put("task", Task.fromPartial({ id: `${nodeId}${i}`, serviceId: "s", nodeId }));
      });
      silent.add(nodeId, undefined, "silent");
    }
    const commands: string[] = [];
    replicated.state.watch(({ events }) => commands.push(events.map(({ object }) => object.id).join("")));
    return { clock, silent, commands, replicated };
  };

  it("are marked as down in portions", async () => {
    const { clock, commands } = await setup();
    await clock.pass(10);
    expect(commands).to.deep.equal(["abc", "de"]);
  });

  it("stay up if they are back before their turn", async () => {
    const { clock, silent, commands } = await setup();
    silent.delete("d");
    await clock.pass(10);
    expect(commands).to.deep.equal(["abc", "e"]);
  });

  it("are marked later if the log is not available, unless they are back by then", async () => {
    const { clock, silent, commands, replicated } = await setup();
    const { write } = replicated;
    replicated.write = async () => {
      silent.delete("b");
      throw new TswarmError("unavailable", "the log is busy");
    };
    await clock.pass(10);
    replicated.write = write;
    await clock.pass(2000);
    expect([...commands.join("")].sort()).to.deep.equal(["a", "c", "d", "e"]);
  });

  it("are left to the next leader", async () => {
    const { clock, silent, commands } = await setup();
    silent.clear();
    await clock.pass(10);
    expect(commands).to.deep.equal([]);
  });
});
