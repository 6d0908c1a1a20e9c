import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { Surveys } from "#control-plane/nodes/dispatcher/surveys.ts";
import { setSilence } from "#control-plane/operations/nodes/nodes.ts";
import { createFakeCluster, makeNetwork, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { type Probe, ProbeResult } from "#proto/gen/control.ts";
import { PortConfig, PortMode, PortProtocol } from "#proto/gen/types.ts";

/** The time at which a fake cluster begins. */
const HEARD_AT = 1_000_000;
const ANSWERS = { hostAnswers: true, silentTasks: [], staleTasks: [], widespread: false, heardAt: HEARD_AT };
const NODES = ["n1", "n2", "n3", "n4"];

describe("surveys of silent nodes", () => {
  /** Each node has a task. All probes are for n1, whose agent is silent. */
  const setup = ({ task = {}, silent = ["n1"], frozen = [] as string[] } = {}) => {
    const cluster = createFakeCluster(1, NODES.length);
    const { state } = cluster;
    cluster.commit((tx) => {
      const [overlay, ingress] = ["net1", "net2"].map(makeNetwork);
      tx.put("network", overlay!);
      tx.put("network", { ...ingress!, spec: { ...ingress!.spec!, ingress: true } });
      for (const [i, node] of [...tx.all("node")].entries()) {
        const address = { networkId: "net2", ipv4: `10.9.0.${i + 1}`, ipv6: "" };
        tx.put("node", { ...node, ingress: address });
      }
      setSpec(
        tx,
        "web",
        makeSpec("web", NODES.length, { networks: [{ target: "net1" }, { target: "net2" }], ...task }),
      );
      const port = { mode: PortMode.INGRESS, protocol: PortProtocol.TCP, published: 8080, target: 80 };
      tx.put("service", { ...tx.get("service", "web")!, ports: [PortConfig.fromPartial(port)] });
    });
    cluster.settle();
    const own = state.tasksOfNode("n1")[0]!;
    const isForTask = ({ target }: Probe) => own.attachments.some(({ ipv4 }) => ipv4.startsWith(`${target}/`));
    const world = { outcomeOf: (_probe: Probe) => "answered", sent: 0 };
    const open = async (nodeId: string, { value }) => {
      if (frozen.includes(nodeId)) await new Promise(() => {});
      world.sent += value.probes.length;
      const results = value.probes.map((probe, index) =>
        ProbeResult.fromPartial({ index, outcome: world.outcomeOf(probe) }),
      );
      return { frames: results.map((value) => ({ frame: { $case: "probe", value } })), close() {} };
    };
    const clock = createManualClock();
    const isDown = (id: string) => state.get("node", id)!.status!.message !== "";
    const options = {
      ...{ state, clock, logger: silentLogger, broker: { open }, sessions: new Map(NODES.map((id) => [id, {}])) },
      silenceOf: (id: string) => (isDown(id) ? undefined : silent.includes(id) ? 12_500 : 0),
      onChange: (id, found) => cluster.commit((tx) => setSilence(tx, cluster.ctx, id, found)),
    };
    const surveys = new Surveys(options);
    const verdict = async (outcomeOf: typeof world.outcomeOf, ms = 2_500) => {
      world.outcomeOf = outcomeOf;
      surveys.begin("n1", { heardAt: HEARD_AT, toldAt: HEARD_AT });
      await clock.pass(ms);
      const found = surveys.verdictOf("n1");
      cluster.commit((tx) => setSilence(tx, cluster.ctx, "n1", found, "no heartbeat"));
      return found;
    };
    const stored = () => state.get("node", "n1")!.status!.silence;
    return { verdict, own, isForTask, world, clock, surveys, stored, options, cluster };
  };

  it("find that all answer with one probe for each address and port", async () => {
    const { verdict, world } = setup();
    expect(await verdict(() => "answered")).to.deep.equal(ANSWERS);
    expect(world.sent).to.equal(5);
  });

  it("find a lost host", async () => expect(await setup().verdict(() => "timeout")).to.equal(undefined));

  it("take an answer of a task for one of its host", async () => {
    const { verdict, isForTask } = setup();
    expect(await verdict((probe) => (isForTask(probe) ? "answered" : "timeout"))).to.deep.equal(ANSWERS);
  });

  it("repeat lost probes", async () => {
    const { verdict, world } = setup();
    expect(await verdict(() => (world.sent <= 20 ? "timeout" : "answered"))).to.deep.equal(ANSWERS);
  });

  it("ask another node if one hangs", async () =>
    expect(await setup({ frozen: ["n2"] }).verdict(() => "answered", 4_000)).to.deep.equal(ANSWERS));

  it("find a task that does not answer, or whose program has ended", async () => {
    for (const outcome of ["timeout", "refused"]) {
      const { verdict, isForTask, own } = setup();
      const isBad = (probe: Probe) => isForTask(probe) && (outcome === "timeout" || probe.port === 80);
      expect(await verdict((probe) => (isBad(probe) ? outcome : "answered"))).to.deep.equal({
        ...ANSWERS,
        silentTasks: [own.id],
      });
    }
  });

  it("don't take a task with data for dead because its port is closed", async () => {
    const container = { image: "localhost/web:1", mounts: [{ type: "bind", source: "/data" }] };
    const { verdict } = setup({ task: { container } });
    expect(await verdict(({ port }) => (port === 80 ? "refused" : "answered"))).to.deep.equal(ANSWERS);
  });

  it("take a task with data for dead only if nothing else answers on the overlays", async () => {
    const task = { container: { image: "localhost/web:1", mounts: [{ type: "bind", source: "/data" }] } };
    const [walled, rebooted] = [setup({ task }), setup({ task })];
    expect(await walled.verdict((probe) => (walled.isForTask(probe) ? "timeout" : "answered"))).to.deep.equal(ANSWERS);
    const found = await rebooted.verdict(({ target }) => (target === "192.0.2.1" ? "answered" : "timeout"));
    expect(found.silentTasks).to.deep.equal([rebooted.own.id]);
  });

  it("send nothing from containers that the node does not know, and name the replicas that can't answer them", async () => {
    const { verdict, cluster, own } = setup();
    cluster.now++;
    cluster.commit((tx) => {
      for (const task of cluster.tasks()) if (task.id !== own.id) tx.delete("task", task.id);
      setSpec(tx, "app", makeSpec("app", 4, { networks: [{ target: "net1" }] }));
    });
    cluster.settle();
    const senders = new Set<string>();
    const found = await verdict(({ taskId }) => senders.add(taskId) && "answered");
    expect([...senders]).to.deep.equal([""]);
    expect(found.staleTasks).to.include(own.id);
  });

  it("know that a task does not run that was created after the node's session had ended", async () => {
    const { verdict, cluster } = setup();
    cluster.now++;
    cluster.commit((tx) => setSpec(tx, "db", makeSpec("db", 1, { placement: { constraints: ["node.id==n1"] } })));
    cluster.control();
    expect((await verdict(() => "answered")).silentTasks).to.deep.equal([cluster.tasks("db")[0]!.id]);
  });

  it("find a lost host among silent ones that answer", async () => {
    const { verdict, surveys, clock } = setup({ silent: NODES.slice(0, 3) });
    for (const id of ["n2", "n3"]) surveys.begin(id, { heardAt: HEARD_AT });
    await clock.pass(1_000);
    const isOwn = (probe: Probe) => probe.nodeId === "" || probe.station || probe.target === "192.0.2.1";
    expect(await verdict((probe) => (isOwn(probe) ? "timeout" : "answered"))).to.equal(undefined);
  });

  it("send no probe that a policy denies", async () => {
    const { verdict, isForTask, cluster } = setup();
    const service = structuredClone(cluster.state.get("service", "web")!);
    service.spec!.task!.policy = { mode: 0, allowFrom: { rules: [] } };
    cluster.commit((tx) => tx.put("service", service));
    expect(await verdict((probe) => (isForTask(probe) ? "timeout" : "answered"))).to.deep.equal(ANSWERS);
  });

  it("prove no loss if no probe can be sent, or most nodes are silent", async () => {
    const unproven = { ...ANSWERS, hostAnswers: false };
    expect(await setup().verdict(() => "failed")).to.deep.equal(unproven);
    expect(await setup({ silent: NODES.slice(0, 3) }).verdict(() => "timeout")).to.deep.equal({
      ...unproven,
      widespread: true,
    });
    expect(await setup({ silent: NODES.slice(0, 2) }).verdict(() => "timeout")).to.equal(undefined);
  });

  it("go on under a new leader until the host is lost, and then end", async () => {
    const { verdict, world, clock, surveys, stored, options } = setup();
    await verdict(() => "answered");
    surveys.stop();
    new Surveys(options);
    world.outcomeOf = () => "failed";
    await clock.pass(11_000);
    expect(stored()).to.include({ hostAnswers: true });
    world.outcomeOf = () => "timeout";
    await clock.pass(10_000);
    expect(stored()).to.include({ hostAnswers: true });
    await clock.pass(5_000);
    expect(stored()).to.equal(undefined);
    const { sent } = world;
    await clock.pass(60_000);
    expect(world.sent).to.equal(sent);
  });
});
