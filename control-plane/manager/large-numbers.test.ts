import { expect } from "chai";
import * as fc from "fast-check";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { encodeCommand } from "#control-plane/state/codec.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Command } from "#proto/gen/store.ts";
import { Node, Task } from "#proto/gen/types.ts";

const UNREADABLE = Node.fromPartial({ id: "n", issuer: "ca", certificateShown: 2 ** 60, drainDeadline: 7 });

const commandOf = (table, object) => {
  const tx = createState().begin();
  tx.put(table, object);
  return { id: "a", time: 1, changes: tx.changes() };
};

const setup = () => {
  const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  return { replicated, log };
};

describe("numbers above 2^53 in the state", () => {
  it("are not proposed", async () => {
    const { replicated, log } = setup();
    const error = await replicated.write((tx) => tx.put("node", UNREADABLE)).catch((thrown) => thrown);
    expect(error.code).to.equal("invalid");
    expect(log.entries).to.have.length(0);
  });

  it("a command that can be encoded can be decoded", async () => {
    const number = fc.oneof(fc.maxSafeInteger(), fc.bigInt(-(2n ** 63n), 2n ** 64n).map(Number));
    let accepted = 0;
    await fc.assert(
      fc.property(number, fc.boolean(), (value, isSigned) => {
        const task = { id: "t", ...(isSigned ? { spec: { container: { oomScoreAdj: value } } } : { run: value }) };
        const command = commandOf("task", Task.fromPartial(task));
        let data: Uint8Array;
        try {
          data = encodeCommand(command);
        } catch {
          return;
        }
        accepted++;
        const decoded = Command.decode(data).changes[0].object.object.value;
        expect(isSigned ? decoded.spec.container.oomScoreAdj : decoded.run).to.equal(value);
      }),
    );
    expect(accepted).to.be.above(0);
  });

  it("are read as 0 from a log entry", () => {
    const { replicated } = setup();
    const data = Command.encode(commandOf("node", UNREADABLE)).finish();
    replicated.machine.apply([{ kind: "entry", index: 1, data }]);
    expect(replicated.state.get("node", "n")).to.include({ issuer: "ca", certificateShown: 0, drainDeadline: 7 });
  });

  it("are read as 0 from a snapshot", () => {
    const [written, restored] = [createState(), createState()];
    written.apply(1, commandOf("node", UNREADABLE));
    restored.restore(1, written.snapshot());
    expect(restored.get("node", "n")).to.include({ issuer: "ca", certificateShown: 0, drainDeadline: 7 });
  });
});
