import { expect } from "chai";
import { fieldError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { DoctorResponse, Event, EventsResponse, type NetworkView, type NodeView } from "#proto/gen/control.ts";
import { ListRoutesResponse, type RouteStatus } from "#proto/gen/route_status.ts";
import {
  Network,
  Node,
  NodeAvailability,
  NodeState,
  Service,
  ServiceMode,
  Task,
  TaskState,
  UpdateState,
} from "#proto/gen/types.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const MINUTE = 60_000;

describe("tsctl describe", () => {
  const recorded = Event.fromPartial({ at: NOW, type: "node", action: "down", name: "node-3", reason: "no heartbeat" });
  let filters: unknown;
  const control: Partial<Control> = {
    events: async function* (request: { filters: unknown }) {
      filters = request.filters;
      yield EventsResponse.fromPartial({ version: 1, events: [recorded] });
    } as never,
    doctor: async function* () {} as never,
  };
  const run = async (cluster: FakeCluster, args: string[], others: Partial<Control> = {}): Promise<string> => {
    const { out, err, code } = await tsctl(cluster, ["describe", ...args], { control: { ...control, ...others } });
    expect([err, code]).to.deep.equal(["", 0]);
    return out;
  };

  const put = (
    cluster: FakeCluster,
    name: string,
    replicas: number,
    fields: Parameters<typeof Service.fromPartial>[0] = {},
  ) =>
    cluster.putService(
      Service.fromPartial({
        id: `${name}-id`,
        spec: { annotations: { name }, replicas, task: { container: { image: "localhost/web:1" } } },
        ...fields,
      }),
    );
  const putTask = (cluster: FakeCluster, name: string, slot: number, state: TaskState, error = ""): void =>
    cluster.putTask(
      Task.fromPartial({
        id: `${name}.${slot}-id`,
        name: `${name}.${slot}`,
        serviceId: `${name}-id`,
        serviceName: name,
        slot,
        nodeId: state === TaskState.TASK_PENDING ? "" : cluster.nodes[0]!.id,
        desiredState: TaskState.TASK_RUNNING,
        status: { state, error, at: NOW - slot * MINUTE },
      }),
    );

  it("shows bandwidth limits and the user namespace", async () => {
    const cluster = new FakeCluster();
    const task = { egressBits: 1e6, container: { usernsMode: "auto" } };
    put(cluster, "web", 0, { spec: { annotations: { name: "web" }, task } });
    expect(await run(cluster, ["service", "web"])).to.match(/Egress limit: +1mbit\nUser namespace: +auto/);
  });

  it("says why replicas of a service don't run, since when, and what to type next", async () => {
    const cluster = new FakeCluster();
    put(cluster, "web", 3);
    for (const slot of [1, 2]) putTask(cluster, "web", slot, TaskState.TASK_RUNNING);
    putTask(cluster, "web", 3, TaskState.TASK_PENDING, "no suitable node (insufficient resources on 3 nodes)");
    const out = await run(cluster, ["service", "web"]);
    expect(out).to.match(/^Service: +web \(web-id\)\n/);
    expect(out).to.match(/^ {2}FAILED +running +3 minutes ago +2 of 3 tasks$/m);
    expect(out).to.match(
      /Causes:\n {2}web\.3 finds no node.*\n +no suitable node \(insufficient resources on 3 nodes\)\n/,
    );
    expect(out).to.match(/^web\.3-id +web\.3 .*Pending/m);
    expect(out).to.match(/Latest events:\n {2}2026-\S+ node down node-3: no heartbeat\n/);
    expect(out).to.match(/\nNext: tsctl service ps --no-trunc web\n$/);
    expect(filters).to.deep.equal([{ key: "service", values: ["web-id"] }]);
  });

  it("follows the services that a service waits for", async () => {
    const cluster = new FakeCluster();
    const service = put(cluster, "web", 1, { waitsFor: "db to run" });
    cluster.putService({
      ...service,
      spec: { ...service.spec!, dependsOn: [{ service: "db", completed: false, optional: false }] },
    });
    put(cluster, "db", 1);
    putTask(cluster, "db", 1, TaskState.TASK_FAILED, "task: non-zero exit (1)");
    const out = await run(cluster, ["service", "web"]);
    expect(out).to.match(/Causes:\n {2}db\.1 fails.*\n +non-zero exit \(1\)\n/);
    expect(out).to.include("  1 of 1 task of web: waits for db to run\n");
    expect(out).to.match(/\nNext: tsctl service logs --tail 50 db\n$/);
  });

  it("suggests a rollback if the update is paused, and the logs if everything is fine", async () => {
    const cluster = new FakeCluster();
    const updateStatus = {
      state: UpdateState.UPDATE_PAUSED,
      startedAt: NOW - 2 * MINUTE,
      completedAt: NOW - MINUTE,
      message: "1 of 1 tasks failed",
    };
    const service = put(cluster, "web", 2, { updateStatus });
    putTask(cluster, "web", 1, TaskState.TASK_RUNNING);
    putTask(cluster, "web", 2, TaskState.TASK_FAILED);
    const paused = await run(cluster, ["service", "web"]);
    expect(paused).to.match(/FAILED +updated +about a minute ago +paused about a minute ago: 1 of 1 tasks failed/);
    expect(paused).to.match(/\nNext: tsctl service rollback web\n$/);
    cluster.tasks.delete("web.2-id");
    cluster.putService({ ...service, updateStatus: undefined, spec: { ...service.spec!, replicas: 1 } });
    const fine = await run(cluster, ["service", "web"]);
    expect(fine).to.not.include("FAILED").and.not.include("Causes");
    expect(fine).to.match(/\nNext: tsctl service logs --tail 50 web\n$/);
  });

  it("says when a job with a schedule runs first", async () => {
    const cluster = new FakeCluster();
    const spec = { annotations: { name: "backup" }, serviceMode: ServiceMode.REPLICATED_JOB, replicas: 1 };
    put(cluster, "backup", 1, { spec, runs: { nextAt: NOW + 180 * MINUTE } });
    const out = await run(cluster, ["service", "backup"]);
    expect(out).to.match(/^ {2}ok +completed +first run in 3 hours$/m);
  });

  it("calls a job ongoing while it runs, and failed when its task has failed", async () => {
    const cluster = new FakeCluster();
    const spec = { annotations: { name: "job" }, serviceMode: ServiceMode.REPLICATED_JOB, replicas: 1, task: {} };
    put(cluster, "job", 1, { spec });
    putTask(cluster, "job", 1, TaskState.TASK_RUNNING);
    expect(await run(cluster, ["service", "job"])).to.match(/^ {2}ongoing +completed +0 of 1 task$/m);
    putTask(cluster, "job", 1, TaskState.TASK_FAILED, "task: non-zero exit (1)");
    expect(await run(cluster, ["service", "job"])).to.match(/^ {2}FAILED +completed /m);
  });

  it("calls a start and an update ongoing, unless a task finds no node", async () => {
    const cluster = new FakeCluster();
    put(cluster, "web", 1, { updateStatus: { state: UpdateState.UPDATE_UPDATING, startedAt: NOW } });
    putTask(cluster, "web", 1, TaskState.TASK_STARTING);
    cluster.putTask({
      ...cluster.tasks.get("web.1-id")!,
      status: { ...cluster.tasks.get("web.1-id")!.status!, at: NOW },
    });
    expect(await run(cluster, ["service", "web"])).to.match(/ongoing +running .*\n +ongoing +updated /);
    putTask(cluster, "web", 1, TaskState.TASK_PENDING, "no suitable node");
    expect(await run(cluster, ["service", "web"])).to.match(/FAILED +running .*\n +FAILED +updated /);
  });

  const { TASK_PENDING, TASK_READY, TASK_STARTING, TASK_RUNNING, TASK_SHUTDOWN, TASK_FAILED } = TaskState;
  for (const [what, desiredState, state, error, marks] of [
    ["is being placed", TASK_RUNNING, TASK_PENDING, "", "ongoing ongoing"],
    ["finds no node", TASK_RUNNING, TASK_PENDING, "no suitable node", "FAILED FAILED"],
    ["starts", TASK_RUNNING, TASK_STARTING, "", "ok ongoing"],
    ["was only created", TASK_READY, TASK_READY, "", "ok off"],
    ["was stopped", TASK_SHUTDOWN, TASK_SHUTDOWN, "", "ok off"],
    ["has failed", TASK_SHUTDOWN, TASK_FAILED, "task: non-zero exit (1)", "ok FAILED"],
  ] as const)
    it(`marks the conditions of a container that ${what}: ${marks}`, async () => {
      const cluster = new FakeCluster();
      const nodeId = state === TASK_PENDING ? "" : cluster.nodes[0]!.id;
      const task = Task.fromPartial({ id: "id", name: "box", nodeId, desiredState, status: { state, error, at: NOW } });
      const out = await run(cluster, ["task", "box"], { getTask: async () => ({ task }) });
      expect(out.match(/(?<=^ {2})\w+(?= +(placed|running) )/gm)!.join(" ")).to.equal(marks);
    });

  it("calls a route ongoing while its first task starts or its certificate is ordered", async () => {
    const cluster = new FakeCluster();
    const route = { host: "shop.example", port: 80 };
    put(cluster, "web", 1, { spec: { annotations: { name: "web" }, replicas: 1, task: {}, routes: [route] } });
    const described = (state: TaskState, status: Parameters<typeof RouteStatus.fromPartial>[0]): Promise<string> => {
      putTask(cluster, "web", 1, state);
      const task = cluster.tasks.get("web.1-id")!;
      cluster.putTask({ ...task, status: { ...task.status!, at: NOW } });
      const routes = [{ route, serviceId: "web-id", serviceName: "web", ...status }];
      return run(cluster, ["service", "web"], { listRoutes: async () => ListRoutesResponse.fromPartial({ routes }) });
    };
    expect(await described(TASK_STARTING, {})).to.match(/ongoing +route .*no task gets requests/);
    expect(await described(TASK_RUNNING, {})).to.match(/FAILED +route .*no task gets requests/);
    expect(await described(TASK_RUNNING, { backends: 1, certificate: {} })).to.match(/ongoing +route .*no certificate/);
  });

  it("calls the removal of a network ongoing", async () => {
    const network = Network.fromPartial({ id: "net", spec: { annotations: { name: "back" } }, pendingDelete: true });
    const getNetwork = async () => ({ view: { network, tasks: [], services: [], usage: [] } });
    expect(await run(new FakeCluster(), ["network", "back"], { getNetwork })).to.match(/ongoing +usable/);
  });

  it("finds nothing wrong with a completed task of a job", async () => {
    const cluster = new FakeCluster();
    putTask(cluster, "job", 1, TaskState.TASK_COMPLETE, "");
    const task = { ...cluster.tasks.get("job.1-id")!, desiredState: TaskState.TASK_COMPLETE };
    const out = await run(cluster, ["task", "job.1"], { getTask: async () => ({ task }) });
    expect(out).to.match(/^ {2}ok +running .* complete$/m);
  });

  it("describes a task that has failed, and its node", async () => {
    const cluster = new FakeCluster();
    putTask(cluster, "web", 1, TaskState.TASK_FAILED, "task: non-zero exit (3)");
    const getTask = async () => ({ task: cluster.tasks.get("web.1-id") });
    const out = await run(cluster, ["task", "web.1"], { getTask });
    expect(out).to.match(/^ {2}ok +placed +on node-1$/m);
    expect(out).to.match(/^ {2}FAILED +running +about a minute ago +failed: non-zero exit \(3\)$/m);
    expect(out).to.match(/\nNext: tsctl logs --tail 50 web\.1-id\n$/);
    expect(filters).to.deep.equal([{ key: "container", values: ["web.1"] }]);
  });

  it("says how often and why the node has restarted a standalone container", async () => {
    const restartReason = "task: non-zero exit (3)";
    const status = { state: TaskState.TASK_ACCEPTED, error: restartReason, restarts: 7, restartReason };
    const getTask = async () => ({ task: Task.fromPartial({ id: "box-id", name: "box", nodeId: "node-1", status }) });
    const out = await run(new FakeCluster(), ["task", "box"], { getTask });
    expect(out).to.match(/running .* accepted, restarted 7 times, last after: non-zero exit \(3\)$/m);
  });

  it("describes nodes that are down or drained", async () => {
    const cluster = new FakeCluster();
    const describeNode = (fields: Parameters<typeof Node.fromPartial>[0]): Promise<string> => {
      const node = Node.fromPartial({ id: "n1", description: { hostname: "node-1" }, ...fields });
      const view = { node, reachability: "", leader: false, reserved: undefined } as NodeView;
      return run(cluster, ["node", "node-1"], {
        getNode: async () => ({ node: view }),
        listNodes: async () => ({ nodes: [view] }),
      });
    };
    const status = { state: NodeState.NODE_DOWN, since: NOW - 5 * MINUTE, message: "no heartbeat", addr: "192.0.2.1" };
    const down = await describeNode({ status, spec: { availability: NodeAvailability.ACTIVE } });
    expect(down).to.match(/FAILED +ready +5 minutes ago +no heartbeat/);
    expect(down).to.match(/\nNext: ssh root@192\.0\.2\.1 systemctl status tswarm-agent\n$/);
    const ready = { ...status, state: NodeState.NODE_READY, message: "" };
    const drained = await describeNode({ status: ready, spec: { availability: NodeAvailability.DRAIN } });
    expect(drained)
      .to.match(/^ {2}off +accepts tasks +availability drain$/m)
      .and.not.include("FAILED");
    expect(drained).to.match(/\nNext: tsctl node update --availability active node-1\n$/);
    const broken = await describeNode({
      status: ready,
      spec: { availability: NodeAvailability.PAUSE },
      description: { hostname: "node-1", componentErrors: ["networking: EMFILE"] },
    });
    expect(broken).to.match(/FAILED +accepts tasks +networking: EMFILE; availability pause/);
    const diskWarning = { path: "/data", spacePercent: 93, inodePercent: 4, since: 0 };
    const filling = await describeNode({ status: ready, description: { hostname: "node-1", diskWarning } });
    expect(filling).to.match(/FAILED +disk space +93% of the space for \/data is in use/);
    expect(filling).to.match(/\nNext: tsctl system df --node node-1\n$/);
  });

  it("does not call a task fine that runs between its failures", async () => {
    const cluster = new FakeCluster();
    put(cluster, "web", 1);
    putTask(cluster, "web", 1, TaskState.TASK_FAILED, "task: non-zero exit (3)");
    const failed = cluster.tasks.get("web.1-id")!;
    cluster.putTask({ ...failed, desiredState: TaskState.TASK_SHUTDOWN });
    const status = { ...failed.status!, state: TaskState.TASK_RUNNING, error: "", at: NOW };
    const task = { ...failed, id: "next", status, attempts: 7, attemptsSince: NOW - 5 * MINUTE };
    cluster.putTask(task);
    for (const args of [
      ["service", "web"],
      ["task", "web.1"],
    ])
      expect(await run(cluster, args, { getTask: async () => ({ task }) })).to.match(
        /web\.1 fails\n +non-zero exit \(3\), 7 times in 5 min$/m,
      );
    expect(await run(cluster, ["service", "web"])).to.match(/FAILED +stable +web\.1 fails$/m);
  });

  it("names each error of a service, also beside a paused update", async () => {
    const cluster = new FakeCluster();
    put(cluster, "web", 2, { updateStatus: { state: UpdateState.UPDATE_PAUSED, startedAt: 1, completedAt: 2 } });
    for (const slot of [1, 2]) putTask(cluster, "web", slot, TaskState.TASK_FAILED, `exit ${slot}`);
    const out = await run(cluster, ["service", "web"]);
    expect(out).to.match(/update of web is paused.*2 tasks of web fail.*exit 1\n.*1 of 2 tasks of web: exit 2\n/s);
  });

  it("lists only two of many tasks with the same error", async () => {
    const cluster = new FakeCluster();
    put(cluster, "web", 30);
    for (let slot = 1; slot < 30; slot++) putTask(cluster, "web", slot, TaskState.TASK_PENDING, "no suitable node");
    putTask(cluster, "web", 30, TaskState.TASK_RUNNING);
    const out = await run(cluster, ["service", "web"]);
    expect(out.match(/^web\.\d+/gm)).to.deep.equal(["web.1", "web.2", "web.30"]);
    expect(out).to.include("… and 27 more: tsctl service ps web\n");
  });

  it("says that packets are lost between the nodes of a network", async () => {
    const nodes = [1, 2, 3].map((n) => {
      const status = { state: NodeState.NODE_READY, addr: `192.0.2.${n}` };
      const node = Node.fromPartial({ id: `n${n}`, description: { hostname: `node-${n}` }, status });
      return { node, reachability: "", leader: false, reserved: undefined } as NodeView;
    });
    const path = { scope: "node", node: "192.0.2.3" };
    const findings = [{ kind: "path", path, found: "no answer from db.1" }];
    const answers = {
      listNodes: async () => ({ nodes }),
      getNode: async () => ({ node: nodes[0] }),
      async *doctor() {
        for (const nodeId of ["n1", "n2", "n3"])
          yield DoctorResponse.fromPartial({ nodeId, findings: nodeId === "n1" ? findings : [] });
      },
    };
    const networkOn = (...ids: string[]): Promise<string> => {
      const network = Network.fromPartial({ id: "back", spec: { annotations: { name: "back" } }, subnets: [{}] });
      const view = {
        network,
        tasks: ids.map((nodeId) => Task.fromPartial({ id: nodeId, nodeId, attachments: [{ networkId: "back" }] })),
        services: [],
        usage: [],
      };
      return run(new FakeCluster(), ["network", "back"], { ...answers, getNetwork: async () => ({ view }) });
    };
    const lost = /FAILED +networking +The containers of node-1 and node-3 can't reach each other$/m;
    expect(await run(new FakeCluster(), ["node", "node-1"], answers)).to.match(lost);
    expect(await networkOn("n1", "n3")).to.match(lost);
    expect(await networkOn("n1", "n2")).to.match(/ok +networking/);
  });

  it("describes a network without free addresses", async () => {
    const network = Network.fromPartial({
      id: "net",
      spec: { annotations: { name: "back" }, driver: "overlay" },
      subnets: [{ subnet: "10.9.0.0/30" }],
    });
    const view: NetworkView = {
      network,
      tasks: [],
      services: [],
      usage: [{ subnet: "10.9.0.0/30", used: 2, size: 2, quarantined: 0 }],
    };
    const out = await run(new FakeCluster(), ["network", "back"], { getNetwork: async () => ({ view }) });
    expect(out).to.match(/FAILED +free addresses +10\.9\.0\.0\/30: 2 of 2 used/);
    expect(out).to.match(/\nNext: tsctl network update --subnet-add SUBNET back\n$/);
  });

  it("suggests the kinds of objects with a name if the kind is missing", async () => {
    const missing = async () => {
      throw fieldError("not_found", "ref", "there is none", "See the list");
    };
    const control = { getService: async () => ({}), getNode: async () => ({}), getTask: missing, getNetwork: missing };
    const described = (found: object) => tsctl(new FakeCluster(), ["describe", "web"], { control: found });
    expect(await described(control)).to.deep.include({
      err: "tsctl: unknown command 'web'\n(Did you mean tsctl describe service web or tsctl describe node web?)\nSee --help.\n",
      code: 2,
    });
    const none = { getService: missing, getNode: missing, getTask: missing, getNetwork: missing };
    expect((await described(none)).err).to.contain("(Write service, task, container, node or network)");
  });
});
