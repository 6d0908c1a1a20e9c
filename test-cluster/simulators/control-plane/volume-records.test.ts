// An agent's reports and the managers' records together.
import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { lostVolumes } from "#control-plane/api/quorum/lost-volumes.ts";
import { followRemovedNodes } from "#control-plane/controllers/removed-nodes.ts";
import { applyNodeSession, removeNode } from "#control-plane/operations/nodes/nodes.ts";
import { giveUpVolumes } from "#control-plane/operations/volumes/lost-data.ts";
import { recordVolumes } from "#control-plane/operations/volumes/record-volumes.ts";
import { acceptLosses, endLossByArchive } from "#control-plane/operations/volumes/volume-losses.ts";
import { volumeWarnings } from "#control-plane/operations/volumes/volume-warnings.ts";
import { hasVolume, volumesOfNode } from "#control-plane/state/node-volumes.ts";
import { acceptDescription } from "#control-plane/state/reports/node-report.ts";
import { refuseSuccessor } from "#control-plane/volumes/restore/successors.ts";
import { requestBackups } from "#control-plane/volumes/series.ts";
import { savedCluster, using } from "#control-plane/volumes/testing/saved-cluster.ts";
import { describeVolumes } from "#node-agent/reports/description/described-volumes.ts";
import { VolumeReports } from "#node-agent/reports/description/volume-reports.ts";
import { BackupSnapshot, VolumeRecord } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";

describe("the records of volumes", () => {
  let c: ReturnType<typeof savedCluster>;
  let clock: ReturnType<typeof createManualClock>;
  const owners = [{ volume: "data", service: "db", slot: 1 }];
  const DATA = { name: "data", owners, createdAt: 1, usedAt: 1 };
  const LEFTOVERS = Array.from({ length: 1_100 }, (_, i) => ({ name: `a${i}`, usedAt: 2 }));
  /** Unlike `c.run`, it writes no records for a description. */
  const commit = (write) => {
    const tx = c.state.begin();
    write(tx);
    c.state.apply(c.state.index + 1, { id: c.ctx.newId(), time: c.ctx.now, changes: tx.changes() });
  };
  const described = (id, volumes, used = new Set()) =>
    acceptDescription({ ...c.state.get("node", id).description, ...describeVolumes(volumes, used) });
  const openSession = (id, volumes) =>
    commit((tx) => applyNodeSession(tx, c.ctx, id, { ...described(id, volumes), addr: "" }));
  const agentOf = async (id, given) => {
    const volumes = new Map(given.map((each) => [each.name, VolumeRecord.fromPartial(each)]));
    const agent = { volumes, used: new Set(), calls: [], expected: [], isConnected: true, fails: false };
    const describe = async () =>
      commit((tx) => applyNodeSession(tx, c.ctx, id, { ...described(id, volumes, agent.used), addr: undefined }));
    const record = async (request) =>
      c.run((tx) => {
        if (agent.fails) throw new Error("no answer");
        agent.calls.push(request);
        return recordVolumes(tx, id, request);
      });
    const reports = new VolumeReports({
      volumes: () => volumes,
      used: () => agent.used,
      expect: (name) => agent.expected.push(name),
      isConnected: () => agent.isConnected,
      record,
      describe,
      clock,
      logger,
    });
    await reports.reported();
    const create = (fields) => {
      volumes.set(fields.name, VolumeRecord.fromPartial(fields));
      agent.used.add(fields.name);
      return reports.changed(fields.name);
    };
    return Object.assign(agent, { reports, create, describe });
  };
  const remove = (ref) =>
    c.run((tx) => giveUpVolumes(tx, c.ctx, removeNode(tx, c.ctx, { ref, force: true, members: [] })));

  beforeEach(() => {
    c = savedCluster(3);
    clock = createManualClock();
  });

  it("keep a task and its backups with a volume that the description leaves out", async () => {
    const { expected } = await agentOf("n3", [...LEFTOVERS, DATA]);
    const { description, refused } = c.state.get("node", "n3");
    expect([description.volumes.includes("data"), refused, expected]).to.eql([false, [], ["data"]]);
    c.create("db", using(["data"]));
    c.settle();
    expect(c.nodesOf("db")).to.eql(["n3"]);
    expect(c.run((tx) => requestBackups(tx, 0, ["data"]))[0].nodeId).to.equal("n3");
    expect(lostVolumes(c.state).nodesWithUnknownVolumes).to.eql([]);
  });

  it("let the node expect a volume with options, which may stand for a folder of the host", async () => {
    expect((await agentOf("n1", [{ ...DATA, hasOptions: true }])).expected).to.eql(["data"]);
  });

  it("are incomplete until the agent has sent what the description of its session leaves out", async () => {
    const volumes = new Map(LEFTOVERS.map((each) => [each.name, VolumeRecord.fromPartial(each)]));
    openSession("n1", volumes);
    expect([c.state.count("volume"), lostVolumes(c.state).nodesWithUnknownVolumes]).to.eql([1_000, ["n1"]]);
    await agentOf("n1", LEFTOVERS);
    openSession("n1", volumes);
    expect([c.state.count("volume"), lostVolumes(c.state).nodesWithUnknownVolumes]).to.eql([1_100, []]);
  });

  it("keep what only they know when a session begins", async () => {
    const agent = await agentOf("n1", [DATA]);
    agent.volumes.set("data", VolumeRecord.fromPartial({ name: "data", isMissing: true }));
    openSession("n1", agent.volumes);
    expect(volumesOfNode(c.state, c.state.get("node", "n1"))[0]).to.deep.include(DATA);
  });

  it("cost one entry for a change, which is sent again after an error", async () => {
    const agent = await agentOf("n1", LEFTOVERS);
    agent.calls = [];
    await agent.create(DATA);
    expect(agent.calls.map(({ volumes }) => volumes.length)).to.eql([1]);
    agent.fails = true;
    await agent.create({ name: "late" });
    expect(await agent.reports.confirmed().catch(({ code }) => code)).to.equal("unavailable");
    agent.fails = false;
    await clock.pass(5_000);
    expect(hasVolume(c.state, "n1", "late")).to.equal(true);
  });

  it("don't hide what has changed while the node was away", async () => {
    const agent = await agentOf("n1", []);
    await agent.create(DATA);
    agent.isConnected = false;
    agent.volumes.delete("data");
    await agent.create({ name: "other" });
    openSession("n1", agent.volumes);
    expect(["data", "other"].map((name) => hasVolume(c.state, "n1", name))).to.eql([false, true]);
    agent.isConnected = true;
    agent.reports.sessionAccepted(true);
    await agent.reports.recorded();
    expect([...c.state.all("volume")].map(({ name }) => name)).to.eql(["other"]);
  });

  it("keep the owner of missing files, whose task goes to no other node", async () => {
    const agent = await agentOf("n3", []);
    await agent.create(DATA);
    await agent.create({ name: "data", isMissing: true });
    expect(lostVolumes(c.state).missingVolumes, "while nothing needs them").to.eql([]);
    c.create("db", using(["data"]));
    c.settle();
    expect(lostVolumes(c.state).missingVolumes[0]).to.deep.include(DATA);
    expect(c.nodesOf("db")).to.eql(["n3"]);
  });

  it("protect a volume whose record does not change when a service begins to use it", async () => {
    const agent = await agentOf("n1", [{ name: "disk" }]);
    await agent.create(DATA);
    await agent.create({ name: "disk" });
    expect(agent.expected).to.include("disk");
  });

  it("end a loss by an archive only if the service gets that copy", async () => {
    await (await agentOf("n3", [])).create(DATA);
    c.create("db", using(["data"]));
    c.settle();
    remove("n3");
    const successor = await agentOf("n1", [{ ...DATA, createdAt: 2 }]);
    await agentOf("n2", [{ name: "data" }]);
    const filled = () => c.run((tx) => endLossByArchive(tx, "data", "n2"));
    expect([filled().length, c.state.count("loss")]).to.eql([1, 1]);
    successor.volumes.delete("data");
    await successor.reports.changed("data");
    expect([filled().length, c.state.count("loss")]).to.eql([0, 0]);
  });

  it("don't take the volume of another replica on a reinstalled host for the lost one", async () => {
    for (const id of ["n2", "n3"])
      c.changeNode(id, (node) => ({ ...node, description: { ...node.description, linkMac: "02:00:00:00:00:01" } }));
    await agentOf("n3", [DATA]);
    c.create("db", using(["data"]));
    c.settle();
    await agentOf("n2", [{ name: "data", usedAt: 2, owners: [{ ...owners[0], slot: 2 }] }]);
    expect(remove("n3").join()).to.include("db waits for the data");
  });

  it("are deleted with their node", async () => {
    await agentOf("n3", LEFTOVERS);
    await agentOf("n2", [DATA]);
    const replicated = { state: c.state, write: async (operation) => ({ value: c.run(operation) }) };
    followRemovedNodes({ replicated, clock, logger }).start();
    await clock.pass(5_000);
    remove("n3");
    await clock.pass(5_000);
    expect(c.state.count("volume")).to.equal(1);
  });

  it("warn a stack that gets the leftover of another one, until it is declared as external", async () => {
    await agentOf("n1", [{ name: "crm_db_data", stack: "crm" }]);
    const warnings = (labels) => {
      const mounts = [{ type: "volume", source: "crm_db_data", labels }];
      return volumeWarnings(c.state, c.specOf("x", { task: { container: { mounts } } })).join();
    };
    expect(warnings({ [STACK_LABEL]: "crm_db" })).to.include("that stack crm has left");
    expect([warnings({ [STACK_LABEL]: "crm" }), warnings({})]).to.eql(["", ""]);
  });

  it("keep a loss beyond updates, and `latest` means the successor only when that is accepted", async () => {
    await (await agentOf("n3", [])).create(DATA);
    c.create("db", using(["data"]));
    c.settle();
    remove("n3");
    await agentOf("n2", [{ ...DATA, createdAt: 2 }]);
    const { spec } = c.update("db", using(["data", "logs"]));
    const all = [
      { id: "good", createdAt: 1 },
      { id: "empty", createdAt: 2, followsLoss: true },
    ].map((fields) => BackupSnapshot.fromPartial({ volume: "data", owners, ...fields }));
    expect(volumeWarnings(c.state, spec).join()).to.include("accept-loss data");
    expect(() => refuseSuccessor(c.state, all[1], all)).to.throw("--snapshot good data");
    c.run((tx) => acceptLosses(tx, "data"));
    expect(volumeWarnings(c.state, spec)).to.eql([]);
    expect(() => refuseSuccessor(c.state, all[1], all)).not.to.throw();
  });
});
