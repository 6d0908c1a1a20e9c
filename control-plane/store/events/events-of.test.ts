import { expect } from "chai";
import { rescheduled } from "#control-plane/orchestrator/jobs/job-runs.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeNode,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createWalk } from "#control-plane/orchestrator/testing/random-walk.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import type { Event } from "#proto/gen/control.ts";
import {
  type DeepPartial,
  FailureAction,
  HealthState,
  Network,
  NodeAvailability,
  NodeState,
  RestartCondition,
  ServiceMode,
  SharedFile,
  Task,
  TaskState,
  type TaskStatus,
  UpdateState,
} from "#proto/gen/types.ts";
import { aboutTask, eventsOf } from "./events-of.ts";

const textOf = ({ type, action, name, node, reason }: Event): string => {
  const place = node === "" || type === "node" ? "" : ` on ${node}`;
  return `${type} ${action} ${name}${place}${reason === "" ? "" : `: ${reason}`}`;
};

describe("events of the cluster", () => {
  let cluster: FakeCluster;
  let seen: string[];

  /** Returns what happened since the last call. */
  const news = (): string[] => seen.splice(0);
  const stop = (id: string): void =>
    cluster.commit((tx) => {
      const node = tx.get("node", id)!;
      tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN, message: "no heartbeat" } });
    });
  const changeTask = (name: string, status: Partial<NonNullable<Task["status"]>>): void =>
    cluster.commit((tx) => {
      const task = cluster.tasks().find((one) => one.name === name && one.desiredState <= TaskState.TASK_RUNNING)!;
      tx.put("task", { ...task, status: { ...task.status!, ...status } });
    });

  beforeEach(() => {
    seen = [];
    const onBatch = (batch: StateBatch): void => {
      if (cluster !== undefined && batch.index > 1) seen.push(...eventsOf(cluster.state, batch).map(textOf));
    };
    cluster = createFakeCluster(1, 3, onBatch);
  });

  const deploy = (
    ...[replicas, task, rest]: [number, Parameters<typeof makeSpec>[2]?, Parameters<typeof makeSpec>[3]?]
  ) => {
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", replicas, task, rest)));
    cluster.settle(60_000);
  };

  it("reports nothing when a task begins or ends to wait for the budget", () => {
    deploy(1);
    news();
    const [task] = cluster.tasks();
    const budgetWait = { change: "drain", service: "web", replicas: ["web.2"], since: 1, until: 0 };
    for (const fields of [{ budgetWait }, { downSince: 1 }, {}])
      cluster.commit((tx) => tx.put("task", { ...task!, meta: tx.get("task", task!.id)!.meta, ...fields }));
    expect(news()).to.eql([]);
  });

  it("has the reasons of a task", () => {
    const reasons = { createReason: { code: "update", text: "a" }, stopReason: { code: "drain", text: "b" } };
    expect(aboutTask(Task.fromPartial(reasons), cluster)).to.deep.include(reasons);
  });

  it("says why a paused update or rollback continues", () => {
    deploy(1);
    news();
    const { UPDATE_PAUSED, UPDATE_UPDATING, UPDATE_ROLLBACK_PAUSED, UPDATE_ROLLBACK_STARTED } = UpdateState;
    for (const state of [UPDATE_PAUSED, UPDATE_UPDATING, UPDATE_ROLLBACK_PAUSED, UPDATE_ROLLBACK_STARTED]) {
      const updateStatus = { state, startedAt: 1, completedAt: 0, message: "port in use", resumeMessage: "" };
      cluster.commit((tx) => tx.put("service", { ...tx.serviceByName("web")!, updateStatus }));
    }
    expect(news()).to.eql([
      "service update_paused web: port in use",
      "service update_started web: it continues, because its obstacle is gone",
      "service rollback_paused web: port in use",
      "service rollback_started web: it continues, because its obstacle is gone",
    ]);
  });

  it("reports a new service and the start of its tasks, but not the steps in between", () => {
    deploy(2);
    const [created, ...started] = news();
    expect(created).to.equal("service create web: localhost/web:1");
    expect(started.map((text) => text.replace(/ on .*/, "")).sort()).to.deep.equal([
      "task start web.1",
      "task start web.2",
    ]);
  });

  it("reports OOM kills in a task that goes on, and the first of its failing checks", () => {
    deploy(1);
    news();
    const failing = (output: string) => ({
      health: { state: HealthState.HEALTH_HEALTHY, failingSince: 1, results: [{ at: 1, exitCode: 1, output }] },
    });
    for (const status of [
      { oomKills: { count: 1, lastAt: 1 } },
      failing("a"),
      failing("b"),
      { oomKills: { count: 4, lastAt: 2 } },
    ])
      changeTask("web.1", status);
    expect(news().map((text) => text.replace(/ on \w+/, ""))).to.deep.equal([
      "task oom web.1: the kernel has killed a process for lack of memory (1 so far)",
      "task health_failing web.1: a",
      "task oom web.1: the kernel has killed a process for lack of memory (4 so far)",
    ]);
  });

  it("reports each skipped run of a job once", () => {
    cluster.fate = () => "run";
    cluster.commit((tx) => {
      const spec = makeSpec("job", 1, {}, { serviceMode: ServiceMode.REPLICATED_JOB, schedule: { cron: "0 * * * *" } });
      setSpec(tx, "job", spec);
      tx.put("service", rescheduled(undefined, tx.get("service", "job")!, cluster.now));
    });
    cluster.settle(3 * 3_600_000);
    expect(news().filter((text) => text.startsWith("service skip"))).to.deep.equal(
      Array(2).fill("service skip job: the previous run had not ended"),
    );
  });

  it("says that a task is replaced because its node is down", () => {
    deploy(1);
    news();
    const { nodeId } = cluster.tasks()[0]!;
    stop(nodeId);
    cluster.settle();
    const [down, replaced, started, ...others] = news();
    expect([down, replaced]).to.deep.equal([
      `node down ${nodeId}: no heartbeat`,
      `task replace web.1 on ${nodeId}: ${nodeId} is down`,
    ]);
    expect(started).to.match(/^task start web\.1 on n\d$/);
    expect(others).to.deep.equal([]);
    cluster.commit((tx) => tx.put("node", { ...makeNode(nodeId), meta: tx.get("node", nodeId)!.meta }));
    expect(news()).to.deep.equal([`node ready ${nodeId}`]);
  });

  it("says that a replaced task is kept when its node returns", () => {
    deploy(1, { placement: { constraints: ["node.hostname==n1"] } });
    stop("n1");
    cluster.settle();
    news();
    cluster.commit((tx) => tx.put("node", { ...makeNode("n1"), meta: tx.get("node", "n1")!.meta }));
    cluster.settle();
    expect(news()).to.deep.equal(["node ready n1", "task keep web.1 on n1: its node is back"]);
  });

  it("reports why a task ended, and when it is not restarted", () => {
    deploy(1, { restart: { condition: RestartCondition.RESTART_ANY, maxAttempts: 1 } });
    news();
    const error = "task: non-zero exit (3)";
    for (const expected of [[], ["task give_up web.1"]]) {
      changeTask("web.1", { state: TaskState.TASK_FAILED, error, exitCode: 3 });
      cluster.settle(60_000);
      const texts = news().map((text) => text.replace(/ on n\d/, ""));
      expect(texts[0]).to.equal("task die web.1: non-zero exit (3)");
      expect(texts.filter((text) => text.includes("give_up"))).to.deep.equal(
        expected.map((text) => `${text}: no restarts are left`),
      );
    }
  });

  it("reports the health of a running container", () => {
    deploy(1);
    news();
    const results = [{ at: 1, exitCode: 1, output: "connection refused\n" }];
    changeTask("web.1", { health: { state: HealthState.HEALTH_UNHEALTHY, results } });
    changeTask("web.1", { health: { state: HealthState.HEALTH_UNHEALTHY, results } });
    changeTask("web.1", { health: { state: HealthState.HEALTH_HEALTHY, results } });
    expect(news().map((text) => text.replace(/ on n\d/, ""))).to.deep.equal([
      "task health_status web.1: unhealthy: connection refused",
      "task health_status web.1: healthy",
    ]);
  });

  it("describes an update without the values of variables, and reports its end", () => {
    const env = (PASSWORD: string) => ({ container: { image: "localhost/web:1", env: { PASSWORD } } });
    deploy(1, env("old"));
    news();
    deploy(2, env("secret"));
    const texts = news().map((text) => text.replace(/ on n\d/, ""));
    expect(texts[0]).to.equal("service update web: deploy.replicas: 1 -> 2, environment");
    expect(texts).to.include("task stop web.1: its service was updated");
    expect(texts.at(-1)).to.equal("service update_completed web");
    deploy(2, { container: { image: "localhost/web:9" } });
    expect(news()[0]).to.equal("service update web: image: localhost/web:1 -> localhost/web:9, environment");
  });

  it("gives the changed values as arguments too, except those of variables", () => {
    deploy(1);
    const events: Event[] = [];
    cluster.state.watch((batch) => events.push(...eventsOf(cluster.state, batch)));
    deploy(2, { container: { image: "localhost/web:1", env: { PASSWORD: "secret" } } });
    expect(events[0]!.info).to.deep.equal({ code: "changed", args: { "replicas.old": "1", "replicas.new": "2" } });
  });

  it("says in an argument whether a change of settings begins a rollout", () => {
    deploy(1);
    const events: Event[] = [];
    cluster.state.watch((batch) => events.push(...eventsOf(cluster.state, batch)));
    const updateStatus = { state: UpdateState.UPDATE_UPDATING, startedAt: 1, completedAt: 0, message: "" };
    // The first two replace tasks. The third only scales the service during their rollout.
    for (const [replicas, specVersion] of [
      [2, 2],
      [3, 3],
      [4, 3],
    ])
      cluster.commit((tx) => {
        const service = tx.get("service", "web")!;
        tx.put("service", { ...service, spec: { ...service.spec!, replicas }, specVersion, updateStatus });
      });
    expect(events.map(({ info }) => info?.args["updatestate.new"])).to.deep.equal(["updating", "updating", undefined]);
  });

  it("reports an update that fails and is rolled back", () => {
    const update = { parallelism: 1, monitorMs: 1_000, failureAction: FailureAction.FAILURE_ROLLBACK };
    const restart = { condition: RestartCondition.RESTART_ANY, delayMs: 500 };
    deploy(2, { restart }, { update });
    news();
    cluster.fate = (task) => (task.spec?.container?.env.bad ? "fail" : "run");
    deploy(2, { restart, container: { image: "localhost/web:1", env: { bad: "1" } } }, { update });
    const services = news().filter((text) => text.startsWith("service"));
    expect(services).to.deep.equal([
      "service update web: environment",
      "service update_started web",
      "service rollback_started web: 1 of 2 tasks failed",
      "service rollback_completed web",
    ]);
  });

  it("says that a task is stopped because its replacement runs", () => {
    deploy(1);
    const task = cluster.tasks()[0]!;
    cluster.commit((tx) => tx.put("task", { ...task, id: "replacement", meta: undefined }));
    news();
    cluster.commit((tx) => tx.put("task", { ...task, desiredState: TaskState.TASK_SHUTDOWN }));
    expect(news()).to.deep.equal([`task stop web.1 on ${task.nodeId}: another task has taken its place`]);
  });

  it("says why tasks are stopped", () => {
    deploy(2);
    news();
    cluster.commit((tx) => {
      const service = tx.get("service", "web")!;
      tx.put("service", { ...service, spec: { ...service.spec!, replicas: 1 } });
    });
    cluster.settle();
    expect(news().map((text) => text.replace(/ on n\d/, ""))).to.deep.equal([
      "service update web: deploy.replicas: 2 -> 1",
      "task stop web.2: its service has fewer replicas",
    ]);
    const { id, nodeId } = cluster.tasks().find((task) => task.desiredState === TaskState.TASK_RUNNING)!;
    const other = [...cluster.state.all("node")].find((node) => node.id !== nodeId)!;
    cluster.commit((tx) => tx.put("task", { ...tx.get("task", id)!, moveTo: other.id }));
    cluster.settle();
    expect(news()[0]).to.equal(`task stop web.1 on ${nodeId}: it moves to ${other.id}`);
    cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, pendingDelete: true }));
    cluster.settle();
    expect(news().map((text) => text.replace(/ on n\d/, ""))).to.deep.equal([
      "service remove web",
      "task stop web.1: its service was removed",
    ]);
  });

  it("reports once that no node can run a task", () => {
    cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 1, { reservations: { memoryBytes: 64e9 } })));
    cluster.settle();
    stop("n3");
    cluster.settle();
    const [pending, ...others] = news().filter((text) => text.startsWith("task"));
    expect(pending).to.match(/^task pending web\.1: no suitable node \(.+\)$/);
    expect(others).to.deep.equal([]);
  });

  it("reports changes of nodes by users, agents and volumes", () => {
    cluster.commit((tx) => tx.put("node", makeNode("n9", { status: { state: NodeState.NODE_STATE_UNKNOWN } })));
    expect(news()).to.deep.equal([]);
    const change = (fields: Parameters<typeof makeNode>[1]): string[] => {
      cluster.commit((tx) => tx.put("node", { ...makeNode("n9", fields), meta: tx.get("node", "n9")!.meta }));
      return news();
    };
    const named = "0123456789abcdef".repeat(4);
    const { description } = makeNode("n9");
    expect(change({})).to.deep.equal(["node create n9: worker"]);
    const status = { state: NodeState.NODE_DISCONNECTED, message: "silent" };
    expect([...change({ status }), ...change({})]).to.deep.equal([
      "node disconnected n9: silent",
      "node reconnected n9",
    ]);
    expect(change({ spec: { availability: NodeAvailability.DRAIN } })).to.deep.equal([
      "node update n9: availability: active -> drain",
    ]);
    change({});
    expect(change({ description: { ...description, componentErrors: ["DNS: port in use"] } })).to.deep.equal([
      "node degraded n9: DNS: port in use",
    ]);
    const hasVolumeRecords = true;
    expect(change({ description: { ...description, volumes: ["data", named] }, hasVolumeRecords })).to.deep.equal([
      "node recovered n9",
      "volume create data on n9",
    ]);
    expect(change({ hasVolumeRecords })).to.deep.equal(["volume destroy data on n9"]);
    cluster.commit((tx) => tx.delete("node", "n9"));
    expect(news()).to.deep.equal(["node remove n9"]);
  });

  it("reports networks, and containers that are connected to them", () => {
    const network = Network.fromPartial({ id: "net", spec: { annotations: { name: "back" }, driver: "overlay" } });
    cluster.commit((tx) => tx.put("network", network));
    cluster.commit((tx) =>
      tx.put("task", Task.fromPartial({ id: "t", name: "box", nodeId: "n1", status: { state: 512 } })),
    );
    const attach = (attachments: Task["attachments"]): void =>
      cluster.commit((tx) => tx.put("task", { ...tx.get("task", "t")!, attachments }));
    attach(Task.fromPartial({ attachments: [{ networkId: "net", ipv4: "10.0.0.9/24" }] }).attachments);
    attach([]);
    cluster.commit((tx) => tx.delete("task", "t"));
    cluster.commit((tx) => tx.put("network", { ...tx.get("network", "net")!, pendingDelete: true }));
    cluster.commit((tx) => tx.delete("network", "net"));
    expect(news()).to.deep.equal([
      "network create back: overlay",
      "network connect back on n1: box",
      "network disconnect back on n1: box",
      "container destroy box on n1",
      "network remove back",
    ]);
  });

  it("reports why a node restarts a standalone container, also if it runs again already", () => {
    const become = (status: DeepPartial<TaskStatus>): void =>
      cluster.commit((tx) => {
        const { meta } = tx.get("task", "t") ?? {};
        tx.put("task", Task.fromPartial({ id: "t", name: "box", nodeId: "n1", status, ...(meta && { meta }) }));
      });
    become({ run: 1, state: TaskState.TASK_RUNNING });
    become({ run: 1, state: TaskState.TASK_ACCEPTED, restarts: 1, restartReason: "task: non-zero exit (3)" });
    become({ run: 1, state: TaskState.TASK_RUNNING, restarts: 1, restartReason: "task: non-zero exit (3)" });
    become({ run: 1, state: TaskState.TASK_RUNNING, restarts: 2 });
    become({ run: 2, state: TaskState.TASK_RUNNING, restarts: 3 });
    expect(news()).to.deep.equal([
      "container die box on n1: non-zero exit (3)",
      "container start box on n1",
      "container die box on n1: exit code 0",
    ]);
  });

  it("reports new versions of secrets and configs as updates", () => {
    const file = (id: string, name: string, secret: boolean) =>
      SharedFile.fromPartial({
        id,
        retired: name === "",
        spec: { annotations: { name }, secret, data: Buffer.from(id) },
      });
    cluster.commit((tx) => tx.put("file", file("a", "key", true)));
    cluster.commit((tx) => {
      tx.put("file", { ...file("a", "", true), meta: tx.get("file", "a")!.meta });
      tx.put("file", file("b", "key", true));
    });
    cluster.commit((tx) => tx.delete("file", "a"));
    cluster.commit((tx) => tx.put("file", { ...file("b", "", true), meta: tx.get("file", "b")!.meta }));
    cluster.commit((tx) => tx.put("file", file("c", "site", false)));
    expect(news()).to.deep.equal(["secret create key", "secret update key", "secret remove key", "config create site"]);
  });

  it("describes whatever happens, and a task's events in the order of its life", () => {
    for (let seed = 0; seed < 20; seed++) {
      const started = new Set<string>();
      const ended = new Set<string>();
      const walk = createWalk(seed, (batch, { state }) => {
        for (const { type, action, id, name } of eventsOf(state, batch)) {
          expect(name, `${type} ${action}`).to.not.equal("");
          if (type !== "task") continue;
          expect(ended.has(id) && action !== "give_up", `${name}: ${action} after its end`).to.equal(false);
          if (action === "start") {
            expect(started.has(id), `${name} starts twice`).to.equal(false);
            started.add(id);
          }
          if (["die", "reject", "orphan"].includes(action)) ended.add(id);
        }
      });
      for (let i = 0; i < 300; i++) walk.act();
      expect(started.size).to.be.greaterThan(0);
    }
  });
});
