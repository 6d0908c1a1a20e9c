// Faults that spare the data path, and what follows when nodes return. All times are simulated. The rule that working
// containers keep working judges each of these runs too.
import { expect } from "chai";
import { ServiceMode, UpdateOrder } from "#proto/gen/types.ts";
import { nodeState } from "#proto/model/node.ts";
import { closePort, freeze, hangDisk } from "#test-cluster/simulators/control-plane/control-faults.ts";
import { IMAGE } from "#test-cluster/simulators/control-plane/images.ts";
import { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";

const MANAGERS = ["m1", "m2", "m3"];
const WORKERS = ["w1", "w2", "w3", "w4"];
const MINUTE_MS = 60_000;
const ON_WORKERS = { constraints: ["node.role==worker"] };
const TASK = { container: { image: IMAGE }, networks: [{ target: "net" }], placement: ON_WORKERS };
const WEB = { replicas: 8, task: TASK, ports: [{ target: 80, published: 8080 }] };
const VOLUME = { type: "volume", source: "data-{{.Task.Slot}}", target: "/data" };
const ALL_KINDS = {
  web: WEB,
  db: { replicas: 4, task: { ...TASK, container: { image: IMAGE, mounts: [VOLUME] } } },
  job: { serviceMode: ServiceMode.REPLICATED_JOB, replicas: 4, task: TASK },
  client: { serviceMode: ServiceMode.GLOBAL, task: { ...TASK, placement: {} } },
};

describe("silent nodes in a simulated cluster", function () {
  this.timeout(120_000);
  let sim: QuietCluster;
  let wentDown: Set<string>;

  const start = async (services, faults = {}) => {
    sim = new QuietCluster({ workers: WORKERS.length, ...faults });
    wentDown = new Set();
    sim.reference.state.watch(() => {
      for (const node of sim.reference.state.all("node"))
        if (nodeState(node) === "down") wentDown.add(node.description.hostname);
    });
    await sim.pass(9_000);
    await sim.createOverlay("net");
    await sim.createServices(services);
  };
  const ids = (tasks) => [...tasks].map(({ id }) => id).sort();
  const snapshot = () => ({
    running: ids(sim.running()),
    tasks: ids(sim.reference.state.all("task")),
    starts: sim.starts,
  });
  const on = (name: string, service = "web") => sim.running(service).filter(({ nodeId }) => nodeId === `node-${name}`);
  const spread = () => WORKERS.map((name) => on(name).length);
  const states = () => [...new Set([...sim.reference.state.all("node")].map(nodeState))];
  const backendsAt = (name: string) => [...sim.host(name).kernelView.published.values()][0].backends.length;
  const silence = (...names: string[]) => closePort(sim.world, names, MANAGERS, "both");
  const freezeAgents = (...names: string[]) =>
    freeze(
      sim.world,
      names.map((name) => sim.host(name)),
    );

  afterEach(() => sim.remove());

  const FAULTS = {
    "the port is closed for one worker": { begin: () => silence("w2"), down: ["w2"] },
    "the port is closed for all workers": { begin: () => silence(...WORKERS), down: WORKERS },
    "the port is closed for requests": {
      begin: () => closePort(sim.world, ["w2"], MANAGERS, "requests"),
      down: ["w2"],
    },
    "the port is closed for answers": {
      begin: () => closePort(sim.world, WORKERS, MANAGERS, "answers"),
      down: WORKERS,
    },
    "one agent is frozen": { begin: () => freezeAgents("w2"), down: ["w2"] },
    "all agents are frozen": { begin: () => freeze(sim.world, sim.hosts), down: [...MANAGERS, ...WORKERS], ms: 40_000 },
    "the leader is frozen": { begin: () => freeze(sim.world, [sim.leader]), down: [], hasNewLeader: true },
    "all managers are frozen": { begin: () => freeze(sim.world, sim.managers), down: [] },
    "the leader's disk hangs": { begin: () => hangDisk(sim.world, sim.leader), down: [], hasNewLeader: true },
    "everything is paused": { begin: () => freeze(sim.world, [...sim.hosts, ...sim.managers]), down: [] },
  };
  for (const [what, { begin, down, hasNewLeader = false, ms = MINUTE_MS }] of Object.entries(FAULTS))
    it(`stops and creates nothing if ${what}`, async () => {
      await start(ALL_KINDS);
      const [before, leader] = [snapshot(), sim.leader];
      expect(before.running).to.have.length(23);
      const repair = begin();
      // A disk that hangs is noticed only when something is written.
      if (hasNewLeader) await sim.createOverlay("other");
      await sim.pass(ms);
      expect(sim.managers.some((manager) => manager.leading && manager !== leader) || !hasNewLeader).to.equal(true);
      expect(backendsAt("m1")).to.equal(8);
      repair();
      await sim.pass(MINUTE_MS);
      expect([...wentDown]).to.have.members(down);
      expect(states()).to.deep.equal(["ready"]);
      expect(snapshot()).to.deep.equal(before);
    });

  it("replaces only a task that has ended on a silent node", async () => {
    await start({ web: WEB });
    const [ended, kept] = on("w2");
    freezeAgents("w2");
    sim.host("w2").containers.get(ended.id).state = "exited";
    await sim.pass(25_000);
    expect([sim.running("web").length, backendsAt("m1"), ids(on("w2"))]).to.deep.equal([8, 8, [kept.id]]);
  });

  describe("after the time for silent nodes", () => {
    it("replaces the replicas, but no task with data and no job", async () => {
      await start(ALL_KINDS);
      const counts = () => ["web", "db", "job"].map((name) => sim.running(name).length);
      silence("w2");
      await sim.pass(5 * MINUTE_MS);
      expect(counts()).to.deep.equal([8, 4, 4]);
      await sim.pass(30_000);
      expect([counts(), backendsAt("m1")]).to.deep.equal([[10, 4, 4], 8]);
    });

    it("keeps the old tasks if they spread the service better when their node returns", async () => {
      await start({ web: { ...WEB, silentNodeMs: 10_000 } });
      const before = ids(sim.running());
      const repair = silence("w2");
      await sim.pass(40_000);
      expect(sim.running()).to.have.length(10);
      repair();
      await sim.pass(MINUTE_MS);
      expect(ids(sim.running())).to.deep.equal(before);
    });

    it("keeps a replica in service whose replacement finds no node, and withdraws that at the return", async () => {
      const task = { ...TASK, placement: { constraints: ["node.hostname==w2"] } };
      await start({ web: { ...WEB, replicas: 1, task, silentNodeMs: 10_000 } });
      const before = snapshot();
      const repair = silence("w2");
      await sim.pass(MINUTE_MS);
      expect([sim.reference.state.count("task"), backendsAt("m1")]).to.deep.equal([2, 1]);
      repair();
      await sim.pass(MINUTE_MS);
      expect([ids(sim.running()), sim.starts]).to.deep.equal([before.running, before.starts]);
    });
  });

  describe("after a host was cut off", () => {
    it("keeps a task whose replacement has found no node", async () => {
      const task = { ...ALL_KINDS.db.task, placement: { constraints: ["node.hostname==w2"] } };
      await start({ db: { replicas: 1, task } });
      const before = snapshot();
      const repair = sim.cutOff("w2");
      await sim.pass(30_000);
      expect(sim.reference.state.count("task")).to.equal(2);
      repair();
      await sim.pass(MINUTE_MS);
      expect([ids(sim.running()), sim.starts]).to.deep.equal([before.running, before.starts]);
    });

    it("stops a task whose replacement serves and is spread as well", async () => {
      await start({ web: { ...WEB, replicas: 1 } });
      const name = WORKERS.find((name) => on(name).length > 0);
      const repair = sim.cutOff(name);
      await sim.pass(30_000);
      const replacements = sim.running().filter(({ nodeId }) => nodeId !== `node-${name}`);
      expect(replacements).to.have.length(1);
      repair();
      await sim.pass(MINUTE_MS);
      expect(ids(sim.running())).to.deep.equal(ids(replacements));
    });
  });

  describe("after a power cut of all workers", () => {
    const cutPower = async (apartMs: number) => {
      const returns = WORKERS.map((name) => sim.powerOff(name));
      await sim.pass(MINUTE_MS);
      expect([...wentDown]).to.have.members(WORKERS);
      for (const powerOn of returns) {
        powerOn();
        await sim.pass(apartMs);
      }
    };

    it("spreads the tasks at once over nodes that return a few seconds apart", async () => {
      await start({ web: WEB });
      await cutPower(3_000);
      await sim.pass(MINUTE_MS);
      expect([spread(), sim.starts]).to.deep.equal([[2, 2, 2, 2], 16]);
    });

    for (const [name, order] of Object.entries({
      "stop-first": UpdateOrder.STOP_FIRST,
      "start-first": UpdateOrder.START_FIRST,
    }))
      it(`spreads the tasks again if nodes return half a minute apart, with ${name}`, async () => {
        await start({ web: { ...WEB, update: { order, parallelism: 1 } } });
        await cutPower(30_000);
        await sim.pass(MINUTE_MS);
        expect(spread()).to.deep.equal([2, 2, 2, 2]);
      });
  });
});
