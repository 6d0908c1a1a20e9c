import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { refused, report, running, start } from "#control-plane/operations/testing/container-fixture.ts";
import {
  cluster,
  commit,
  create,
  ctx,
  joins,
  network,
  pass,
  service,
} from "#control-plane/operations/testing/network-fixture.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import type { State } from "#control-plane/state/types.ts";
import { type RunContainerRequest, UpdateContainerRequest } from "#proto/gen/control.ts";
import {
  HealthState,
  Mount,
  NodeAvailability,
  NodeState,
  PortMode,
  PortProtocol,
  TaskState,
} from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { defaultHostname } from "#proto/model/container-id.ts";

const orchestrated = (state: State) => commit(state, (tx) => orchestrate(tx, ctx, { services: [""], nodes: [] }));

describe("standalone containers", () => {
  const run = (state: State, request: RunContainerRequest) =>
    refused(() => ops.runContainer(state.begin(), ctx, request));

  it("of Docker's clients never get a hostname with only digits", () => {
    const request = running("box", []);
    request.spec!.container!.dockerSettings = "{}";
    expect(defaultHostname(start(cluster(), request))).to.match(/[a-f]/);
  });

  it("are tasks without a service on the given node, with addresses, interfaces and names", () => {
    const state = cluster();
    create(state, network("open", { attachable: true }));
    const task = start(state, running("box", [{ target: "open", aliases: ["b"] }, { target: "bridge" }]));
    expect(task).to.include({
      serviceId: "",
      slot: 0,
      name: "box",
      nodeId: "node1",
      desiredState: TaskState.TASK_RUNNING,
    });
    expect(task.status!.state).to.equal(TaskState.TASK_ASSIGNED);
    expect(task.attachments.map((a) => a.interfaceName)).to.deep.equal(["eth0", "eth1"]);
    expect(ops.resolveTask(state, "box").id).to.equal(task.id);
    expect(ops.resolveWriter(state, "box")).to.deep.equal({ task });
    const other = start(state, running(""));
    expect(other.name).to.equal(`web-${other.id.slice(0, 6)}`);
    expect(other.attachments.map((a) => state.get("network", a.networkId)?.spec?.annotations?.name)).to.deep.equal([
      "bridge",
    ]);
    expect(ops.selectTasks(state, [{ key: "is-task", values: ["false"] }])).to.have.length(2);
    expect(ops.selectTasks(state, [{ key: "status", values: ["created"] }])).to.have.length(2);
    expect(ops.selectTasks(state, [{ key: "status", values: ["running"] }])).to.have.length(0);
  });

  it("are found by image, exit code, volume and port", () => {
    const state = cluster();
    const task = start(state, running("box"));
    const ports = [
      { name: "", protocol: PortProtocol.TCP, target: 80, published: 8080, mode: PortMode.HOST, hostIp: "" },
    ];
    const mounts = [{ ...Mount.fromPartial({}), type: "volume", source: "data", target: "/d" }];
    const container = { ...task.spec!.container!, mounts, imageDigest: `sha256:${"0a".repeat(32)}` };
    const status = { ...task.status!, state: TaskState.TASK_FAILED, startedAt: 1, exitCode: 3 };
    commit(state, (tx) => tx.put("task", { ...task, ports, status, spec: { ...task.spec!, container } }));
    const found = (key: string, value: string) => ops.selectTasks(state, [{ key, values: [value] }]).length;
    const matching = { ancestor: ["web:1", "0a0a0a0a0a0a"], exited: ["3"], volume: ["data", "/d"] };
    const others = { ancestor: ["web:2", "0a"], exited: ["0"], volume: ["dat"] };
    for (const [key, values] of Object.entries({ ...matching, publish: ["8080", "8000-8090/tcp"], expose: ["80"] }))
      for (const value of values) expect(found(key, value), `${key}=${value}`).to.equal(1);
    for (const [key, values] of Object.entries({ ...others, publish: ["80", "8080/udp", "x"], expose: ["8080"] }))
      for (const value of values) expect(found(key, value), `${key}=${value}`).to.equal(0);
  });

  it("are found by health, and by their age compared with another container", () => {
    const state = cluster();
    const ids = ["old", "middle", "new"].map((name, i) => {
      const tx = state.begin();
      const { id } = ops.runContainer(tx, ctx, running(name));
      state.apply(state.index + 1, { id: name, time: 5_000 + i, changes: tx.changes() });
      return id;
    });
    const task = state.get("task", ids[1]!)!;
    const health = { state: HealthState.HEALTH_UNHEALTHY, results: [] };
    commit(state, (tx) => tx.put("task", { ...task, status: { ...task.status!, health } }));
    const found = (...filters: [string, string][]) =>
      ops.selectTasks(
        state,
        filters.map(([key, value]) => ({ key, values: [value] })),
      );
    const names = (...filters: [string, string][]) => found(...filters).map(({ name }) => name);
    expect(names(["before", "new"])).to.have.members(["old", "middle"]);
    expect(names(["since", ids[0]!])).to.have.members(["middle", "new"]);
    expect(names(["since", "old"], ["before", "new"])).to.deep.equal(["middle"]);
    expect(names(["health", "unhealthy"])).to.deep.equal(["middle"]);
    expect(names(["health", "none"])).to.have.members(["old", "new"]);
    expect(refused(() => found(["before", "nosuch"]))).to.include({ code: "not_found", field: "task" });
  });

  it("have the same names on several nodes; only their ids are unambiguous then", () => {
    const state = cluster();
    joins(state, "node2", "beta");
    const first = start(state, running("web"));
    const second = start(state, running("web", [], { node: "beta" }));
    const ambiguous = `2 nodes have a container web: ${first.id} on alpha, ${second.id} on beta`;
    for (const resolve of [ops.resolveTask, ops.resolveWriter])
      expect(refused(() => resolve(state, "web"))).to.deep.equal({
        code: "invalid",
        field: "container",
        reason: ambiguous,
        remedy: "Give the id of the one that you mean",
      });
    expect(ops.resolveTask(state, second.id).nodeId).to.equal("node2");
    expect(ops.resolveTask(state, "web", "node2").id).to.equal(second.id);
    expect(ops.resolveWriter(state, "web", "node2")).to.have.nested.property("task.id", second.id);
    const rename = (ref: string, name: string) =>
      commit(state, (tx) => ops.updateContainer(tx, ctx, UpdateContainerRequest.fromPartial({ ref, name })));
    start(state, running("db"));
    expect(refused(() => rename("db", "web")).code).to.equal("name_conflict");
    expect(rename(second.id, "db").name).to.equal("db");
    expect(ops.resolveTask(state, "web").id).to.equal(first.id);
  });

  it("get another node if one with their name was created on the first while they waited", () => {
    const state = cluster();
    joins(state, "node2", "beta");
    start(state, running("web"));
    const anywhere = running("web", [], { node: "" });
    expect(run(state, anywhere).code).to.equal("name_conflict");
    const [waiting, fast] = [state.begin(), state.begin()];
    const { id } = ops.runContainer(waiting, ctx, { ...anywhere, name: "db" });
    ops.runContainer(fast, ctx, running("db"));
    for (const tx of [fast, waiting])
      expect(state.apply(state.index + 1, { id: ctx.newId(), time: 1, changes: tx.changes() }).ok).to.equal(true);
    pass(state);
    commit(state, (tx) => schedule(tx, ctx, { tasks: [id] }));
    expect(state.get("task", id)!.nodeId).to.equal("node2");
  });

  it("have unique names on their node, which they keep until they are removed", () => {
    const state = cluster();
    const task = start(state, running("box"));
    expect(run(state, running("box"))).to.include({ code: "name_conflict", field: "name" });
    report(state, task, TaskState.TASK_COMPLETE);
    expect(run(state, running("box")).reason).to.equal(`container box already exists (${task.id})`);
    expect(run(state, running("Box")).reason).to.equal(`container box already exists (${task.id})`);
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "box", force: false }));
    expect(start(state, running("box")).id).not.to.equal(task.id);
    // If two are created at the same time, applying the second command fails.
    const [a, b] = [state.begin(), state.begin()];
    ops.runContainer(a, ctx, running("twin"));
    ops.runContainer(b, ctx, running("twin"));
    const apply = (tx: typeof a) =>
      state.apply(state.index + 1, { id: ctx.newId(), time: 1, changes: tx.changes() }).ok;
    expect([apply(a), apply(b)]).to.deep.equal([true, false]);
  });

  it("are refused with field, reason and remedy if the request is invalid", () => {
    const state = cluster();
    commit(state, (tx) => ops.createService(tx, ctx, { spec: service("web", [{ target: "back" }]) }));
    expect(run(state, running("box", [{ target: "back" }]))).to.deep.include({
      code: "forbidden",
      field: "task.networks[0]",
      reason: "network back is not attachable: only services can use it",
    });
    expect(run(state, running("box", [{ target: "back" }])).remedy).to.include("--attachable");
    expect(run(state, running("b x"))).to.include({ code: "invalid", field: "annotations.name" });
    expect(run(state, running("box", [{ target: "host" }, { target: "bridge" }])).code).to.equal("invalid");
    expect(run(state, running("box", [], { node: "beta" }))).to.include({ code: "not_found", field: "node" });
    expect(run(state, running("box", [], { ports: [{ target: 80, mode: PortMode.INGRESS }] })).field).to.equal(
      "ports[0].mode",
    );
    const image = { container: { image: "localhost/other:1" } };
    expect(run(state, running("box", [], { spec: image })).reason).to.equal("no node has the image localhost/other:1");
  });

  it("are not scheduled to nodes that accept no tasks", () => {
    const state = cluster();
    const node = state.get("node", "node1")!;
    commit(state, (tx) => tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } }));
    expect(run(state, running("box")).reason).to.equal("node alpha accepts no new tasks: its availability is drain");
    const down = { ...node.status!, state: NodeState.NODE_DOWN };
    commit(state, (tx) => tx.put("node", { ...tx.get("node", node.id)!, status: down }));
    expect(run(state, running("box"))).to.include({ code: "unavailable", field: "node" });
  });

  it("publish ports on their node; the error for a used port names its user", () => {
    const state = cluster();
    joins(state, "node2", "beta");
    const ports = [{ target: 80, published: 8080, protocol: PortProtocol.TCP }];
    expect(start(state, running("box", [], { ports })).ports[0]).to.include({ published: 8080, mode: PortMode.HOST });
    expect(run(state, running("too", [], { ports })).reason).to.equal("task box uses 8080/tcp on node alpha");
    expect(start(state, running("else", [], { ports, node: "beta" })).nodeId).to.equal("node2");
    const node = state.get("node", "node2")!;
    const hostPorts = [{ protocol: PortProtocol.TCP, port: 8081, hostIp: "", owner: "nginx (pid 812)" }];
    commit(state, (tx) => tx.put("node", { ...node, description: { ...node.description!, hostPorts } }));
    const taken = running("host", [{ target: "host" }], { ports: [{ target: 8081, published: 8081 }], node: "beta" });
    expect(run(state, taken).reason).to.equal("nginx (pid 812) uses 8081/tcp on node beta");
  });

  it("end when they are stopped, are not replaced, and exist until they are removed", () => {
    const state = cluster();
    const task = start(state, running("box"));
    expect(refused(() => ops.removeContainer(state.begin(), ctx, { ref: "box", force: false }))).to.include({
      code: "conflict",
      reason: "box has not ended",
    });
    commit(state, (tx) => ops.stopContainer(tx, ctx, { ref: "box", signal: "" }));
    expect(state.get("task", task.id)!.desiredState).to.equal(TaskState.TASK_SHUTDOWN);
    report(state, task, TaskState.TASK_SHUTDOWN);
    orchestrated(state);
    expect([...state.all("task")].map((t) => t.id)).to.deep.equal([task.id]);
    expect(commit(state, (tx) => ops.stopContainer(tx, ctx, { ref: "box", signal: "" })).id).to.equal(task.id);
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "box", force: false }));
    expect(state.count("task")).to.equal(0);
  });

  it("are stopped first if their removal is forced", () => {
    const state = cluster();
    const task = start(state, running("box"));
    commit(state, (tx) => ops.removeContainer(tx, ctx, { ref: "box", force: true }));
    orchestrated(state);
    expect(state.get("task", task.id)!.desiredState).to.equal(TaskState.TASK_REMOVE);
    report(state, task, TaskState.TASK_SHUTDOWN);
    orchestrated(state);
    expect(state.count("task")).to.equal(0);
  });

  it("are removed after their end if auto-remove is set", () => {
    const state = cluster();
    const container = { image: "localhost/web:1", labels: { [AUTO_REMOVE_LABEL]: "true" } };
    const task = start(state, running("once", [], { spec: { container } }));
    const kept = start(state, running("kept"));
    for (const one of [task, kept]) report(state, one, TaskState.TASK_FAILED);
    orchestrated(state);
    expect([...state.all("task")].map((t) => t.name)).to.deep.equal(["kept"]);
  });

  it("can't be stopped while their node is down; tasks of services can't be stopped one by one", () => {
    const state = cluster();
    const task = start(state, running("box"));
    const node = state.get("node", task.nodeId)!;
    commit(state, (tx) => tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } }));
    for (const act of [ops.stopContainer, ops.removeContainer])
      expect(() => act(state.begin(), ctx, { ref: "box", signal: "", force: true })).to.throw(
        /node alpha, which is down.*node rm --force alpha/,
      );
    commit(state, (tx) => {
      const { id } = ops.createService(tx, ctx, { spec: service("web", [{ target: "back" }]) });
      tx.put("task", {
        ...task,
        meta: undefined,
        id: "t9",
        serviceId: id,
        serviceName: "web",
        slot: 1,
        name: "web.1",
        attachments: [],
      });
    });
    expect(refused(() => ops.stopContainer(state.begin(), ctx, { ref: "web.1", signal: "" })).reason).to.match(
      /task of service web/,
    );
  });
});
