import { expect } from "chai";
import { makeNode } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { State, Tx } from "#control-plane/state/types.ts";
import {
  type DeepPartial,
  Network,
  Node,
  NodeAvailability,
  NodeState,
  type PortConfig,
  PortMode,
  PortProtocol,
  PullPolicy,
  Service,
  Task,
  type TaskSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { matchesConstraints, parseConstraint } from "#specs/constraint.ts";
import { schedule } from "./schedule.ts";

const ctx = { now: 1_000_000, newId: () => "unused" };

const commit = (state: State, write: (tx: Tx) => void): void => {
  const tx = state.begin();
  write(tx);
  const command = { id: String(state.index), time: ctx.now, changes: tx.changes() };
  expect(state.apply(state.index + 1, command)).to.deep.equal({ ok: true });
};

const withNodes = (...nodes: Node[]): State => {
  const state = createState();
  commit(state, (tx) => {
    for (const node of nodes) putNode(tx, node);
  });
  return state;
};

/** Creates and schedules `count` tasks of a service. Returns their node ids by slot, "" for tasks without a node. */
const place = (
  state: State,
  serviceId: string,
  count: number,
  spec: DeepPartial<TaskSpec> = {},
  ports: PortConfig[] = [],
  attachments: DeepPartial<Task>["attachments"] = [],
): string[] => {
  const ids = Array.from({ length: count }, (_, i) => `${serviceId}-${String(i + 1).padStart(6, "0")}`);
  commit(state, (tx) => {
    ids.forEach((id, i) => {
      const fields = {
        id,
        serviceId,
        slot: i + 1,
        desiredState: TaskState.TASK_RUNNING,
        specVersion: 1,
        ports,
        attachments,
      };
      const filled = { container: { image: "localhost/web:1" }, ...spec };
      tx.put("task", Task.fromPartial({ ...fields, spec: filled, status: { state: TaskState.TASK_PENDING } }));
    });
  });
  commit(state, (tx) => schedule(tx, ctx, { tasks: ids }));
  return ids.map((id) => state.get("task", id)?.nodeId ?? "");
};

const errorOf = (state: State, serviceId: string, slot = 1): string | undefined =>
  state.tasksOfService(serviceId).find((task) => task.slot === slot)?.status?.error;

const counts = (placed: readonly string[]): Record<string, number> =>
  Object.fromEntries([...Map.groupBy(placed, (id) => id)].map(([id, list]) => [id, list.length]));

describe("scheduler", () => {
  it("spreads by the service's own tasks first, then by all tasks", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"), makeNode("n3"));
    expect(counts(place(state, "a", 4))).to.satisfy(
      (found: Record<string, number>) => Object.values(found).sort().join() === "1,1,2",
    );
    const [full] = [...Map.groupBy(state.all("task"), (task) => task.nodeId)].find(([, tasks]) => tasks.length === 2)!;
    expect(place(state, "b", 2)).not.to.include(full);
    expect(counts(place(state, "c", 6))).to.deep.equal({ n1: 2, n2: 2, n3: 2 });
  });

  it("places the first tasks of different services on different nodes", () => {
    const firsts = new Set<string>();
    for (const service of ["a", "b", "c", "d", "e", "f", "g", "h"])
      firsts.add(place(withNodes(makeNode("n1"), makeNode("n2"), makeNode("n3")), service, 1)[0]!);
    expect(firsts.size).to.be.greaterThan(1);
  });

  it("spreads over the values of a placement preference first, then over nodes", () => {
    const labelled = (id: string, dc: string) =>
      makeNode(id, { spec: { availability: NodeAvailability.ACTIVE, annotations: { name: "", labels: { dc } } } });
    const state = withNodes(labelled("n1", "a"), labelled("n2", "b"), labelled("n3", "b"), labelled("n4", "b"));
    expect(counts(place(state, "web", 6, { placement: { spread: ["node.labels.dc"] } }))).to.deep.equal({
      n1: 3,
      n2: 1,
      n3: 1,
      n4: 1,
    });
  });

  it("gives no new tasks to a node while its agent has a failing component", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"));
    const report = (id: string, componentErrors: string[]): void =>
      commit(state, (tx) => {
        const node = tx.get("node", id)!;
        tx.put("node", { ...node, description: { ...node.description!, componentErrors } });
      });
    report("n1", ["networking: EMFILE"]);
    expect(place(state, "web", 4)).to.deep.equal(["n2", "n2", "n2", "n2"]);
    report("n1", []);
    expect(place(state, "other", 1)).to.deep.equal(["n1"]);
    for (const id of ["n1", "n2"]) report(id, ["networking: EMFILE"]);
    place(state, "late", 1);
    expect(errorOf(state, "late")).to.equal(
      "no suitable node (the agent has failing components on n1, n2: see tsctl node ls)",
    );
  });

  it("gives no tasks of services to a node that has lost its address", () => {
    const lost = { ...makeNode("n1").description, componentErrors: ["address: gone"], addressMissing: true };
    const state = withNodes(makeNode("n1", { description: lost }), makeNode("n2"));
    expect(place(state, "web", 2)).to.deep.equal(["n2", "n2"]);
  });

  it("explains why no node is suitable, with the reason of each filter", () => {
    const busy = { nanoCpus: 1e9, memoryBytes: 1e9 };
    const state = withNodes(
      makeNode("n1", { status: { state: NodeState.NODE_DOWN } }),
      makeNode("n2", { spec: { availability: NodeAvailability.PAUSE } }),
      makeNode("n3", { description: { os: "linux", images: [] } }),
    );
    expect(place(state, "web", 1, { container: { image: "localhost/web:9" } })).to.deep.equal([""]);
    expect(errorOf(state, "web")).to.equal(
      "no suitable node (image localhost/web:9 is missing on n3: load it there with tsctl image load; n1, n2 not available for new tasks)",
    );
    const other = withNodes(
      makeNode("n1"),
      makeNode("n2", { description: { ...makeNode("n2").description!, os: "plan9" } }),
    );
    place(other, "web", 1, { reservations: { nanoCpus: 9e9 } });
    expect(errorOf(other, "web")).to.equal(
      "no suitable node (insufficient resources on n1, n2: 9 CPUs requested, at most 8 CPUs free (n1); n2 can't run Linux containers)",
    );
    place(other, "db", 1, { placement: { constraints: ["node.labels.rack==a"] }, reservations: busy });
    expect(errorOf(other, "db")).to.equal(
      "no suitable node (n2 can't run Linux containers; " +
        "node.labels.rack==a not satisfied on n1, n2: label a node with tsctl node update --label-add rack=a NODE)",
    );
    const none = withNodes();
    place(none, "web", 1);
    expect(errorOf(none, "web")).to.equal("no suitable node (the cluster has no nodes)");
  });

  it("only uses nodes with one of the platforms of a service", () => {
    const state = withNodes(makeNode("n1", { description: { ...makeNode("n1").description!, arch: "amd64" } }));
    place(state, "web", 1, { placement: { platforms: [{ os: "linux", architecture: "s390x" }, { os: "windows" }] } });
    expect(errorOf(state, "web")).to.equal(
      "no suitable node (unsupported platform on n1: the service needs linux/s390x or windows/any)",
    );
    place(state, "db", 1, { placement: { platforms: [{ architecture: "arm64" }, { architecture: "x86_64" }] } });
    expect(errorOf(state, "db")).to.equal("");
  });

  it("names all reasons why a node is not suitable", () => {
    const down = makeNode("n3", { status: { state: NodeState.NODE_DOWN } });
    const state = withNodes(makeNode("n1"), makeNode("n2"), down);
    const reservations = { nanoCpus: 9e9, memoryBytes: 0 };
    place(state, "web", 1, { placement: { constraints: ["node.labels.disk==ssd", "node.id==n2"] }, reservations });
    expect(errorOf(state, "web")).to.equal(
      "no suitable node (insufficient resources on n1, n2: 9 CPUs requested, at most 8 CPUs free (n1); " +
        "node.labels.disk==ssd not satisfied on n1, n2: label a node with tsctl node update --label-add disk=ssd NODE; " +
        "node.id==n2 not satisfied on n1; n3 not available for new tasks)",
    );
  });

  it("promises no memory that the node keeps for itself", () => {
    const node = makeNode("n1");
    const state = withNodes({ ...node, description: { ...node.description!, containerMemoryBytes: 1e9 } });
    expect(place(state, "web", 2, { reservations: { memoryBytes: 6e8 } })).to.have.members(["n1", ""]);
  });

  it("requires the parent interface and the kernel driver of a network", () => {
    const named = (id: string, hostname: string, capabilities = {}) => {
      const node = makeNode(id);
      return { ...node, description: { ...node.description!, hostname, capabilities } };
    };
    const state = withNodes(named("n1", "a"), named("n2", "b"), named("n3", "c", { macvlan: "no such driver" }));
    const lan = (options: Record<string, string>): Network =>
      Network.fromPartial({ id: "lan", spec: { annotations: { name: "lan" }, driver: "macvlan", options } });
    commit(state, (tx) => tx.put("network", lan({ "parent@b": "eth1", "parent@c": "eth1" })));
    expect(new Set(place(state, "web", 2, { networks: [{ target: "lan" }] }))).to.deep.equal(new Set(["n2"]));
    commit(state, (tx) => tx.put("network", { ...tx.get("network", "lan")!, spec: lan({ "parent@d": "eth1" }).spec }));
    expect(place(state, "api", 1, { networks: [{ target: "lan" }] })).to.deep.equal([""]);
    expect(errorOf(state, "api")).to.match(/a, b, c without a parent interface for network lan.*parent@HOSTNAME/);
  });

  it("gives no tasks with published ports to nodes that can't encrypt the ingress network", () => {
    const plain = makeNode("n2");
    const state = withNodes(makeNode("n1"), { ...plain, description: { ...plain.description!, encryptionKeys: [] } });
    const spec = { annotations: { name: "in" }, ingress: true, options: { encrypted: "aes-gcm-128" } };
    commit(state, (tx) => tx.put("network", Network.fromPartial({ id: "in", spec })));
    expect(place(state, "web", 2, {}, [], [{ networkId: "in" }])).to.deep.equal(["n1", "n1"]);
    expect(new Set(place(state, "api", 2))).to.deep.equal(new Set(["n1", "n2"]));
    place(state, "large", 1, { reservations: { nanoCpus: 9e9 } }, [], [{ networkId: "in" }]);
    expect(errorOf(state, "large")).to.equal(
      "no suitable node (insufficient resources on n1, n2: 9 CPUs requested, at most 8 CPUs free (n1); " +
        "network in can't be encrypted on n2: it has not published a key yet)",
    );
  });

  it("compares images by pinned digest, or by name with the default tag `latest`", () => {
    const state = withNodes(
      makeNode("n1", { description: { images: [{ digest: "sha256:new", names: ["localhost/web:latest"] }] } }),
    );
    expect(place(state, "old", 1, { container: { image: "localhost/web", imageDigest: "sha256:old" } })).to.deep.equal([
      "",
    ]);
    expect(place(state, "new", 1, { container: { image: "localhost/web", imageDigest: "sha256:new" } })).to.deep.equal([
      "n1",
    ]);
    expect(place(state, "any", 1, { container: { image: "localhost/web" } })).to.deep.equal(["n1"]);
  });

  it("places tasks on nodes that can get the image from another node or from a registry", () => {
    const images = [{ digest: "sha256:1", names: ["localhost/web:1", "own:1"] }];
    const state = withNodes(
      makeNode("n1", { description: { images } }),
      makeNode("n2", { description: { images: [] } }),
    );
    const nodesFor = (name: string, container: object) => new Set(place(state, name, 4, { container }));
    const both = new Set(["n1", "n2"]);
    const pullPolicy = PullPolicy.PULL_NEVER;
    expect(nodesFor("loaded", { image: "localhost/web:1" })).to.deep.equal(both);
    expect(nodesFor("pulled", { image: "nginx", imageDigest: "sha256:2" })).to.deep.equal(both);
    expect(nodesFor("never", { image: "own:1", pullPolicy })).to.deep.equal(both);
    expect(nodesFor("nowhere", { image: "nginx", pullPolicy })).to.deep.equal(new Set([""]));
    expect(errorOf(state, "nowhere")).to.match(/image nginx is missing on n1, n2: load it there with tsctl image load/);
    const mounting = (source: string) => ({ image: "nginx", mounts: [{ type: "image", source, target: "/x" }] });
    expect(nodesFor("mounting", mounting("localhost/web:1"))).to.deep.equal(both);
    expect(nodesFor("missing", mounting("localhost/gone:1"))).to.deep.equal(new Set([""]));
    expect(errorOf(state, "missing")).to.match(/image localhost\/gone:1 is missing on n1, n2/);
  });

  it("respects reservations, including those of tasks that are still stopping", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"));
    const placed = place(state, "web", 5, { reservations: { nanoCpus: 4e9 } });
    expect(counts(placed)).to.deep.equal({ n1: 2, n2: 2, "": 1 });
    expect(errorOf(state, "web", 5)).to.equal(
      "no suitable node (insufficient resources on n1, n2: 4 CPUs requested, at most 0 CPUs free (n1))",
    );
    const [first] = state.tasksOfNode("n1");
    commit(state, (tx) => tx.put("task", { ...first!, desiredState: TaskState.TASK_SHUTDOWN }));
    const last = state.tasksOfService("web").find((task) => task.slot === 5)!;
    commit(state, (tx) => schedule(tx, ctx, { tasks: [last.id] }));
    expect(state.get("task", last.id)?.nodeId).to.equal("");
    const leaving = state.get("task", first!.id)!;
    commit(state, (tx) =>
      tx.put("task", { ...leaving, status: { ...leaving.status!, state: TaskState.TASK_SHUTDOWN } }),
    );
    commit(state, (tx) => schedule(tx, ctx, { tasks: [last.id] }));
    expect(state.get("task", last.id)).to.deep.include({ nodeId: "n1" });
    expect(errorOf(state, "web", 5)).to.equal("");
  });

  describe("generic resources", () => {
    const units = (kind: string, count: number, ...names: string[]) => ({ kind, count, names });
    const withResources = (id: string, ...generic: ReturnType<typeof units>[]): Node => {
      const node = makeNode(id);
      return {
        ...node,
        description: { ...node.description!, resources: { ...node.description!.resources!, generic } },
      };
    };
    const reserving = (...generic: ReturnType<typeof units>[]) => ({ reservations: { generic } });
    const assigned = (state: State, serviceId: string) =>
      state.tasksOfService(serviceId).map(({ nodeId, genericResources }) => ({ nodeId, genericResources }));

    it("are given to one task each, until it has ended", () => {
      const state = withNodes(makeNode("n1"), withResources("n2", units("gpu", 0, "a", "b", "c")));
      expect(place(state, "train", 2, reserving(units("gpu", 2)))).to.deep.equal(["n2", ""]);
      expect(errorOf(state, "train", 2)).to.equal(
        "no suitable node (insufficient generic resources on n1, n2: 2 gpu requested, at most 1 free (n2))",
      );
      expect(place(state, "other", 1, reserving(units("gpu", 1)))).to.deep.equal(["n2"]);
      expect(assigned(state, "other")[0]!.genericResources).to.deep.equal([units("gpu", 0, "c")]);
      const [first, waiting] = state.tasksOfService("train").toSorted((a, b) => a.slot - b.slot);
      expect(first!.genericResources).to.deep.equal([units("gpu", 0, "a", "b")]);
      commit(state, (tx) =>
        tx.put("task", { ...first!, status: { ...first!.status!, state: TaskState.TASK_COMPLETE } }),
      );
      commit(state, (tx) => schedule(tx, ctx, { tasks: [waiting!.id] }));
      expect(state.get("task", waiting!.id)!.genericResources).to.deep.equal([units("gpu", 0, "a", "b")]);
    });

    it("without names are counted", () => {
      const state = withNodes(
        withResources("n1", units("gpu", 3), units("disk", 1)),
        withResources("n2", units("disk", 9)),
      );
      expect(counts(place(state, "web", 4, reserving(units("gpu", 1))))).to.deep.equal({ n1: 3, "": 1 });
      expect(assigned(state, "web")[0]).to.deep.equal({ nodeId: "n1", genericResources: [units("gpu", 1)] });
      place(state, "both", 1, reserving(units("gpu", 1), units("disk", 2)));
      expect(errorOf(state, "both")).to.match(/n1, n2: 1 gpu requested, at most 0 free \(n[12]\)\)$/);
      const apart = withNodes(withResources("n1", units("gpu", 1)), withResources("n2", units("disk", 1)));
      place(apart, "both", 1, reserving(units("gpu", 1), units("disk", 1)));
      expect(errorOf(apart, "both")).to.match(/n1, n2: no node has 1 gpu and 1 disk free\)$/);
    });

    it("stay with their tasks when the node gets other units", () => {
      const state = withNodes(withResources("n1", units("gpu", 0, "a", "b")));
      place(state, "old", 1, reserving(units("gpu", 1)));
      const change = (...generic: ReturnType<typeof units>[]) =>
        commit(state, (tx) => {
          const { description } = withResources("n1", ...generic);
          tx.put("node", { ...tx.get("node", "n1")!, description });
        });
      change(units("gpu", 0, "a", "c"));
      place(state, "new", 2, reserving(units("gpu", 1)));
      expect(assigned(state, "new").map(({ genericResources }) => genericResources)).to.deep.equal([
        [units("gpu", 0, "c")],
        [],
      ]);
      change(units("gpu", 3));
      expect(counts(place(state, "last", 2, reserving(units("gpu", 1))))).to.deep.equal({ n1: 1, "": 1 });
    });
  });

  it("respects the maximum number of replicas per node", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"));
    expect(counts(place(state, "web", 3, { placement: { maxReplicasPerNode: 1 } }))).to.deep.equal({
      n1: 1,
      n2: 1,
      "": 1,
    });
    expect(errorOf(state, "web", 3)).to.equal(
      "no suitable node (max replicas per node limit reached on n1, n2: add a node, or allow more replicas per node)",
    );
  });

  const port = (published: number, hostIp = "", protocol: PortProtocol = PortProtocol.TCP): PortConfig => ({
    name: "",
    protocol,
    target: 80,
    published,
    mode: PortMode.HOST,
    hostIp,
  });

  it("gives a host port to one task per node until that task has ended", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"));
    expect(counts(place(state, "web", 3, {}, [port(8080)]))).to.deep.equal({ n1: 1, n2: 1, "": 1 });
    expect(errorOf(state, "web", 3)).to.equal("no suitable node (port 8080/tcp in use on n1, n2)");
    expect(counts(place(state, "udp", 2, {}, [port(8080, "", PortProtocol.UDP)]))).to.deep.equal({ n1: 1, n2: 1 });
    expect(place(state, "other", 1, {}, [port(9090), port(8080, "127.0.0.1")])).to.deep.equal([""]);
    expect(errorOf(state, "other")).to.equal("no suitable node (ports 9090/tcp, 127.0.0.1:8080/tcp in use on n1, n2)");
    const [first] = state.tasksOfService("web").filter((task) => task.nodeId === "n1");
    const waiting = state.tasksOfService("web").find((task) => task.slot === 3)!;
    const end = (fields: DeepPartial<Task>): string | undefined => {
      commit(state, (tx) => tx.put("task", Task.fromPartial({ ...state.get("task", first!.id)!, ...fields })));
      commit(state, (tx) => schedule(tx, ctx, { tasks: [waiting.id] }));
      return state.get("task", waiting.id)?.nodeId;
    };
    expect(end({ desiredState: TaskState.TASK_SHUTDOWN })).to.equal("");
    expect(end({ status: { state: TaskState.TASK_SHUTDOWN } })).to.equal("n1");
  });

  it("allows the same host port on different addresses of a node", () => {
    const state = withNodes(makeNode("n1"));
    expect(place(state, "a", 1, {}, [port(80, "127.0.0.1")])).to.deep.equal(["n1"]);
    expect(place(state, "b", 1, {}, [port(80, "192.0.2.1")])).to.deep.equal(["n1"]);
    expect(place(state, "c", 1, {}, [port(80)])).to.deep.equal([""]);
  });

  it("gives a host port on an address to nodes that have it, or don't report their addresses", () => {
    const having = (id: string, ...addresses: string[]) =>
      makeNode(id, { description: { ...makeNode(id).description!, addresses } });
    const state = withNodes(having("n1", "127.0.0.0/8", "192.0.2.1/32"), having("n2", "192.0.2.2/32"));
    expect(counts(place(state, "a", 2, {}, [port(0, "192.0.2.2")]))).to.deep.equal({ n2: 2 });
    expect(place(state, "b", 1, {}, [port(80, "127.0.0.5")])).to.deep.equal(["n1"]);
    expect(place(state, "c", 1, {}, [port(80, "192.0.2.9")])).to.deep.equal([""]);
    expect(errorOf(state, "c")).to.equal(
      "no suitable node (address 192.0.2.9 of a published port is missing on n1, n2)",
    );
    expect(place(withNodes(makeNode("old")), "c", 1, {}, [port(80, "192.0.2.9")])).to.deep.equal(["old"]);
  });

  it("avoids ports that other programs of the node use", () => {
    const hostPorts = [{ protocol: PortProtocol.TCP, port: 80, hostIp: "", owner: "nginx (pid 1)" }];
    const state = withNodes(
      makeNode("n1", { description: { ...makeNode("n1").description!, hostPorts } }),
      makeNode("n2", { status: { state: NodeState.NODE_DOWN } }),
    );
    expect(place(state, "web", 1, {}, [port(80)])).to.deep.equal([""]);
    expect(errorOf(state, "web")).to.equal(
      "no suitable node (port 80/tcp in use on n1; n2 not available for new tasks)",
    );
  });

  it("ignores reported listeners that belong to an ended task", () => {
    const state = withNodes(makeNode("n1"));
    expect(place(state, "old", 1, {}, [port(80)])).to.deep.equal(["n1"]);
    const [old] = state.tasksOfService("old");
    const hostPorts = [{ protocol: PortProtocol.TCP, port: 80, hostIp: "", owner: "nginx (pid 1)" }];
    commit(state, (tx) => {
      const node = tx.get("node", "n1")!;
      tx.put("node", Node.fromPartial({ ...node, description: { ...node.description!, hostPorts } }));
      tx.put("task", { ...old!, status: { ...old!.status!, state: TaskState.TASK_SHUTDOWN } });
    });
    const placed = place(state, "new", 1, {}, [port(80)]);
    expect([placed, errorOf(state, "new")]).to.deep.equal([["n1"], ""]);
  });

  it("allocates free host ports that the routing mesh does not use", () => {
    const state = withNodes(makeNode("n1"));
    commit(state, (tx) => {
      const ports = Array.from({ length: 28_232 - 4 }, (_, i) => ({ ...port(32_768 + i), mode: PortMode.INGRESS }));
      tx.put("service", Service.fromPartial({ id: "mesh", ports }));
    });
    expect(counts(place(state, "web", 3, {}, [port(0), port(0)]))).to.deep.equal({ n1: 2, "": 1 });
    const found = state.tasksOfNode("n1").flatMap((task) => task.ports.map((p) => p.published));
    expect(found.sort()).to.deep.equal([60_996, 60_997, 60_998, 60_999]);
    expect(errorOf(state, "web", 3)).to.equal("no suitable node (all free ports in use on n1)");
  });

  for (const [title, count, ended, specVersion, placed] of [
    ["five recent failures", 5, TaskState.TASK_FAILED, 1, ["n2", "n2"]],
    ["one rejected task", 1, TaskState.TASK_REJECTED, 1, ["n2", "n2"]],
    ["not four failures", 4, TaskState.TASK_FAILED, 1, ["n1", "n2"]],
    ["not failures with an earlier spec", 5, TaskState.TASK_FAILED, 2, ["n1", "n2"]],
  ] as const)
    it(`tries a node last after ${title} of the service`, () => {
      const state = withNodes(makeNode("n1"), makeNode("n2"));
      commit(state, (tx) => {
        for (let i = 0; i < count; i++)
          tx.put(
            "task",
            Task.fromPartial({
              id: `f${i}`,
              serviceId: "web",
              nodeId: "n1",
              slot: 1,
              specVersion,
              desiredState: TaskState.TASK_SHUTDOWN,
              status: { state: ended },
            }),
          );
      });
      expect(place(state, "web", 2).sort()).to.deep.equal(placed);
      expect(place(state, "db", 2).sort()).to.deep.equal(["n1", "n2"]);
    });

  it("writes nothing when nothing has changed", () => {
    const state = withNodes();
    place(state, "web", 2);
    const tx = state.begin();
    schedule(tx, ctx, { tasks: state.tasksOfService("web").map((task) => task.id) });
    expect(tx.changes()).to.deep.equal([]);
  });

  it("places 20,000 tasks of one service evenly on 1,000 nodes", () => {
    const state = withNodes(...Array.from({ length: 1000 }, (_, i) => makeNode(`n${i}`)));
    const placed = place(state, "web", 20_000);
    expect(Object.values(counts(placed)).every((count) => count === 20)).to.equal(true);
  });
});

describe("volumes", () => {
  const mounts = [{ type: "volume", source: "data", target: "/data" }];
  const spec = { container: { image: "localhost/web:1", mounts } };
  const withVolumes = (id: string, ...volumes: string[]): Node => {
    const node = makeNode(id);
    return { ...node, description: { ...node.description!, volumes } };
  };
  const usedAt = (node: Node, at: number): Node => ({
    ...node,
    description: { ...node.description!, volumeUses: { data: at } },
  });

  it("keep a task on the node with its data", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"), withVolumes("n3", "data"), withVolumes("n4", "other"));
    expect(place(state, "db", 1, spec)).to.deep.equal(["n3"]);
    // Another service may share the volume.
    expect(place(state, "backup", 1, spec)).to.deep.equal(["n3"]);
  });

  it("of a new stack are on the same node for all services that share them, unless constraints forbid it", () => {
    const state = withNodes(makeNode("n1"), makeNode("n2"), makeNode("n3"));
    commit(state, (tx) => {
      for (const id of ["app", "web", "cron", "far"])
        tx.put("service", Service.fromPartial({ id, spec: { annotations: { name: id }, task: spec } }));
    });
    const [node = ""] = place(state, "app", 1, spec);
    expect([place(state, "web", 1, spec), place(state, "cron", 1, spec)]).to.deep.equal([[node], [node]]);
    const placement = { constraints: [`node.id!=${node}`] };
    expect(place(state, "far", 1, { ...spec, placement })).not.to.include("");
  });

  it("keep each replica with the data of its own", () => {
    const state = withNodes(makeNode("n1"), withVolumes("n2", "data"), withVolumes("n3", "data"), makeNode("n4"));
    const placed = place(state, "db", 4, spec);
    expect(placed.slice(0, 2).sort()).to.deep.equal(["n2", "n3"]);
    expect(placed.slice(2).sort()).to.deep.equal(["n1", "n4"]);
  });

  it("with the newest files are used, if a node with older ones has joined again", () => {
    const [old, current] = [withVolumes("n1", "data"), withVolumes("n2", "data")];
    const now = 1_800_000_000_000;
    const state = withNodes(usedAt(old, now - 15_000), usedAt(current, now), makeNode("n3"));
    for (const service of ["a", "b", "c", "d"]) expect(place(state, service, 1, spec)).to.deep.equal(["n2"]);
    const placement = { constraints: ["node.id!=n2"] };
    expect(place(state, "elsewhere", 1, { ...spec, placement })).to.deep.equal(["n1"]);
  });

  it("may be the newest on a node of an older version, which does not report when they were used", () => {
    const state = withNodes(usedAt(withVolumes("n1", "data"), 1_800_000_000_000), withVolumes("n2", "data"));
    place(state, "other", 1, { placement: { constraints: ["node.id==n1"] } });
    expect(place(state, "db", 1, spec)).to.deep.equal(["n2"]);
  });

  it("of one replica are not given to another one that ran elsewhere", () => {
    const state = withNodes(withVolumes("n1", "data"), withVolumes("n2", "data"), withVolumes("n3", "data"));
    const ended = { serviceId: "db", slot: 1, nodeId: "n2", desiredState: TaskState.TASK_SHUTDOWN };
    commit(state, (tx) =>
      tx.put("task", Task.fromPartial({ id: "old", ...ended, status: { state: TaskState.TASK_SHUTDOWN } })),
    );
    expect(place(state, "db", 1, spec)).to.deep.equal(["n2"]);
  });

  it("let tasks wait for a node that is down, and say so", () => {
    const lost = withVolumes("n2", "data");
    const state = withNodes(makeNode("n1"), { ...lost, status: { ...lost.status!, state: NodeState.NODE_DOWN } });
    expect(place(state, "db", 1, spec)).to.deep.equal([""]);
    expect(errorOf(state, "db")).to.equal(
      "no suitable node (the data of volume data is on n2: n2 not available for new tasks)",
    );
  });

  it("with driver options can be used on any node", () => {
    const [mount] = mounts;
    const shared = { ...mount!, driverOpts: { type: "nfs", device: ":/x", o: "addr=10.0.0.5" } };
    const state = withNodes(withVolumes("n1", "data"), makeNode("n2"));
    const container = { image: "localhost/web:1", mounts: [shared] };
    expect(place(state, "db", 2, { container }).sort()).to.deep.equal(["n1", "n2"]);
  });

  it("are found by names with templates", () => {
    const state = withNodes(makeNode("n1"), withVolumes("n2", "data-2"), withVolumes("n3", "data-1"));
    const perSlot = [{ type: "volume", source: "data-{{.Task.Slot}}", target: "/data" }];
    const container = { image: "localhost/web:1", mounts: perSlot };
    expect(place(state, "db", 2, { container })).to.deep.equal(["n3", "n2"]);
  });
});

describe("constraints", () => {
  const node = makeNode("n1", {
    spec: { annotations: { name: "", labels: { rack: "A" } } },
    description: { hostname: "host1", os: "linux", arch: "amd64", engineLabels: { "a.b": "c" } },
    status: { addr: "10.0.0.7" },
  });
  for (const [text, expected] of [
    ["Node.Labels.rack==a", true],
    ["node.labels.Rack==a", false],
    ["node.Role==worker", true],
    ["node.labels.rack==a", true],
    ["node.labels.rack != a", false],
    ["node.labels.none!=x", true],
    ["node.labels.none==x", false],
    ["node.role==worker", true],
    ["node.role!=manager", true],
    ["node.id==N1", true],
    ["node.hostname==host1", true],
    ["node.platform.arch==arm64", false],
    ["node.platform.arch==amd64", true],
    ["node.platform.arch==x86_64", true],
    ["node.platform.arch!=aarch64", true],
    ["node.ip==10.0.0.7", true],
    ["node.ip!=10.0.0.7", false],
    ["node.ip==10.0.0.0/24", true],
    ["node.ip!=10.0.1.0/24", true],
    ["node.ip==fd00::/64", false],
    ["engine.labels.a.b==c", true],
    ["node.unknown!=x", false],
    ["node.labels.constructor==x", false],
    ["engine.labels.toString!=x", true],
    ["nonsense", false],
  ] as const)
    it(`${text}: ${expected}`, () => {
      expect(matchesConstraints(node, [text])).to.equal(expected);
    });

  it("refuses invalid constraints", () => {
    for (const text of [
      "",
      "==x",
      "node.id==",
      "node.labels.==x",
      "rack==a",
      "node.id=x",
      "node.ip==host1",
      "node.ip==10.0.0.0/99",
    ])
      expect(parseConstraint(text), text).to.equal(undefined);
  });
});
