import { expect } from "chai";
import { allocate } from "#control-plane/allocator/allocate.ts";
import { isLoaded, isPresent } from "#control-plane/operations/images/images.ts";
import * as ops from "#control-plane/operations/index.ts";
import { checkWorkerNetwork } from "#control-plane/operations/networks/worker-limits.ts";
import { commit, create, ctx, network, service } from "#control-plane/operations/testing/network-fixture.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import { createState } from "#control-plane/state/state.ts";
import type { State } from "#control-plane/state/types.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import {
  ClusterSpec,
  type DeepPartial,
  EndpointMode,
  Network,
  type Node,
  NodeDescription,
  NodeRole,
  NodeState,
  PortProtocol,
  ServiceMode,
  Task,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";
import { matchesConstraints } from "#specs/constraint.ts";
import { conflictText, routeConflicts } from "#specs/network/route-conflicts.ts";

const IMAGE = "localhost/web:1";
const image = (digest: string) => ({ digest, names: [IMAGE] });
const ADDRESSES: Readonly<Record<string, string>> = {
  m1: "192.0.2.1",
  w1: "192.0.2.2",
  w2: "192.0.2.3",
  liar: "192.0.2.4",
};

/** One manager, two honest workers, and a third one ("liar") that reports false data. */
const cluster = (): State => {
  const state = createState();
  commit(state, (tx) => {
    const none = Buffer.alloc(0);
    ops.initCluster(tx, ctx, {
      id: "c1",
      spec: ClusterSpec.fromPartial({}),
      caCertificatePem: none,
      caKeyPem: none,
      joinTokenWorker: "w",
      joinTokenManager: "m",
    });
  });
  for (const id of Object.keys(ADDRESSES)) {
    const role = id === "m1" ? NodeRole.MANAGER : NodeRole.WORKER;
    commit(state, (tx) => ops.registerNode(tx, ctx, { id, hostname: id, role, addr: ADDRESSES[id]! }));
    reports(state, id, { images: [image("sha256:bbb")] });
  }
  commit(state, (tx) => allocate(tx, ctx));
  return state;
};
const reports = (state: State, id: string, description: DeepPartial<NodeDescription>, addr = ADDRESSES[id]): Node =>
  commit(state, (tx) =>
    ops.applyNodeSession(tx, ctx, id, {
      description: NodeDescription.fromPartial({ hostname: id, ...description }),
      addr,
    }),
  );
const deploy = (state: State, name: string, more = {}) =>
  commit(state, (tx) => ops.createService(tx, ctx, { spec: service(name, [], more) }));
const setState = (state: State, id: string, next: NodeState) =>
  commit(state, (tx) => ops.setNodeState(tx, ctx, id, next, "test"));
const hostnames = (state: State) =>
  Object.fromEntries([...state.all("node")].map((n) => [n.id, n.description!.hostname]));

describe("false reports of one worker don't affect other nodes", () => {
  describe("images", () => {
    const pinned = (state: State) => deploy(state, "web").spec!.task!.container!.imageDigest;

    it("a name refers to the build of the managers, then to the one that most nodes have", () => {
      const state = cluster();
      reports(state, "liar", { images: [image("sha256:aaa")] });
      const web = deploy(state, "web");
      expect(web.spec!.task!.container!.imageDigest).to.equal("sha256:bbb");
      expect(ops.serviceWarnings(state, web)).to.deep.equal([
        "localhost/web:1 is another image on liar: the service uses sha256:bbb of m1, w1 and w2",
      ]);
      reports(state, "m1", { images: [] });
      expect(deploy(state, "workers").spec!.task!.container!.imageDigest).to.equal("sha256:bbb");
    });

    it("a new build on a manager takes precedence over an older one on most nodes", () => {
      const state = cluster();
      reports(state, "m1", { images: [image("sha256:ccc")] });
      expect(pinned(state)).to.equal("sha256:ccc");
    });

    it("an ID of an image selects it, as long as it is unique", () => {
      const state = cluster();
      reports(state, "m1", { images: [image(`sha256:0123${"a".repeat(60)}`)] });
      reports(state, "w1", { images: [image(`sha256:0124${"a".repeat(60)}`)] });
      const { task } = service("web", []);
      const create = (id: string) =>
        deploy(state, `web-${id.length}-${id.slice(-1)}`, {
          task: { ...task!, container: { ...task!.container!, image: id } },
        });
      for (const id of ["0123", "sha256:0123aaaa", `0123${"a".repeat(60)}`])
        expect(create(id).spec!.task!.container!.imageDigest).to.equal(`sha256:0123${"a".repeat(60)}`);
      expect(() => create("012")).to.throw(
        "2 images have an ID that begins with 012. Give more digits: tsctl image ls --no-trunc",
      );
      expect(() => create("0125")).to.throw("no node has the image 0125");
    });

    it("without a majority the user has to choose, so no worker can replace another one's image", () => {
      const state = cluster();
      const honest = `sha256:${"b".repeat(64)}`;
      for (const id of ["m1", "w2"]) reports(state, id, { images: [] });
      reports(state, "w1", { images: [image(honest)] });
      const names = [IMAGE, `web@${honest}`];
      reports(state, "liar", { images: [{ digest: "sha256:aaa", names }] });
      expect(() => deploy(state, "web")).to.throw(
        `localhost/web:1 is a different image on different nodes: ${honest} on w1; sha256:aaa on liar. ` +
          "Name the one that you want: localhost/web:1@DIGEST",
      );
      const { task } = service("web", []);
      const container = { ...task!.container!, image: `${IMAGE}@${honest}` };
      const web = deploy(state, "web", { task: { ...task!, container } });
      expect(web.spec!.task!.container!.imageDigest).to.equal(honest);
    });

    it("an image that only one worker has can be used", () => {
      const state = cluster();
      for (const id of ["m1", "w1", "liar"]) reports(state, id, { images: [] });
      const web = deploy(state, "web");
      expect(web.spec!.task!.container!.imageDigest).to.equal("sha256:bbb");
      expect(ops.serviceWarnings(state, web)).to.deep.equal([]);
    });

    it("a loaded image is not replaced by one from a registry, even if a worker claims that it was pulled", () => {
      const state = cluster();
      const pulled = { ...image("sha256:bbb"), pulledNames: [IMAGE] };
      reports(state, "liar", { images: [pulled] });
      expect(isLoaded(state, IMAGE)).to.equal(true);
      for (const id of ["m1", "w1", "w2"]) reports(state, id, { images: [pulled] });
      expect([isLoaded(state, IMAGE), isLoaded(state, "other")]).to.deep.equal([false, false]);
    });

    it("a worker that claims to have an image does not keep others from getting it from the registry", () => {
      const state = cluster();
      for (const pulledNames of [[], ["nginx:latest"]]) {
        reports(state, "liar", { images: [{ digest: "sha256:aaa", names: ["nginx:latest"], pulledNames }] });
        expect([isLoaded(state, "nginx"), isPresent(state, "nginx", "w1")]).to.deep.equal([false, false]);
        expect(isPresent(state, "nginx", "liar")).to.equal(true);
      }
    });
  });

  describe("routes", () => {
    it("networks avoid the routes of all nodes as long as there are other subnets", () => {
      const state = cluster();
      reports(state, "liar", { routes: ["10.0.0.0/9"] });
      expect(create(state, network("a")).subnets[0]!.subnet).to.equal("10.128.0.0/24");
    });

    it("a worker can't exhaust the address pools", () => {
      const state = cluster();
      const all = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"];
      reports(state, "liar", { routes: [...all, ...all, ...all] });
      reports(state, "m1", { routes: ["10.1.0.0/16"] });
      const [first] = create(state, network("a")).subnets;
      expect(first!.subnet).to.match(/^10\.(0|2)\./);
    });

    it("a requested subnet is refused if a manager or most nodes have a route to it, not if one worker has", () => {
      const state = cluster();
      const make = (name: string) => create(state, network(name, { ipam: [{ subnet: "10.77.0.0/24" }] }));
      const routes = ["10.77.0.0/16"];
      reports(state, "m1", { routes });
      expect(() => make("a")).to.throw("10.77.0.0/16 of a route of node m1");
      reports(state, "m1", {});
      for (const id of ["w1", "w2", "liar"]) reports(state, id, { routes });
      expect(() => make("a")).to.throw("10.77.0.0/16 of a route of node w1");
      reports(state, "w1", {});
      make("a");
    });
  });

  describe("networks of its own", () => {
    const createOn = (state: State, node: string, ...subnets: string[]) =>
      create(state, network(`of-${node}`, { driver: "bridge", node, ipam: subnets.map((subnet) => ({ subnet })) }));

    it("are avoided as long as there are other subnets, but can't exhaust the address pools", () => {
      const rest = ["10.2.0.0/15", "10.4.0.0/14", "10.8.0.0/13", "10.16.0.0/12", "10.32.0.0/11", "10.64.0.0/10"];
      const state = cluster();
      createOn(state, "liar", "10.1.0.0/16", ...rest);
      expect(create(state, network("a")).subnets[0]!.subnet).to.equal("10.128.0.0/24");
      const full = cluster();
      createOn(full, "liar", "10.1.0.0/16", ...rest, "10.128.0.0/9", "10.0.0.0/16");
      expect(create(full, network("a")).subnets[0]!.subnet).to.equal("10.1.0.0/24");
    });

    it("don't take the name of a bridge from other nodes, but get no tasks on the network that has it", () => {
      const state = cluster();
      const options = { "bridge-name": "br-app" };
      const own = (node: string) => create(state, network(`of-${node}`, { driver: "bridge", node, options }));
      own("liar");
      create(state, network("app", { driver: "bridge", options }));
      expect(() => own("w1")).to.throw("the bridge of network app is already named br-app");
      const global = service("web", [{ target: "app" }], { serviceMode: ServiceMode.GLOBAL, replicas: 0 });
      commit(state, (tx) => ops.createService(tx, ctx, { spec: global }));
      commit(state, (tx) => orchestrate(tx, ctx, "all"));
      commit(state, (tx) => allocate(tx, ctx));
      commit(state, (tx) => schedule(tx, ctx, { tasks: [...tx.all("task")].map(({ id }) => id) }));
      const tasks = [...state.all("task")].map((task) => [task.fixedNodeId, task.nodeId, task.status!.error]);
      expect(tasks.sort()).to.deep.equal([
        ["liar", "", "no suitable node (network app is impossible on liar: another bridge there has its bridge name)"],
        ["m1", "m1", ""],
        ["w1", "w1", ""],
        ["w2", "w2", ""],
      ]);
    });

    it("prevent a bridge with the same name if a manager has one", () => {
      const state = cluster();
      const options = { "bridge-name": "br-app" };
      create(state, network("own", { driver: "bridge", node: "m1", options }));
      expect(() => create(state, network("app", { driver: "bridge", options }))).to.throw(
        "network own is already named",
      );
    });

    it("are limited in number and subnets", () => {
      const state = cluster();
      const check = (subnets: number) => () =>
        checkWorkerNetwork(
          state,
          network("more", {
            ...{ driver: "bridge", node: "liar" },
            ipam: Array.from({ length: subnets }, (_, i) => ({ subnet: `10.77.${i}.0/24` })),
          }),
        );
      expect(check(8)).to.not.throw();
      expect(check(9)).to.throw("ipam: it has 9 subnets, and networks of workers can have at most 8");
      commit(state, (tx) => {
        for (let i = 0; i < 200; i++)
          tx.put("network", Network.fromPartial({ id: `n${i}`, spec: network(`n${i}`, { node: "liar" }) }));
      });
      expect(check(1)).to.throw("this worker has 200 networks already");
    });

    it("don't prevent a requested subnet, unless managers or most nodes have one there", () => {
      const state = cluster();
      const make = () => create(state, network("a", { ipam: [{ subnet: "10.77.0.0/24" }] }));
      for (const node of ["m1", "w1", "w2", "liar"]) createOn(state, node, "10.77.0.0/16");
      expect(make).to.throw("10.77.0.0/24 overlaps 10.77.0.0/16 of network of-m1 of node m1");
      commit(state, (tx) => ops.removeNetwork(tx, ctx, { ref: "of-m1" }));
      expect(make).to.throw("network of-w1 of node w1");
      commit(state, (tx) => ops.removeNetwork(tx, ctx, { ref: "of-w1" }));
      const made = make();
      expect(routeConflicts(made, state.all("node"), state.all("network")).map(conflictText)).to.deep.equal(
        ["w2", "liar"].map(
          (node) =>
            `node ${node} has its own route to 10.77.0.0/16, which overlaps 10.77.0.0/24: it can reach only one of them`,
        ),
      );
    });
  });

  describe("ports of programs", () => {
    const listens = (port: number) => ({ protocol: PortProtocol.TCP, port, hostIp: "", owner: "nginx (pid 3)" });
    const publish = (published: number) => ({ endpointMode: EndpointMode.VIP, ports: [{ target: 80, published }] });

    it("a port that a program on a worker uses remains available on the other nodes", () => {
      const state = cluster();
      reports(state, "liar", { images: [image("sha256:bbb")], hostPorts: [listens(8088)] });
      const web = deploy(state, "web", publish(8088));
      expect(ops.serviceWarnings(state, web)).to.deep.equal([
        "nginx (pid 3) on node liar listens on 8088/tcp, so that node accepts no connections for the service",
      ]);
      reports(state, "m1", { hostPorts: [listens(8089)] });
      expect(() => deploy(state, "api", publish(8089))).to.throw("nginx (pid 3) on node m1 listens on 8089/tcp");
    });

    it("a worker can't exhaust the free ports", () => {
      const state = cluster();
      reports(state, "m1", { images: [image("sha256:bbb")], hostPorts: [listens(30_000)] });
      reports(state, "liar", { hostPorts: Array.from({ length: 2_768 }, (_, i) => listens(30_000 + i)) });
      expect(deploy(state, "web", publish(0)).ports[0]!.published).to.equal(30_001);
    });
  });

  describe("ports of containers", () => {
    const publish = (published: number) => ({ endpointMode: EndpointMode.VIP, ports: [{ target: 80, published }] });
    const runOn = (state: State, node: string, ports: readonly number[]) =>
      commit(state, (tx) =>
        ops.runContainer(
          tx,
          ctx,
          RunContainerRequest.fromPartial({
            name: `of-${node}`,
            node,
            spec: { container: { image: IMAGE } },
            ports: ports.map((published) => ({ target: 80, published })),
          }),
        ),
      );

    it("remain available for services on the other nodes, unless the container is on a manager", () => {
      const state = cluster();
      runOn(state, "liar", [8088]);
      const web = deploy(state, "web", publish(8088));
      expect(ops.serviceWarnings(state, web)).to.deep.equal([
        "container of-liar on node liar publishes 8088/tcp, so that node accepts no connections for the service",
      ]);
      runOn(state, "m1", [8089]);
      expect(() => deploy(state, "api", publish(8089))).to.throw("container of-m1 on node m1 publishes 8089/tcp");
    });

    it("are avoided by ports without a number as long as others are free", () => {
      const state = cluster();
      runOn(state, "m1", [30_000]);
      runOn(state, "liar", [30_001]);
      expect(deploy(state, "a", publish(0)).ports[0]!.published).to.equal(30_002);
      reports(state, "w1", {
        hostPorts: Array.from({ length: 2_768 }, (_, i) => ({
          protocol: PortProtocol.TCP,
          port: 30_000 + i,
          hostIp: "",
          owner: "x",
        })),
        images: [image("sha256:bbb")],
      });
      expect(deploy(state, "b", publish(0)).ports[0]!.published).to.equal(30_001);
    });
  });

  describe("containers of its own", () => {
    const run = (state: State, name: string, more: Parameters<typeof RunContainerRequest.fromPartial>[0] = {}) => {
      const request = { name, node: "liar", spec: { container: { image: IMAGE } }, ...more };
      return commit(state, (tx) =>
        ops.runContainer(tx, ctx, { ...RunContainerRequest.fromPartial(request), byWorker: true }),
      );
    };

    it("use at most half of the addresses of a shared network, counting those in quarantine", () => {
      const state = cluster();
      const { id } = create(state, network("open", { attachable: true, ipam: [{ subnet: "10.77.0.0/28" }] }));
      const spec = { container: { image: IMAGE }, networks: [{ target: "open" }] };
      const created = run(state, "later", { spec, noStart: true });
      const started = Array.from({ length: 7 }, (_, i) => run(state, `c${i}`, { spec }));
      const reason = "containers of this worker use half of the addresses of network open";
      expect(() => run(state, "more", { spec })).to.throw(reason);
      const start = () => commit(state, (tx) => ops.startContainer(tx, ctx, { ref: created.id, awaitAttach: false }));
      expect(start).to.throw(reason);
      const remove = (task: Task) => commit(state, (tx) => tx.delete("task", task.id));
      remove(started[0]!);
      expect(start).to.throw(reason);
      for (const lease of [...state.all("lease")]) commit(state, (tx) => tx.delete("lease", lease.id));
      expect(start().attachments.map(({ networkId }) => networkId)).to.deep.equal([id]);
    });

    it("can start while many addresses of services are in quarantine", () => {
      const state = cluster();
      const { id } = create(state, network("open", { attachable: true, ipam: [{ subnet: "10.77.0.0/28" }] }));
      for (let i = 0; i < 7; i++) {
        const attachments = [{ networkId: id, ipv4: `10.77.0.${2 + i}/28` }];
        const task = Task.fromPartial({ id: `t${i}`, serviceId: "s", nodeId: "liar", attachments });
        commit(state, (tx) => tx.put("task", task));
        const status = TaskStatus.fromPartial({ state: TaskState.TASK_SHUTDOWN });
        commit(state, (tx) => tx.put("task", { ...tx.get("task", task.id)!, status }));
      }
      expect([...state.all("lease")]).to.have.length(7);
      run(state, "box", { spec: { container: { image: IMAGE }, networks: [{ target: "open" }] } });
    });

    it("use at most half of a small ingress network when they publish ports", () => {
      const state = cluster();
      commit(state, (tx) => ops.removeNetwork(tx, ctx, { ref: "ingress" }));
      create(state, network("mesh", { ingress: true, ipam: [{ subnet: "10.77.0.0/28" }] }));
      create(state, network("open", { attachable: true }));
      const spec = { container: { image: IMAGE }, networks: [{ target: "open" }] };
      const publish = (i: number) => run(state, `c${i}`, { spec, ports: [{ target: 80, published: 8_000 + i }] });
      for (let i = 0; i < 7; i++) expect(publish(i).attachments).to.have.length(2);
      expect(() => publish(7)).to.throw("half of the addresses of network mesh");
    });

    it("are limited in number and size", () => {
      const state = cluster();
      const labels = { text: "x".repeat(60_000), more: "x".repeat(6_000) };
      expect(() => run(state, "large", { spec: { container: { image: IMAGE, labels } } })).to.throw("at most 65536");
      const first = run(state, "first", { noStart: true });
      commit(state, (tx) => {
        for (let i = 1; i < 2_000; i++) tx.put("task", { ...first, id: `t${i}`, name: `n${i}` });
      });
      expect(() => run(state, "more", { noStart: true })).to.throw("this worker has 2000 containers already");
    });

    it("get no commands that are meant for the task of a service", () => {
      const state = cluster();
      const own = run(state, "web.1", { noStart: true });
      const service = deploy(state, "web");
      const task = { ...own, id: "t1", name: "web.1", serviceId: service.id, serviceName: "web", slot: 1 };
      commit(state, (tx) => tx.put("task", task));
      expect(ops.resolveTask(state, "web.1").id).to.equal("t1");
      expect(ops.resolveWriter(state, "web.1")).to.have.nested.property("task.id", "t1");
    });
  });

  describe("hostnames", () => {
    it("a node keeps its hostname, and references and constraints refer to that node", () => {
      const state = cluster();
      for (const hostname of ["m1", "M1"]) {
        const liar = reports(state, "liar", { hostname });
        expect(liar.description!.hostname).to.equal(`${hostname}-liar`);
        expect(liar.refused).to.deep.equal([
          `hostname: ${hostname} is the name of node m1, so this one is ${hostname}-liar`,
        ]);
        expect(ops.resolveNode(state, "m1").id).to.equal("m1");
        expect(
          [...state.all("node")].filter((n) => matchesConstraints(n, ["node.hostname==m1"])).map((n) => n.id),
        ).to.deep.equal(["m1"]);
      }
      setState(state, "m1", NodeState.NODE_DOWN);
      expect(reports(state, "liar", { hostname: "m1" }).description!.hostname).to.equal("m1-liar");
    });

    it("a name that a user assigned takes precedence over hostnames", () => {
      const state = cluster();
      commit(state, (tx) => {
        const node = tx.get("node", "w1")!;
        const spec = { ...node.spec!, annotations: { name: "db", labels: {} } };
        ops.updateNode(tx, ctx, { id: "w1", version: node.meta!.version, spec });
      });
      reports(state, "liar", { hostname: "db" });
      expect(ops.resolveNode(state, "db").id).to.equal("w1");
    });

    it("a host that joins again gets its hostname back, and so does a node when its rival is removed", () => {
      const state = cluster();
      setState(state, "w1", NodeState.NODE_DOWN);
      commit(state, (tx) =>
        ops.registerNode(tx, ctx, { id: "again", hostname: "w1", role: NodeRole.WORKER, addr: ADDRESSES.w1! }),
      );
      reports(state, "again", { hostname: "w1" }, ADDRESSES.w1);
      expect(hostnames(state)).to.include({ again: "w1", w1: "w1-w1" });
      reports(state, "liar", { hostname: "w2" });
      commit(state, (tx) => ops.removeNode(tx, ctx, { ref: "w2", force: true, members: [] }));
      expect(state.get("node", "liar")).to.deep.include({ refused: [] });
      expect(hostnames(state).liar).to.equal("w2");
    });

    it("a registration without a session takes no hostname from another node", () => {
      const state = cluster();
      const register = (id: string, hostname: string) =>
        commit(state, (tx) => ops.registerNode(tx, ctx, { id, hostname, role: NodeRole.WORKER, addr: "192.0.2.9" }));
      register("ghost", "m1");
      register("squatter", "new");
      register("honest", "new");
      reports(state, "honest", { hostname: "new" }, "192.0.2.9");
      expect(hostnames(state)).to.include({ m1: "m1", ghost: "m1-ghost", honest: "new", squatter: "new-squat" });
    });
  });

  describe("addresses", () => {
    const claim = (state: State, id: string, mayTake: boolean) =>
      commit(state, (tx) => ops.claimAddress(tx, ctx, id, ADDRESSES.w1!, () => mayTake));

    it("a node keeps its address unless the session proves that it moved; then the old node is down", () => {
      const state = cluster();
      expect(() => claim(state, "liar", false)).to.throw("192.0.2.2 is the address of node w1 (w1). ");
      claim(state, "w1", false);
      claim(state, "liar", true);
      expect(state.get("node", "w1")!.status).to.deep.include({
        state: NodeState.NODE_DOWN,
        message: "its address 192.0.2.2 now belongs to node liar",
      });
    });

    it("a node that is down keeps address and hostname until another node opens a session from that address", () => {
      const state = cluster();
      setState(state, "w1", NodeState.NODE_DOWN);
      expect(() => claim(state, "liar", false)).to.throw("tsctl node rm w1");
      const ghost = { id: "ghost", hostname: "w1", role: NodeRole.WORKER, addr: ADDRESSES.w1! };
      commit(state, (tx) => ops.registerNode(tx, ctx, ghost));
      expect(hostnames(state)).to.include({ w1: "w1", ghost: "w1-ghost" });
      claim(state, "liar", true);
    });
  });

  describe("joins", () => {
    const join = (state: State, id: string, joinKey: string) =>
      commit(state, (tx) =>
        ops.joinNode(tx, ctx, { id, joinKey, hostname: "new", role: NodeRole.WORKER, addr: "192.0.2.9" }),
      );

    it("a repeated join is the same node until its first session; a join with another key is refused", () => {
      const state = cluster();
      const before = state.count("node");
      join(state, "n", "key");
      join(state, "n", "key");
      expect(state.count("node")).to.equal(before + 1);
      expect(() => join(state, "n", "other")).to.throw("the id n is or was used by another node");
      reports(state, "n", {}, "192.0.2.9");
      expect(() => join(state, "n", "key")).to.throw("the id n is or was used by another node");
      expect(() => join(state, "m1", "key")).to.throw("the id m1 is or was used by another node");
    });
  });
});

describe("the addresses that a node reports", () => {
  const withNetwork = (state: State, driver: string, subnet: string): void =>
    commit(state, (tx) => {
      const spec = { annotations: { name: subnet }, driver };
      tx.put("network", Network.fromPartial({ id: subnet, spec, subnets: [{ subnet }] }));
    });

  it("are refused if another node advertises them, or if they are in an overlay", () => {
    const state = cluster();
    withNetwork(state, "overlay", "10.50.0.0/24");
    withNetwork(state, "overlay", "fd50::/64");
    withNetwork(state, "bridge", "10.51.0.0/24");
    withNetwork(state, "macvlan", "192.0.2.0/24");
    const own = ["127.0.0.0/8", "10.51.0.1/32", "192.0.2.4/32", "192.0.2.77/32"];
    const node = reports(state, "liar", { addresses: [...own, "192.0.2.2/32", "10.50.0.7/32", "fd50::7/128"] });
    expect(node.description!.addresses).to.eql(own);
    expect(node.refused.join()).to.contain(
      "192.0.2.2 is the address of node w1, 10.50.0.7 is in the subnet 10.50.0.0/24",
    );
  });

  it("are not taken away by a later overlay, or by a node that advertises them", () => {
    const state = cluster();
    const addresses = ["10.50.0.7/32", "192.0.2.77/32"];
    reports(state, "w1", { addresses });
    withNetwork(state, "overlay", "10.50.0.0/24");
    reports(state, "liar", {}, "192.0.2.77");
    expect(reports(state, "w1", { addresses }).description!.addresses).to.eql(addresses);
  });
});
