import { expect } from "chai";
import { repetitions } from "#base/testing/repetitions.ts";
import { beginRekey } from "#control-plane/operations/networks/encryption.ts";
import {
  createFakeCluster,
  makeKey,
  makeNetwork,
  makeNode,
  makeSpec,
  setSpec,
} from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createWalk, WALK_NODES } from "#control-plane/orchestrator/testing/random-walk.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { addressMac } from "#net/model/mac.ts";
import type { Assignment, Endpoint } from "#proto/gen/dispatcher.ts";
import {
  type EncryptionKey,
  FileReference,
  HealthState,
  NodeState,
  PortConfig,
  PortMode,
  PortProtocol,
  SharedFile,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";
import { createNodeViews, type NodeViews, type ViewChanges } from "./node-views.ts";
import { applyChanges, nodeView } from "./testing/node-view.ts";

/** Applies changes of a node's view, together with those of its networks. */
const follow = (view: Map<string, Assignment>, views: NodeViews, nodeId: string, changes: ViewChanges): void =>
  applyChanges(view, { ...changes, networks: views.readNetworks(nodeId) });

const subscribe = (views: NodeViews, nodeId: string): Map<string, Assignment> => {
  const view = new Map<string, Assignment>();
  follow(view, views, nodeId, views.subscribe(nodeId));
  return view;
};
const sorted = (view: ReadonlyMap<string, Assignment>): Assignment[] =>
  [...view.values()].sort((a, b) => (a.key < b.key ? -1 : 1));

/** The backends of a service in a view, sorted by slot. */
const backendsOf = (view: ReadonlyMap<string, Assignment>, serviceId: string): Endpoint[] =>
  [...view.values()]
    .flatMap(({ item }) => (item?.$case === "endpoint" && item.value.serviceId === serviceId ? item.value : []))
    .sort((a, b) => a.slot - b.slot);

/** The view without the epochs of encryption and the senders of VXLAN, which every node has. */
const viewOf = (state: ReadTx, nodeId: string): Map<string, Assignment> => {
  const view = nodeView(state, nodeId);
  expect(view.delete("encryption")).to.equal(true);
  for (const key of view.keys()) if (key.startsWith("sender/")) view.delete(key);
  return view;
};

/** In the random histories, an agent reads the changes of its networks after about this many commands. */
const SLOWNESS: Readonly<Record<string, number>> = { n3: 4, n4: 60 };

const setup = () => {
  const cluster = createFakeCluster(1, 3);
  cluster.commit((tx) => {
    tx.put("network", makeNetwork("net1"));
    setSpec(tx, "web", makeSpec("web", 3, { networks: [{ target: "net1", aliases: ["www"] }] }));
  });
  cluster.settle();
  const view = (nodeId: string) => viewOf(cluster.state, nodeId);
  const service = (nodeId: string) => {
    const item = view(nodeId).get("service/net1/web")?.item;
    return item?.$case === "service" ? item.value : undefined;
  };
  return { cluster, view, service };
};

describe("node view", () => {
  it("contains the node's tasks and their networks, with endpoints of other nodes, services and backends", () => {
    const { cluster, view, service } = setup();
    const own = cluster.tasks().find((task) => task.nodeId === "n1")!;
    const others = cluster.tasks().filter((task) => task.nodeId !== "n1");
    expect([...view("n1").keys()].sort()).to.deep.equal(
      [
        `task/${own.id}`,
        "network/net1",
        "service/net1/web",
        ...cluster.tasks().map((task) => `endpoint/net1/${task.id}`),
      ].sort(),
    );
    expect(service("n1")).to.deep.include({ name: "web", aliases: ["www"] });
    expect(backendsOf(view("n1"), "web").map((backend) => backend.slot)).to.deep.equal([1, 2, 3]);
    const endpoint = view("n1").get(`endpoint/net1/${others[0]!.id}`)?.item;
    const ipv4 = others[0]!.attachments[0]!.ipv4.split("/")[0]!;
    const { addr } = cluster.state.get("node", others[0]!.nodeId)!.status!;
    expect(endpoint?.value).to.include({ networkId: "net1", vtep: addr, ipv4, mac: addressMac(ipv4) });
  });

  it("contains containers with expanded templates, even after a rollback", () => {
    const cluster = createFakeCluster(1, 3);
    const container = (image: string) => ({
      image,
      hostname: "{{.Node.Hostname}}-{{.Task.Slot}}",
      env: { ID: "{{.Task.ID}}", PLAIN: "x" },
    });
    const deploy = (env: Record<string, string>): void => {
      const spec = container("localhost/web:1");
      const task = { container: { ...spec, env: { ...spec.env, ...env } } };
      cluster.commit((tx) => setSpec(tx, "web", makeSpec("web", 3, task)));
    };
    const given = () =>
      cluster
        .tasks()
        .filter((task) => task.desiredState === TaskState.TASK_RUNNING)
        .map((task) => {
          const item = nodeView(cluster.state, task.nodeId).get(`task/${task.id}`)?.item;
          const { hostname, env } = (item!.value as Task).spec!.container!;
          expect(env).to.deep.equal({ ID: task.id, PLAIN: "x" });
          expect(hostname).to.equal(`${task.nodeId}-${task.slot}`);
          return task.id;
        });
    deploy({});
    cluster.settle();
    const first = given();
    expect(first).to.have.length(3);
    // Like a rollback, this creates a new version with the same spec. The tasks match it and keep running.
    deploy({});
    cluster.settle();
    expect(given()).to.deep.equal(first);
  });

  it("removes a stopping task from the backends immediately, and its endpoint after it has ended", () => {
    const { cluster, view } = setup();
    const task = cluster.tasks().find((candidate) => candidate.nodeId === "n2")!;
    cluster.commit((tx) => tx.put("task", { ...task, desiredState: TaskState.TASK_SHUTDOWN }));
    expect(backendsOf(view("n1"), "web").map((backend) => backend.taskId)).not.to.include(task.id);
    expect(view("n1").has(`endpoint/net1/${task.id}`)).to.equal(true);
    const leaving = cluster.state.get("task", task.id)!;
    cluster.commit((tx) =>
      tx.put("task", { ...leaving, status: { ...leaving.status!, state: TaskState.TASK_SHUTDOWN } }),
    );
    expect(view("n1").has(`endpoint/net1/${task.id}`)).to.equal(false);
    expect([...view("n2").keys()]).to.deep.equal([`task/${task.id}`]);
  });

  it("removes a task with an unhealthy container from the backends, before the agent has stopped it", () => {
    const { cluster, view } = setup();
    const [sick] = cluster.tasks();
    const health = { state: HealthState.HEALTH_UNHEALTHY, results: [] };
    cluster.commit((tx) => tx.put("task", { ...sick!, status: { ...sick!.status!, health } }));
    const backends = backendsOf(view("n1"), "web").map((backend) => backend.taskId);
    expect(backends).to.have.length(2).and.not.to.include(sick!.id);
  });

  it("omits endpoints and backends of a node that is down", () => {
    const { cluster, view } = setup();
    cluster.commit((tx) =>
      tx.put("node", { ...tx.get("node", "n2")!, status: { ...makeNode("n2").status!, state: NodeState.NODE_DOWN } }),
    );
    expect(backendsOf(view("n1"), "web")).to.have.length(2);
    expect([...view("n1").keys()].filter((key) => key.startsWith("endpoint/"))).to.have.length(2);
  });

  it("loses a secret that is deleted while one of its tasks still has it", () => {
    const { cluster } = setup();
    const task = cluster.tasks().find(({ nodeId }) => nodeId === "n1")!;
    const container = { ...task.spec!.container!, secrets: [FileReference.fromPartial({ id: "old" })] };
    cluster.commit((tx) => {
      tx.put("file", SharedFile.fromPartial({ id: "old", retired: true, spec: { secret: true } }));
      tx.put("task", { ...task, spec: { ...task.spec!, container } });
    });
    const views = createNodeViews(cluster.state);
    const view = subscribe(views, "n1");
    expect(view.has("file/old")).to.equal(true);
    cluster.state.watch((batch) => {
      for (const [nodeId, changes] of views.update(batch).nodes) follow(view, views, nodeId, changes);
    });
    cluster.commit((tx) => tx.delete("file", "old"));
    expect(view.has("file/old")).to.equal(false);
    cluster.commit((tx) => tx.delete("task", task.id));
    expect(sorted(view)).to.deep.equal(sorted(nodeView(cluster.state, "n1")));
  });

  it("has changes only for affected nodes", () => {
    const { cluster } = setup();
    const views = createNodeViews(cluster.state);
    for (const id of ["n1", "n2", "n3"]) subscribe(views, id);
    let changed: string[] = [];
    cluster.state.watch((batch) => {
      changed = [...views.update(batch).nodes.keys()];
    });
    cluster.commit((tx) => tx.put("network", makeNetwork("net2")));
    expect(changed).to.deep.equal([]);
    const node = cluster.state.get("node", "n1")!;
    cluster.commit((tx) => tx.put("node", { ...node, description: { ...node.description!, kernel: "6.1" } }));
    expect(changed).to.deep.equal([]);
    const task = cluster.tasks().find((candidate) => candidate.nodeId === "n1")!;
    cluster.commit((tx) => tx.put("task", { ...task, status: { ...task.status!, pid: 7 } }));
    expect(changed).to.deep.equal(["n1"]);
  });

  it("concerns a slow agent only with the first change of a network, and sends it no more than all items", () => {
    const { cluster } = setup();
    const views = createNodeViews(cluster.state);
    for (const id of ["n1", "n2", "n3"]) subscribe(views, id);
    let changed: string[] = [];
    cluster.state.watch((batch) => {
      changed = [...views.update(batch).nodes.keys()];
    });
    const rename = (name: string): void =>
      cluster.commit((tx) => {
        const service = tx.get("service", "web")!;
        tx.put("service", { ...service, spec: { ...service.spec!, annotations: { name, labels: {} } } });
      });
    rename("one");
    expect(changed).to.deep.equal(["n1", "n2", "n3"]);
    expect(views.readNetworks("n1")[0]).to.include({ complete: false }).and.to.have.property("put").with.length(1);
    rename("two");
    expect(changed).to.deep.equal(["n1"]);
    const [items] = views.readNetworks("n2");
    expect(items).to.include({ complete: false }).and.to.have.property("put").with.length(1);
    expect(views.readNetworks("n3")[0]).to.equal(items);
    for (let n = 0; n < 1_000; n++) rename(`name${n}`);
    expect(views.newItems("n1")).to.equal(5);
    expect(views.readNetworks("n1")[0]).to.include({ complete: true }).and.to.have.property("put").with.length(5);
  });

  it("contains the epochs, and the public keys of the nodes with which it has encrypted networks", () => {
    const cluster = createFakeCluster(1, 3);
    const views = createNodeViews(cluster.state);
    const view = subscribe(views, "n1");
    cluster.state.watch((batch) => {
      const changes = views.update(batch).nodes.get("n1");
      if (changes !== undefined) follow(view, views, "n1", changes);
    });
    const epochs = () => view.get("encryption")?.item?.value;
    expect(epochs()).to.include({ clusterId: cluster.state.cluster()!.id, active: 1, next: 0, former: 0 });
    cluster.commit((tx) => void beginRekey(tx, cluster.ctx));
    expect(epochs()).to.include({ active: 1, next: 2, former: 0 });
    cluster.commit((tx) => {
      for (const [id, options] of [
        ["net1", {}],
        ["net2", { encrypted: "aes-gcm-256" }],
      ] as const)
        tx.put("network", { ...makeNetwork(id), spec: { ...makeNetwork(id).spec!, options } });
      setSpec(tx, "web", makeSpec("web", 3, { networks: [{ target: "net1" }, { target: "net2" }] }));
    });
    cluster.settle();
    const peers = () =>
      [...view.values()].flatMap(({ key, item }) => (item?.$case === "peer" ? [[key, item.value]] : []));
    const peer = (n: number, keys = [makeKey(1)]) => [
      `peer/net2/n${n}`,
      { networkId: "net2", nodeId: `n${n}`, vtep: `192.0.2.${n}`, keys },
    ];
    expect(peers()).to.have.deep.members([peer(1), peer(2), peer(3)]);
    const publish = (nodeId: string, encryptionKeys: readonly EncryptionKey[]): void =>
      cluster.commit((tx) => {
        const node = tx.get("node", nodeId)!;
        tx.put("node", { ...node, description: { ...node.description!, encryptionKeys: [...encryptionKeys] } });
      });
    publish("n2", [makeKey(1), makeKey(2, 7)]);
    expect(peers()).to.have.deep.members([peer(1), peer(2, [makeKey(1), makeKey(2, 7)]), peer(3)]);
    const [task] = cluster.tasks().filter(({ nodeId }) => nodeId === "n2");
    cluster.commit((tx) => tx.put("task", { ...task!, status: { ...task!.status!, state: TaskState.TASK_FAILED } }));
    expect(peers()).to.have.deep.members([peer(1), peer(3)]);
  });

  describe("of published ports", () => {
    const ports = [80, 81].map((target) =>
      PortConfig.fromPartial({ mode: PortMode.INGRESS, protocol: PortProtocol.TCP, target, published: 8000 + target }),
    );
    /** Two tasks on the ingress network, on n1 and n2; n3 has none. */
    const mesh = () => {
      const cluster = createFakeCluster(1, 3);
      cluster.commit((tx) => {
        const network = makeNetwork("in");
        tx.put("network", { ...network, spec: { ...network.spec!, ingress: true } });
        setSpec(tx, "web", makeSpec("web", 2, { networks: [{ target: "in" }] }));
      });
      cluster.settle();
      const publish = (given: PortConfig[]): void =>
        cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, ports: given }));
      const tasks = (): Task[] => cluster.tasks().sort((a, b) => a.slot - b.slot);
      const idle = ["n1", "n2", "n3"].find((id) => cluster.tasks().every((task) => task.nodeId !== id))!;
      const keys = (): string[] => [...viewOf(cluster.state, idle).keys()].filter((k) => !k.startsWith("service/"));
      const item = () => {
        const found = nodeView(cluster.state, idle).get("publish/in/web")?.item;
        return found?.$case === "publish" ? found.value : undefined;
      };
      const backends = (): Endpoint[] => backendsOf(nodeView(cluster.state, idle), "web");
      return { cluster, tasks, publish, idle, keys, item, backends };
    };

    it("contains ports, backends and the ingress network on a node without tasks", () => {
      const { tasks, publish, keys, item, backends } = mesh();
      expect(keys()).to.deep.equal([]);
      publish(ports);
      const ofTasks = tasks().map(({ id }) => `endpoint/in/${id}`);
      expect(keys().sort()).to.deep.equal(["network/in", "publish/in/web", ...ofTasks].sort());
      expect(item()).to.deep.equal({ serviceId: "web", name: "web", ports, backends: [], networkId: "in" });
      expect(backends().map(({ taskId, slot, taskName, ipv4 }) => [taskId, slot, taskName, ipv4])).to.deep.equal(
        tasks().map((task) => [task.id, task.slot, task.name, task.attachments[0]!.ipv4.split("/")[0]]),
      );
      publish([]);
      expect(keys()).to.deep.equal([]);
    });

    it("omits host ports, stopping tasks and services that are being removed", () => {
      const { cluster, tasks, publish, keys, item, backends } = mesh();
      publish([ports[0]!, { ...ports[1]!, mode: PortMode.HOST }]);
      expect(item()!.ports).to.deep.equal([ports[0]]);
      const [task] = tasks();
      cluster.commit((tx) => tx.put("task", { ...task!, desiredState: TaskState.TASK_SHUTDOWN }));
      expect(backends().map((backend) => backend.taskId)).to.deep.equal([tasks()[1]!.id]);
      cluster.commit((tx) => tx.put("service", { ...tx.get("service", "web")!, pendingDelete: true }));
      expect(keys()).to.deep.equal([]);
    });

    it("contains the endpoints of all nodes on the ingress network that are not lost", () => {
      const { cluster, publish, idle } = mesh();
      publish(ports);
      cluster.commit((tx) => {
        for (const [i, id] of ["n1", "n2", "n3"].entries())
          tx.put("node", { ...tx.get("node", id)!, ingress: { networkId: "in", ipv4: `10.0.9.${i + 2}`, ipv6: "" } });
      });
      const members = (): string[] =>
        [...nodeView(cluster.state, idle).values()].flatMap(({ item }) =>
          item?.$case === "endpoint" && item.value.taskId === "" ? [`${item.value.nodeId} ${item.value.ipv4}`] : [],
        );
      const all = ["n1 10.0.9.2", "n2 10.0.9.3", "n3 10.0.9.4"];
      expect(members()).to.deep.equal(all);
      const lost = ["n1", "n2", "n3"].find((id) => id !== idle)!;
      cluster.commit((tx) => {
        const node = tx.get("node", lost)!;
        tx.put("node", { ...node, status: { ...node.status!, state: NodeState.NODE_DOWN } });
      });
      expect(members()).to.deep.equal(all.filter((member) => !member.startsWith(lost)));
    });

    it("contains the keys of all nodes if they are encrypted, and leaves out nodes that can't encrypt", () => {
      const { cluster, publish, idle } = mesh();
      publish(ports);
      const change = (id: string, capabilities: Record<string, string>): void =>
        cluster.commit((tx) => {
          const { description, ...node } = tx.get("node", id)!;
          const ingress = { networkId: "in", ipv4: `10.0.9.${id.slice(1)}`, ipv6: "" };
          tx.put("node", { ...node, ingress, description: { ...description!, capabilities } });
        });
      cluster.commit((tx) => {
        const network = tx.get("network", "in")!;
        tx.put("network", { ...network, spec: { ...network.spec!, options: { encrypted: "aes-gcm-128" } } });
      });
      for (const id of ["n1", "n2", "n3"]) change(id, {});
      const found = (kind: "peer" | "endpoint"): string[] =>
        [...nodeView(cluster.state, "n1").values()].flatMap(({ item }) =>
          item?.$case === kind && item.value.nodeId !== "" ? [item.value.nodeId] : [],
        );
      for (const kind of ["peer", "endpoint"] as const) expect(found(kind)).to.deep.equal(["n1", "n2", "n3"]);
      change(idle, { esp: "ENOSYS" });
      for (const kind of ["peer", "endpoint"] as const) expect(found(kind)).to.have.length(2).and.not.include(idle);
    });

    it("is empty for a node that is down, and complete when the node is back", () => {
      const { cluster, publish, idle, keys } = mesh();
      publish(ports);
      const all = keys();
      const become = (state: NodeState): void =>
        cluster.commit((tx) =>
          tx.put("node", { ...tx.get("node", idle)!, status: { ...makeNode(idle).status!, state } }),
        );
      become(NodeState.NODE_DOWN);
      expect(keys()).to.deep.equal([]);
      become(NodeState.NODE_READY);
      expect(keys()).to.deep.equal(all);
    });
  });

  it("is the same incrementally and from scratch in random histories", () => {
    for (let seed = 100; seed < 100 + repetitions(30); seed++) {
      let views: NodeViews | undefined;
      const held = new Map<string, Map<string, Assignment>>();
      /** The nodes whose agents have not read the newest changes of their networks. */
      const unread = new Set<string>();
      const nodeIds = Array.from({ length: WALK_NODES }, (_, i) => `n${i + 1}`);
      const { cluster, act } = createWalk(seed, (batch, { state, random }) => {
        if (views === undefined) return;
        for (const [nodeId, changes] of views.update(batch).nodes) {
          const keys = [...changes.put.map((item) => item.key), ...changes.remove];
          expect(new Set(keys).size, "each key appears once").to.equal(keys.length);
          applyChanges(held.get(nodeId)!, { ...changes, networks: [] });
          unread.add(nodeId);
        }
        for (const nodeId of unread) {
          // Some agents are so slow that they need whole networks again.
          if (random.int(SLOWNESS[nodeId] ?? 1) !== 0) continue;
          const networks = views.readNetworks(nodeId);
          applyChanges(held.get(nodeId)!, { put: [], remove: [], networks });
          unread.delete(nodeId);
        }
        for (const [nodeId, view] of held)
          if (!unread.has(nodeId))
            expect(sorted(view), `seed ${seed} index ${state.index} ${nodeId}`).to.deep.equal(
              sorted(nodeView(state, nodeId)),
            );
        const nodeId = nodeIds[random.int(WALK_NODES)]!;
        if (random.int(20) !== 0) return;
        unread.delete(nodeId);
        if (held.delete(nodeId)) views.unsubscribe(nodeId);
        else held.set(nodeId, subscribe(views, nodeId));
      });
      views = createNodeViews(cluster.state);
      for (const nodeId of nodeIds) held.set(nodeId, subscribe(views, nodeId));
      for (let i = 0; i < 400; i++) act();
      const chunks = [...cluster.state.snapshot()];
      act();
      cluster.state.restore(cluster.state.index + 1, chunks);
    }
  });
});
