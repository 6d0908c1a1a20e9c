// Single faults in a quiet cluster of real managers and sessions. All times are simulated.
import { expect } from "chai";
import { ServiceMode } from "#proto/gen/types.ts";
import { isLost, nodeState } from "#proto/model/node.ts";
import { isLive, isRunning } from "#proto/model/task.ts";
import type { FaultMix } from "#test-cluster/simulators/control-plane/fault-mix.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";

/** Leaves a second to start replicas. */
const EARLY_MS = 4_000;
/** No node can miss three heartbeats in this time. */
const PATIENT_MS = 8_000;

describe("lost hosts in a simulated cluster", function () {
  this.timeout(60_000);
  let sim: QuietCluster;
  /** Each node that has been down, with the reason. */
  let reasons: Map<string, string>;

  const pass = (ms: number) => sim.pass(ms);
  const host = (name: string) => sim.host(name);
  const leader = () => sim.leader;
  const downAfter = (ms: number) => pass(ms).then(() => [...reasons.keys()].sort());
  const start = async (faults: Partial<FaultMix> = {}) => {
    sim = new QuietCluster(faults);
    reasons = new Map();
    sim.reference.state.watch(() => {
      for (const node of sim.reference.state.all("node"))
        if (isLost(node)) reasons.set(node.description!.hostname, node.status!.message);
    });
    await pass(9_000);
  };
  const cut = (name: string, others?: string[]) => sim.cutOff(name, others);
  const blockProbes = (name: string, from = sim.hosts) => {
    for (const witness of from) witness.blockedProbes.add(host(name).address);
  };

  afterEach(() => sim.remove());

  it("declares a worker down early, says why, and does so again after its return", async () => {
    await start();
    for (let loss = 0; loss < 2; loss++) {
      const repair = cut("w2");
      expect(await downAfter(EARLY_MS)).to.deep.equal(["w2"]);
      expect(reasons.get("w2")).to.equal("no heartbeat, and its host does not answer m2 or m3 or w1");
      repair();
      await pass(3_000);
      expect(isLost(sim.reference.state.get("node", "node-w2"))).to.equal(false);
      reasons.clear();
    }
  });

  for (const workers of [0, 3])
    it(`declares the leader's node down early, with ${workers} workers`, async () => {
      await start({ workers });
      const name = leader().host;
      cut(name);
      expect(await downAfter(EARLY_MS)).to.deep.equal([name]);
    });

  const DOUBTS: Record<string, () => unknown> = {
    "an agent ends": () => host("w2").crash("ends"),
    "a link is cut for 2 s": () => sim.time.after(2_000, sim.time.world, cut("w2")),
    "probes are blocked": () => blockProbes("w2"),
    "probes are blocked, and then the agent ends": async () => {
      blockProbes("w2");
      await pass(1_500);
      host("w2").crash("ends");
    },
    "a rate limit lets a probe pass just before the agent ends": async () => {
      blockProbes("w2");
      await pass(1_500);
      for (const witness of sim.hosts) witness.blockedProbes.clear();
      await pass(1_000);
      blockProbes("w2");
      host("w2").crash("ends");
    },
    "probes have long been blocked, and then the agent and the leader end": async () => {
      blockProbes("w2");
      await pass(12_000);
      host("w2").crash("ends");
      leader().crash("ends");
    },
    "one witness misses a host whose agent has ended": () => {
      host("w2").crash("ends");
      blockProbes("w2", [host("w1")]);
    },
    "two hosts are lost at once": () => [cut("w1"), cut("w2")],
    "two hosts are lost at once, and one returns": () => {
      cut("w2");
      sim.time.after(2_000, sim.time.world, cut("w1"));
    },
  };
  for (const [what, fault] of Object.entries(DOUBTS))
    it(`waits if ${what}`, async () => {
      await start();
      await fault();
      expect(await downAfter(PATIENT_MS)).to.deep.equal([]);
    });

  describe("with a task that has a volume", () => {
    const stateOfW2 = () => nodeState(sim.reference.state.get("node", "node-w2"));
    const running = (name: string) =>
      [...sim.reference.state.all("task")].filter(
        (task) => task.serviceName === name && isLive(task) && isRunning(task),
      );
    const onW2 = (name: string) => running(name).filter(({ nodeId }) => nodeId === "node-w2");
    const kept = () => ["db", "agent"].flatMap(onW2).map(({ id }) => id);
    let before: string[];
    let repair: () => void;

    beforeEach(async () => {
      await start();
      const container = { image: IMAGE, mounts: [{ type: "volume", source: "data", target: "/data" }] };
      await sim.createServices({
        db: { replicas: 1, task: { container, placement: { constraints: ["node.hostname==w2"] } } },
        web: { replicas: 6, task: { container: { image: IMAGE } } },
        agent: { serviceMode: ServiceMode.GLOBAL, task: { container: { image: IMAGE } } },
      });
      before = kept();
      expect([before.length, onW2("web").length]).to.deep.equal([2, 1]);
      repair = cut("w2");
      await pass(6_000);
    });

    it("replaces only the other replicas early, and declares the node down after three periods", async () => {
      expect([stateOfW2(), running("web").length, onW2("web").length]).to.deep.equal(["disconnected", 6, 0]);
      expect(kept()).to.deep.equal(before);
      expect(await downAfter(10_000)).to.deep.equal(["w2"]);
      expect(onW2("db")).to.deep.equal([]);
    });

    it("keeps the task if the host returns", async () => {
      repair();
      expect(await downAfter(20_000)).to.deep.equal([]);
      expect([stateOfW2(), kept()]).to.deep.equal(["ready", before]);
    });

    it("lets the next leader declare the node down", async () => {
      leader().crash("ends");
      expect(await downAfter(20_000)).to.include("w2");
    });
  });

  it("does not count the time in which the leader is stalled", async () => {
    await start({ managers: 1 });
    const repair = cut("w2");
    await pass(1_000);
    leader().pause(4_000);
    await pass(4_500);
    repair();
    expect(await downAfter(PATIENT_MS)).to.deep.equal([]);
  });

  it("does not count a witness that hangs after its report", async () => {
    await start({ managers: 1, workers: 2 });
    cut("w2");
    await pass(1_000);
    host("w1").pause(PATIENT_MS);
    expect(await downAfter(PATIENT_MS)).to.deep.equal([]);
  });

  it("lets an agent return at once to a leader that it has wrongly given up", async () => {
    await start();
    const repair = cut("w1", [leader().host]);
    await pass(1_500);
    expect(host("w1").instance!.session!.leader()).to.equal(undefined);
    repair();
    await pass(1_500);
    expect(host("w1").instance!.session!.leader()).to.be.a("string");
  });

  it("waits for three periods after the operator has raised the period", async () => {
    await start();
    void leader().instance!.replicated.write((tx) => {
      const cluster = tx.cluster()!;
      tx.put("cluster", { ...cluster, spec: { ...cluster.spec!, heartbeatMs: 6_000 } });
    });
    await pass(500);
    cut("w2");
    expect(await downAfter(PATIENT_MS)).to.deep.equal([]);
    expect(await downAfter(11_000)).to.deep.equal(["w2"]);
  });
});
