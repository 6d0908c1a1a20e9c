import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { applyNodeSession, joinNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog, member } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { expireRegistrations, REGISTRATION_MS } from "./registrations.ts";

describe("registered nodes without a session", () => {
  const setup = async () => {
    const clock = createManualClock();
    const replicated = createReplicatedState(createState(), clock, seededRandom(1));
    const log = createMemoryLog(replicated.machine);
    replicated.attach(log);
    const join = (id: string, role: NodeRole) =>
      replicated.write((tx, ctx) => joinNode(tx, ctx, { id, joinKey: id, hostname: id, role, addr: "192.0.2.1" }));
    const component = expireRegistrations({ log, replicated, clock, logger: silentLogger });
    const ids = () => [...replicated.state.all("node")].map((node) => node.id).sort();
    return { clock, replicated, log, join, component, ids };
  };

  it("are removed after ten minutes, except members of the quorum", async () => {
    const { clock, replicated, log, join, component, ids } = await setup();
    await join("early", NodeRole.WORKER);
    await clock.pass(REGISTRATION_MS / 2);
    await component.start(undefined);
    await join("worker", NodeRole.WORKER);
    await join("manager", NodeRole.MANAGER);
    await join("voter", NodeRole.MANAGER);
    await join("came", NodeRole.WORKER);
    await replicated.write((tx, ctx) => applyNodeSession(tx, ctx, "came", { description: undefined, addr: undefined }));
    log.setStatus({ members: [member(1, "voter")] });
    await clock.pass(REGISTRATION_MS / 2);
    expect(ids()).to.deep.equal(["came", "manager", "voter", "worker"]);
    await clock.pass(REGISTRATION_MS / 2);
    expect(ids()).to.deep.equal(["came", "voter"]);
    log.setStatus({ members: [] });
    await clock.pass(REGISTRATION_MS);
    expect(ids()).to.deep.equal(["came"]);
    component.stop("");
  });

  it("are removed by the next leader if this manager loses the leadership", async () => {
    const { clock, join, component, ids } = await setup();
    await component.start(undefined);
    await join("worker", NodeRole.WORKER);
    component.stop("");
    await clock.pass(3 * REGISTRATION_MS);
    expect(ids()).to.deep.equal(["worker"]);
  });
});
