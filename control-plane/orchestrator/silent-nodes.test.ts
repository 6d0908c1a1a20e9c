// What becomes of tasks while their node does not report, and when it returns.
import { expect } from "chai";
import { respread, SETTLE_MS } from "#control-plane/nodes/dispatcher/respread.ts";
import { endpointItem, taskItem } from "#control-plane/nodes/view/items.ts";
import { applyNodeSession, setSilence } from "#control-plane/operations/nodes/nodes.ts";
import { resolveTask } from "#control-plane/operations/references.ts";
import { silenceWarnings } from "#control-plane/operations/services/silence-warnings.ts";
import { GATHER_MS } from "#control-plane/scheduler/returning-nodes.ts";
import {
  NodeAvailability,
  NodeState,
  RestartCondition,
  ServiceMode,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { hasEnded, isLive, isRunning } from "#proto/model/task.ts";
import { ORPHAN_AFTER_MS } from "./reap.ts";
import { DEFAULT_SILENT_NODE_MS, DOUBT_MS } from "./reasons/silence.ts";
import { rolloutOf } from "./rollout/progress.ts";
import { createFakeCluster, type FakeCluster, makeNetwork, makeSpec, setSpec } from "./testing/fake-cluster.ts";

const ANSWERS = {
  hostAnswers: true,
  silentTasks: [] as string[],
  staleTasks: [] as string[],
  widespread: false,
  heardAt: 0,
};
const IMAGE = "localhost/web:1";
const NETWORKS = [{ target: "net1" }];
const EXCLUSIVE = {
  "a volume": [{ container: { image: IMAGE, mounts: [{ type: "volume", source: "v", driverOpts: { type: "nfs" } }] } }],
  "a bind mount": [{ container: { image: IMAGE, mounts: [{ type: "bind", source: "/data" }] } }],
  "a pinned address": [{ networks: [{ target: "net1", ipv4: ["10.0.9.9"] }] }],
  "a job": [
    { restart: { condition: RestartCondition.RESTART_ON_FAILURE } },
    { serviceMode: ServiceMode.REPLICATED_JOB },
  ],
};

describe("tasks of nodes that do not report", () => {
  let cluster: FakeCluster;
  let first: string[];

  const deploy = (replicas: number, task = {}, rest = {}) =>
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", replicas, { networks: NETWORKS, ...task }, rest)));
  const running = () => cluster.tasks().filter(isRunning);
  const ids = (tasks = running()) => tasks.map(({ id }) => id).sort();
  const unended = () => ids(cluster.tasks().filter((task) => !hasEnded(task)));
  const counts = () => ["n1", "n2", "n3", "n4"].map((id) => running().filter(({ nodeId }) => nodeId === id).length);
  const backends = () =>
    ids(cluster.tasks().filter(({ id }) => endpointItem(cluster.state, "net1", id)?.item.value.serviceId));
  const start = (nodes: number, ...spec: Parameters<typeof deploy>) => {
    cluster = createFakeCluster(1, nodes);
    cluster.commit((tx) => tx.put("network", makeNetwork("net1")));
    deploy(...spec);
    cluster.settle(10_000);
    first = ids();
    expect(first).to.have.length(spec[0]);
    return running()[0]!.nodeId;
  };
  /** Without `found`, the hosts are lost. */
  const fail = (nodeIds: string[], found?: typeof ANSWERS) =>
    cluster.commit((tx) => nodeIds.map((id) => setSilence(tx, cluster.ctx, id, found, "no heartbeat")));
  const bringBack = (...nodeIds: string[]) =>
    cluster.commit((tx) => nodeIds.map((id) => applyNodeSession(tx, cluster.ctx, id, { addr: "" })));
  const reboot = (nodeId: string) => {
    cluster.commit((tx) => {
      for (const task of tx.tasksOfNode(nodeId))
        tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_FAILED, nodeRestarted: true } });
    });
    bringBack(nodeId);
  };

  describe("beside a task whose container has exited", () => {
    const startFirst = { update: { parallelism: 1, order: UpdateOrder.START_FIRST }, silentNodeMs: 0 };
    const exit = (task) =>
      cluster.commit((tx) =>
        tx.put("task", { ...task, status: { ...task.status, state: TaskState.TASK_RUNNING, pid: 0 } }),
      );
    const exitReplacement = () => {
      cluster.control();
      exit(cluster.tasks().find(({ id }) => !first.includes(id)));
      cluster.control();
      cluster.now += 20_000;
      cluster.control();
    };
    const causes = {
      "an update": () => deploy(1, { drainMs: 1 }, startFirst),
      "a silence": (id) => fail([id], ANSWERS),
      "a drain": (id) =>
        cluster.commit((tx) => {
          const node = tx.get("node", id);
          tx.put("node", { ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } });
        }),
    };
    for (const [cause, begin] of Object.entries(causes))
      it(`keep running in ${cause}`, () => {
        begin(start(2, 1, {}, startFirst));
        exitReplacement();
        expect(ids()).to.include.members(first);
      });

    it("are not the next to be updated", () => {
      start(2, 2, {}, startFirst);
      deploy(2, { drainMs: 1 }, startFirst);
      exitReplacement();
      expect(cluster.tasks()).to.have.length(3);
    });

    it("are updated after it", () => {
      start(2, 2);
      const [alive, dead] = running().sort((a, b) => a.slot - b.slot);
      exit(dead);
      deploy(2, { drainMs: 1 });
      cluster.control();
      expect(ids()).to.deep.equal([alive.id]);
    });

    it("keep running in a drain of the node of both", () => {
      const node = start(1, 1, {}, startFirst);
      causes["an update"]();
      exitReplacement();
      causes["a drain"](node);
      cluster.control();
      expect(ids()).to.deep.equal(first);
    });

    it("leave it its traffic if a silent agent may have restarted it, and the rollout names it", () => {
      const node = start(2, 1);
      exit(running()[0]);
      fail([node], ANSWERS);
      const { reasons } = rolloutOf(
        { tx: cluster.state, service: cluster.state.get("service", "web") },
        cluster.tasks(),
        cluster.now,
      );
      deploy(1, { drainMs: 1 }, { update: startFirst.update });
      cluster.control();
      expect(backends()).to.deep.equal(first);
      expect(reasons[0].error).to.include("has exited");
    });

    it("stay when the service is scaled down", () => {
      start(2, 2);
      const [dead, alive] = running().sort((a, b) => a.slot - b.slot);
      exit(dead);
      deploy(1);
      cluster.control();
      expect(ids()).to.deep.equal([alive.id]);
    });
  });

  describe("while they answer", () => {
    it("stay, and stay backends, for five minutes", () => {
      fail([start(4, 8)], ANSWERS);
      cluster.settle(DEFAULT_SILENT_NODE_MS - 1);
      expect([unended(), backends()]).to.deep.equal([first, first]);
    });

    for (const silentNodeMs of [undefined, 20_000])
      it(`serve until their replacements run, after ${silentNodeMs ?? "the default"} ms`, () => {
        const node = start(4, 8, {}, { silentNodeMs });
        fail([node], ANSWERS);
        cluster.now += silentNodeMs ?? DEFAULT_SILENT_NODE_MS;
        cluster.control();
        expect([unended().length, backends()]).to.deep.equal([10, first]);
        while (cluster.agentStep()) {
          cluster.control();
          expect(backends()).to.have.length(8);
        }
        expect(running().map(({ nodeId }) => nodeId))
          .to.have.length(8)
          .and.not.include(node);
      });

    it("stay if their replacements fail, which are restarted with the usual delay", () => {
      fail([start(2, 1, { restart: { delayMs: 5_000, maxAttempts: 2 } }, { silentNodeMs: 0 })], ANSWERS);
      cluster.fate = () => "reject";
      cluster.settle(4_000);
      expect(cluster.tasks()).to.have.length(3);
      cluster.settle(600_000);
      expect([cluster.tasks().length, backends()]).to.deep.equal([4, first]);
    });

    it("get a replacement at once if they can't answer a new client", () => {
      fail([start(2, 1)], { ...ANSWERS, staleTasks: first });
      cluster.control();
      expect([unended().length, backends()]).to.deep.equal([2, first]);
    });

    it("are orphaned a day after their host was lost, however long the node was silent", () => {
      const node = start(2, 1, EXCLUSIVE["a bind mount"][0]);
      fail([node], ANSWERS);
      cluster.settle(ORPHAN_AFTER_MS);
      cluster.commit((tx) => setSilence(tx, cluster.ctx, node, undefined));
      cluster.settle(ORPHAN_AFTER_MS - 1);
      expect(unended()).to.include(first[0]);
      cluster.settle(1);
      expect(unended()).not.to.include(first[0]);
    });

    it("cause a warning about deployments on their networks", () => {
      const node = start(2, 1);
      const warnings = (networks) => silenceWarnings(cluster.state, [makeSpec("app", 1, { networks })]);
      expect(warnings(NETWORKS)).to.deep.equal([]);
      fail([node], ANSWERS);
      expect(warnings(NETWORKS).join()).to.contain(`the agent is silent on ${node}`);
      expect(warnings([{ target: "net2" }])).to.deep.equal([]);
    });

    it("are replaced at once if the node is drained", () => {
      const id = start(2, 1);
      fail([id], ANSWERS);
      cluster.commit((tx) =>
        tx.put("node", { ...tx.get("node", id)!, spec: { availability: NodeAvailability.DRAIN } }),
      );
      cluster.settle();
      expect(ids()).to.have.length(1).and.not.deep.equal(first);
    });

    it("serve during an update with stop-first until the new task runs", () => {
      fail([start(2, 1)], ANSWERS);
      deploy(1, { container: { image: IMAGE, env: { v: "2" } } });
      do {
        cluster.control();
        expect(backends()).to.have.length(1);
      } while (cluster.agentStep());
      expect(running().map(({ specVersion }) => specVersion)).to.deep.equal([2]);
    });

    for (const [what, task] of Object.entries({
      constraint: { placement: { constraints: ["node.hostname==typo"] } },
      image: { container: { image: "localhost/typo:1" } },
    }))
      it(`pause an update with an impossible ${what}, and stay when the agent returns`, () => {
        const node = start(3, 1);
        fail([node], ANSWERS);
        deploy(1, task);
        cluster.settle();
        bringBack(node);
        cluster.settle();
        expect([unended(), backends()]).to.deep.equal([first, first]);
        expect(cluster.state.get("service", "web")!.updateStatus!.state).to.equal(UpdateState.UPDATE_PAUSED);
      });

    it("are updated when the agent returns, if only their node is suitable", () => {
      const task = { placement: { constraints: ["node.hostname==n2"] } };
      fail([start(2, 1, task)], ANSWERS);
      deploy(1, { ...task, drainMs: 1 });
      cluster.settle(60_000);
      bringBack("n2");
      cluster.settle(60_000);
      expect(running().map(({ specVersion }) => specVersion)).to.deep.equal([2]);
    });

    for (const [what, [task, rest]] of Object.entries(EXCLUSIVE))
      it(`are never replaced or orphaned with ${what}`, () => {
        const node = start(2, 1, task, { ...rest, silentNodeMs: 0 });
        fail([node], ANSWERS);
        cluster.settle(2 * ORPHAN_AFTER_MS);
        expect([ids(cluster.tasks()), backends()]).to.deep.equal([first, first]);
        cluster.commit((tx) => setSilence(tx, cluster.ctx, node, { ...ANSWERS, silentTasks: first }));
        cluster.control();
        expect([unended().length, backends()]).to.deep.equal([2, []]);
      });

    it("let an update of a task with data wait for the agent, and say so", () => {
      const task = { ...EXCLUSIVE["a bind mount"][0], placement: { constraints: ["node.hostname==n2"] } };
      const node = start(2, 1, task);
      fail([node], ANSWERS);
      deploy(1, { ...task, drainMs: 1 });
      cluster.settle(60_000);
      expect([unended(), backends()]).to.deep.equal([first, first]);
      expect(cluster.state.get("service", "web")!.updateStatus!.message).to.equal(
        `web.1 waits for the agent of ${node}`,
      );
      bringBack(node);
      cluster.settle(60_000);
      expect(running().map(({ specVersion }) => specVersion)).to.deep.equal([2]);
    });
  });

  it("are replaced at once if only they don't answer", () => {
    const node = start(2, 4);
    const [dead] = running().filter(({ nodeId }) => nodeId === node);
    fail([node], { ...ANSWERS, silentTasks: [dead!.id] });
    expect(backends()).to.deep.equal(first.filter((id) => id !== dead!.id));
    cluster.settle();
    expect(ids())
      .to.have.length(4)
      .and.include.members(first.filter((id) => id !== dead!.id));
  });

  describe("while most nodes are silent", () => {
    it("are the first to be scaled away if they don't answer", () => {
      start(2, 2);
      const [unanswered, serving] = running().sort((a, b) => a.slot - b.slot);
      fail([unanswered!.nodeId], { ...ANSWERS, hostAnswers: false, widespread: true });
      cluster.commit((tx) => {
        const service = tx.get("service", "web")!;
        tx.put("service", { ...service, spec: { ...service.spec!, replicas: 1 } });
      });
      cluster.settle();
      expect(backends()).to.deep.equal([serving!.id]);
    });

    it("stay for good if they answer", () => {
      start(4, 8);
      fail(["n2", "n3", "n4"], { ...ANSWERS, widespread: true });
      cluster.settle(ORPHAN_AFTER_MS);
      expect(unended()).to.deep.equal(first);
      bringBack("n2", "n3");
      cluster.commit((tx) => setSilence(tx, cluster.ctx, "n4", ANSWERS));
      cluster.settle(DOUBT_MS - 1);
      expect(unended()).to.deep.equal(first);
      cluster.settle(1);
      expect(counts()[3]).to.equal(0);
    });

    it("get replacements a little later if they don't answer", () => {
      start(4, 8);
      fail(["n2", "n3", "n4"], { ...ANSWERS, hostAnswers: false, widespread: true });
      cluster.settle(DOUBT_MS - 1);
      expect([unended(), backends()]).to.deep.equal([first, first]);
      const service = cluster.state.get("service", "web")!;
      expect(rolloutOf({ tx: cluster.state, service }, cluster.tasks(), cluster.now)).to.include({
        running: 2,
        failing: 6,
      });
      cluster.settle(1);
      expect(counts()).to.deep.equal([8, 0, 0, 0]);
    });
  });

  describe("when the node returns", () => {
    for (const found of [undefined, ANSWERS])
      it(`stay if their replacements wait, ${found ? "after a silence" : "after a loss"}`, () => {
        start(2, 1, { placement: { constraints: ["node.hostname==n2"] } }, { silentNodeMs: 0 });
        fail(["n2"], found);
        cluster.settle();
        expect(unended()).to.have.length(2);
        bringBack("n2");
        // The agent's first view is made before the orchestrator's next pass.
        expect(taskItem(cluster.state, cluster.state.get("task", first[0]!)!).item.value.desiredState).to.equal(512);
        expect(backends()).to.deep.equal(first);
        cluster.settle();
        expect([ids(cluster.tasks()), backends()]).to.deep.equal([first, first]);
      });

    it("keep a replacement off the node until the orchestrator has decided", () => {
      start(1, 1);
      fail(["n1"]);
      cluster.settle();
      bringBack("n1");
      cluster.control({ services: [], nodes: [] });
      expect(cluster.state.tasksOfNode("n1")).to.have.length(1);
    });

    it("don't delay the replacements for another node that loses its connection", () => {
      start(3, 6);
      fail(["n1"], ANSWERS);
      bringBack("n1");
      cluster.commit((tx) => {
        const node = tx.get("node", "n2")!;
        tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DISCONNECTED } });
      });
      cluster.control();
      expect(cluster.tasks().map(({ nodeId }) => nodeId))
        .to.have.length(8)
        .and.not.include("");
    });

    it("stay if their replacements are crowded", () => {
      start(4, 8);
      fail(["n2", "n3", "n4"]);
      cluster.settle();
      for (const id of ["n2", "n3", "n4"]) {
        bringBack(id);
        cluster.settle();
      }
      expect([unended(), backends()]).to.deep.equal([first, first]);
      for (const { id, name } of running()) expect(resolveTask(cluster.state, name).id).to.equal(id);
    });

    it("neither get traffic nor displace their replacements if their containers have exited", () => {
      start(2, 4);
      fail(["n2"]);
      cluster.settle();
      const replaced = ids();
      cluster.commit((tx) => {
        for (const task of tx.tasksOfNode("n2")) tx.put("task", { ...task, status: { ...task.status!, pid: 0 } });
      });
      bringBack("n2");
      expect(backends()).to.deep.equal(replaced);
      cluster.settle();
      expect(unended()).to.deep.equal(replaced);
    });

    for (const [what, state, pid] of [
      ["starts", TaskState.TASK_STARTING, 0],
      ["has just started", TaskState.TASK_RUNNING, 1],
    ])
      it(`leave their slot to a replacement that ${what}, if they have exited during a silence`, () => {
        const node = start(2, 1, {}, { silentNodeMs: 0 });
        fail([node], ANSWERS);
        cluster.control();
        const [old, next] = [running()[0], cluster.tasks().find((task) => !isRunning(task))];
        cluster.commit((tx) => {
          tx.put("task", { ...old, status: { ...old.status, pid: 0 } });
          tx.put("task", { ...next, status: { ...next.status, state, pid } });
        });
        bringBack(node);
        cluster.control();
        expect(ids(cluster.tasks().filter(isLive))).to.deep.equal([next.id]);
      });

    it("displace a replacement whose container has exited", () => {
      const node = start(3, 1);
      fail([node]);
      cluster.settle();
      cluster.commit((tx) => {
        for (const task of running()) tx.put("task", { ...task, status: { ...task.status!, pid: 0 } });
      });
      bringBack(node);
      cluster.settle();
      expect(unended()).to.deep.equal(first);
    });

    for (const isOutdated of [true, false])
      it(`displace a replacement that answers on a silent node ${isOutdated ? "not if" : "unless"} they are outdated`, () => {
        const node = start(2, 1);
        fail([node]);
        if (isOutdated) deploy(1, { drainMs: 1 });
        cluster.settle(60_000);
        const [replacement] = running();
        fail([replacement!.nodeId], ANSWERS);
        bringBack(node);
        cluster.control();
        expect(backends()).to.deep.equal(isOutdated ? [replacement!.id] : first);
      });

    it("stop if their replacements are spread as well", () => {
      const node = start(3, 2);
      fail([node]);
      cluster.settle();
      const replaced = ids();
      bringBack(node);
      cluster.settle();
      expect(unended()).to.deep.equal(replaced).and.not.deep.equal(first);
    });

    it("stop if they are outdated, and their replacements run", () => {
      start(2, 2);
      fail(["n2"]);
      deploy(2, { drainMs: 1 });
      cluster.settle(60_000);
      bringBack("n2");
      cluster.settle();
      expect([unended().length, counts()]).to.deep.equal([2, [2, 0, 0, 0]]);
    });

    it("don't turn a rollback into a completed update if they are outdated", () => {
      start(1, 1);
      fail(["n1"]);
      deploy(1, { drainMs: 1 });
      cluster.control();
      const updateStatus = {
        state: UpdateState.UPDATE_ROLLBACK_COMPLETED,
        startedAt: 1,
        completedAt: 2,
        message: "failed",
      };
      cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, updateStatus }));
      bringBack("n1");
      cluster.settle(60_000);
      expect(running().map(({ specVersion }) => specVersion)).to.deep.equal([2]);
      expect(cluster.state.get("service", "web")!.updateStatus).to.include({
        state: updateStatus.state,
        message: "failed",
      });
    });

    it("finish their job if they have succeeded meanwhile", () => {
      start(1, 1, ...EXCLUSIVE["a job"]);
      fail(["n1"]);
      cluster.settle();
      const task = cluster.state.get("task", first[0]!)!;
      cluster.commit((tx) => tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_COMPLETE } }));
      bringBack("n1");
      cluster.settle(60_000);
      expect(cluster.tasks().map(({ id, desiredState }) => [id, desiredState])).to.deep.equal([
        [task.id, TaskState.TASK_COMPLETE],
      ]);
    });

    it("complete their job although a newer task had a node already", () => {
      const node = start(2, 1, ...EXCLUSIVE["a job"]);
      fail([node]);
      cluster.control();
      const task = cluster.state.get("task", first[0]!)!;
      cluster.commit((tx) => tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_COMPLETE } }));
      bringBack(node);
      cluster.settle();
      const service = cluster.state.get("service", "web")!;
      expect(cluster.tasks()).to.have.length(2);
      expect(rolloutOf({ tx: cluster.state, service }, cluster.tasks(), cluster.now).completed).to.equal(1);
    });

    it("stop if a replacement may use their data on a node that is silent", () => {
      const node = start(2, 1, EXCLUSIVE["a bind mount"][0]);
      fail([node]);
      cluster.now++;
      cluster.control();
      fail([node === "n1" ? "n2" : "n1"], ANSWERS);
      bringBack(node);
      cluster.settle();
      expect(unended()).to.have.length(1).and.not.deep.equal(first);
    });

    it("are no backend for a moment if a replacement has used their data", () => {
      start(2, 2, EXCLUSIVE["a bind mount"][0]);
      fail(["n2"]);
      cluster.settle();
      const replaced = ids();
      bringBack("n2");
      expect(backends()).to.deep.equal(replaced);
      cluster.settle();
      expect(unended()).to.deep.equal(replaced);
    });
  });

  describe("after a power cut", () => {
    const ALL = ["n1", "n2", "n3", "n4"];
    const passTime = (ms: number) => {
      cluster.settle(ms);
      cluster.commit((tx) => respread(tx, cluster.ctx));
      cluster.settle(0);
    };

    it("are shared among the nodes that return within a short time", () => {
      start(4, 8);
      fail(ALL);
      cluster.settle(60_000);
      for (const [i, id] of ["n1", "n2", "n3"].entries()) {
        reboot(id);
        cluster.settle(GATHER_MS / 4);
        expect(running()).to.have.length(2 * (i + 1));
      }
      passTime(GATHER_MS / 4);
      expect(counts().sort()).to.deep.equal([0, 2, 3, 3]);
    });

    for (const order of [UpdateOrder.STOP_FIRST, UpdateOrder.START_FIRST])
      it(`spread out again, one at a time, with the order ${order}`, () => {
        start(4, 8, {}, { update: { parallelism: 1, order } });
        fail(ALL);
        cluster.settle(60_000);
        reboot("n1");
        passTime(SETTLE_MS);
        expect(counts()).to.deep.equal([8, 0, 0, 0]);
        for (const id of ["n2", "n3", "n4"]) reboot(id);
        passTime(SETTLE_MS - 1);
        expect(counts()).to.deep.equal([8, 0, 0, 0]);
        let fewest = 8;
        cluster.state.watch(() => {
          fewest = Math.min(fewest, running().length);
        });
        passTime(1);
        expect([counts(), fewest]).to.deep.equal([[2, 2, 2, 2], 8]);
        expect([...cluster.state.all("node")].filter(({ status }) => status!.absentSince)).to.deep.equal([]);
      });

    for (const [why, task, fate] of [
      ["their replacements are rejected", {}, "reject"],
      [
        "each has an identity and must stop first",
        { container: { image: "localhost/web:1", env: { ID: "{{.Task.Slot}}" } } },
        "run",
      ],
    ])
      it(`stay if ${why}`, () => {
        start(2, 4, task);
        fail(["n2"]);
        cluster.settle(60_000);
        const crowded = ids();
        reboot("n2");
        cluster.fate = ({ nodeId }) => (nodeId === "n2" ? fate : "run");
        passTime(SETTLE_MS);
        passTime(60_000);
        expect(unended()).to.deep.equal(crowded);
      });

    it("don't move if they were created after the return", () => {
      const setAvailability = (availability: NodeAvailability) =>
        cluster.commit((tx) => tx.put("node", { ...tx.get("node", "n2")!, spec: { availability } }));
      start(2, 2);
      fail(["n2"], ANSWERS);
      bringBack("n2");
      cluster.settle(1_000);
      setAvailability(NodeAvailability.PAUSE);
      deploy(6);
      cluster.settle(1_000);
      setAvailability(NodeAvailability.ACTIVE);
      passTime(SETTLE_MS);
      expect(counts()).to.deep.equal([5, 1, 0, 0]);
    });

    it("don't move to a node that left after they were created, although another one was absent then", () => {
      const setAvailability = (id, availability) =>
        cluster.commit((tx) => tx.put("node", { ...tx.get("node", id), spec: { availability } }));
      start(3, 3);
      fail(["n3"], ANSWERS);
      for (const id of ["n2", "n3"]) setAvailability(id, NodeAvailability.PAUSE);
      deploy(7);
      cluster.settle(1_000);
      fail(["n2"], ANSWERS);
      bringBack("n2", "n3");
      setAvailability("n2", NodeAvailability.ACTIVE);
      passTime(SETTLE_MS);
      expect(counts()).to.deep.equal([5, 1, 1, 0]);
    });

    it("don't move if they were crowded before", () => {
      start(1, 4);
      cluster.commit((tx) => tx.put("node", { ...tx.get("node", "n1")!, id: "n2", meta: undefined }));
      fail(["n2"]);
      bringBack("n2");
      passTime(SETTLE_MS);
      expect(ids(cluster.tasks().filter(isLive))).to.deep.equal(first);
    });
  });
});
