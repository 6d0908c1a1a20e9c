import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { deleteRetiredNetworks } from "#control-plane/operations/networks/networks.ts";
import {
  cluster,
  commit,
  create,
  ctx,
  named,
  network,
  pass,
  service,
} from "#control-plane/operations/testing/network-fixture.ts";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { State } from "#control-plane/state/types.ts";
import {
  EndpointMode,
  NodeImage,
  NodeState,
  PortMode,
  PortProtocol,
  type Service,
  ServiceSpec,
  SharedFileSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { isLive } from "#proto/model/task.ts";

const deploy = (state: State, subnet = "10.91.1.0/24", options: Record<string, string> = {}) =>
  commit(state, (tx) =>
    finish(
      ops.deployStack(tx, ctx, {
        name: "s",
        networks: [network("s_default", { ipam: [{ subnet }], options })],
        services: [service("s_web", [{ target: "s_default" }])],
        prune: false,
      }),
    ),
  ).map(({ action, name }) => `${action} ${name}`);
const remove = (state: State, name = "s") =>
  commit(state, (tx) => finish(ops.removeStack(tx, ctx, { name }))).map((a) => `${a.action} ${a.name}`);

/** Runs the leader's control loops until they change nothing. */
const lead = (state: State): void => {
  for (let index = -1; index !== state.index;) {
    index = state.index;
    const tx = state.begin();
    deleteRetiredNetworks(tx);
    orchestrate(tx, ctx, "all");
    if (tx.changes().length > 0) state.apply(index + 1, { id: ctx.newId(), time: ctx.now, changes: tx.changes() });
  }
};

/** A cluster of one node that runs the stack's task. */
const running = (): State => {
  const state = cluster();
  deploy(state);
  lead(state);
  pass(state);
  const status = { state: TaskState.TASK_RUNNING };
  commit(state, (tx) => {
    for (const task of [...tx.all("task")])
      tx.put("task", { ...task, nodeId: "node1", status: { ...task.status!, ...status } });
  });
  return state;
};
const end = (state: State) =>
  commit(state, (tx) => {
    for (const task of tx.all("task"))
      tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_SHUTDOWN } });
  });
const setNode = (state: State, nodeState: NodeState) =>
  commit(state, (tx) => ops.setNodeState(tx, ctx, "node1", nodeState, ""));

describe("volumes of stacks", () => {
  const deployWith = (
    state: State,
    stack: string,
    source: string,
    labels: Record<string, string> = { [STACK_LABEL]: stack },
  ) =>
    commit(state, (tx) => {
      const container = { image: "localhost/web:1", mounts: [{ type: "volume", source, target: "/data", labels }] };
      const services = [ServiceSpec.fromPartial({ annotations: { name: `${stack}_x` }, task: { container } })];
      return finish(ops.deployStack(tx, ctx, { name: stack, networks: [], services, prune: false }));
    });

  it("are refused if another stack has one with the same name by accident", () => {
    const state = cluster();
    deployWith(state, "shop", "shop_db_data");
    expect(() => deployWith(state, "shop_db", "shop_db_data")).to.throw(
      "services[0].task.container.mounts[0].source: volume shop_db_data belongs to stack shop",
    );
    deployWith(state, "shop", "shop_db_data");
  });

  it("can be shared on purpose, by their name or as external ones", () => {
    const state = cluster();
    deployWith(state, "shop", "shop_db_data");
    deployWith(state, "shop_db", "shop_db_data", {});
    deployWith(state, "other", "shop_db_data");
  });
});

describe("removal of a stack", () => {
  it("deletes the networks when their last task has ended", () => {
    const state = running();
    expect(remove(state)).to.deep.equal(["remove s_web", "remove s_default"]);
    lead(state);
    expect(named(state, "s_default").pendingDelete).to.equal(true);
    expect(remove(state), "asked again").to.deep.equal(["remove s_web", "remove s_default"]);
    end(state);
    lead(state);
    expect([state.networkByName("s_default"), state.serviceByName("s_web")]).to.deep.equal([undefined, undefined]);
    expect(() => remove(state)).to.throw("there is no stack");
  });

  it("completes when a node that was down is back or removed", () => {
    for (const back of [true, false]) {
      const state = running();
      setNode(state, NodeState.NODE_DOWN);
      remove(state);
      lead(state);
      expect(named(state, "s_default").pendingDelete).to.equal(true);
      if (back) end(state);
      else commit(state, (tx) => tx.delete("node", "node1"));
      lead(state);
      expect(state.networkByName("s_default")).to.equal(undefined);
    }
  });

  it("is refused while a service outside of the stack uses one of its networks", () => {
    const state = running();
    commit(state, (tx) => ops.createService(tx, ctx, { spec: service("other", [{ target: "s_default" }]) }));
    expect(() => remove(state)).to.throw(/s_default is in use by service other/);
    expect(state.serviceByName("s_web")!.pendingDelete).to.equal(false);
  });

  it("prevents new services from using its networks", () => {
    const state = running();
    remove(state);
    const spec = service("late", [{ target: "s_default" }]);
    expect(() => ops.createService(state.begin(), ctx, { spec })).to.throw(/network s_default is being removed/);
  });

  it("can be followed by a new deployment immediately, even while a node is down", () => {
    const state = running();
    const former = state.serviceByName("s_web") as Service;
    setNode(state, NodeState.NODE_DOWN);
    remove(state);
    lead(state);
    expect(deploy(state)).to.deep.equal(["create s_default", "create s_web"]);
    expect(state.serviceByName("s_web")!.id).not.to.equal(former.id);
    end(state);
    lead(state);
    expect(named(state, "s_default").pendingDelete).to.equal(false);
    expect(state.get("service", former.id)).to.equal(undefined);
  });

  it("lets a new service of the same name use the pinned address", () => {
    const state = cluster();
    const pinned = service("db", [{ target: "back", ipv4: ["10.77.0.50"] }]);
    commit(state, (tx) => ops.createService(tx, ctx, { spec: pinned }));
    lead(state);
    pass(state);
    commit(state, (tx) => ops.removeService(tx, ctx, { ref: "db" }));
    commit(state, (tx) => ops.createService(tx, ctx, { spec: pinned }));
    expect(state.serviceByName("db")!.pendingDelete).to.equal(false);
  });

  it("can be followed by a deployment with another network, which takes over the name", () => {
    const state = running();
    const former = named(state, "s_default").id;
    remove(state);
    expect(deploy(state, "10.91.2.0/24")).to.deep.equal(["create s_default", "create s_web"]);
    lead(state);
    expect(state.get("network", former)!.pendingDelete).to.equal(true);
    expect(remove(state)).to.deep.equal(["remove s_web", "remove s_default"]);
    end(state);
    lead(state);
    expect([state.get("network", former), state.networkByName("s_default")]).to.deep.equal([undefined, undefined]);
  });

  it("blocks the subnet of a network until its last task has ended, and the error names the task", () => {
    const state = running();
    remove(state);
    const change = () => deploy(state, "10.91.1.0/24", { mtu: "1400" });
    expect(change).to.throw(/s_default is being removed and waits for task s_web\.1/);
    const same = network("s_default", { ipam: [{ subnet: "10.91.1.0/24" }] });
    expect(() => create(state, same)).to.throw(/is being removed/);
    setNode(state, NodeState.NODE_DOWN);
    expect(change).to.throw(/s_web\.1 on node alpha, which is down/);
    end(state);
    lead(state);
    expect(change()).to.deep.equal(["create s_default", "create s_web"]);
  });
});

describe("deployment of a stack", () => {
  type Specs = Partial<Parameters<typeof ops.deployStack>[2]>;
  const web = (more: Parameters<typeof service>[2] = {}) => service("s_web", [{ target: "s_net" }], more);
  /** The actions with their changes, one line each. */
  const run = (state: State, specs: Specs): string[] =>
    commit(state, (tx) =>
      finish(
        ops.deployStack(tx, ctx, { name: "s", networks: [network("s_net")], services: [web()], prune: true, ...specs }),
      ),
    ).flatMap(({ action, name, changes, replacesTasks }) => [
      `${action} ${name}${replacesTasks ? ", new tasks" : ""}`,
      ...changes.map(({ field, before, after }) => `  ${field}: ${before} > ${after}`),
    ]);
  const endpointMode = EndpointMode.VIP;
  const port = { target: 80, published: 8080, protocol: PortProtocol.TCP, mode: PortMode.INGRESS };
  const written = "published=8080,target=80,protocol=tcp,mode=ingress";

  it("describes what changes, and which services get new tasks", () => {
    const state = cluster();
    expect(run(state, { services: [web({ endpointMode, ports: [port] })] })).to.deep.equal([
      "create s_net",
      "create s_web",
      "  networks:  > s_net",
      `  ports:  > ${written}`,
    ]);
    expect(run(state, { services: [web({ endpointMode, ports: [port], replicas: 3 })] })).to.deep.equal([
      "unchanged s_net",
      "update s_web",
      "  deploy.replicas: 1 > 3",
    ]);
    const task = { container: { image: "localhost/web:1", env: { A: "1" } }, networks: [{ target: "s_net" }] };
    const dependsOn = [{ service: "s_db", completed: true }];
    expect(run(state, { services: [web({ endpointMode, replicas: 3, task, dependsOn })] })).to.deep.equal([
      "unchanged s_net",
      "update s_web, new tasks",
      `  ports: ${written} > `,
      "  environment:  > A=1",
      "  depends_on:  > s_db (completed)",
    ]);
    const changed = { ...task, container: { ...task.container, env: { A: "2" } } };
    expect(
      run(state, { services: [web({ endpointMode, replicas: 3, task: changed, dependsOn })] }).slice(2),
    ).to.deep.equal(["  environment: A=1 > A=2"]);
    expect(run(state, { services: [] })).to.deep.equal(["unchanged s_net", "remove s_web", "  networks: s_net > "]);
  });

  it("names the tasks that are replaced, and shows changed virtual IPs", () => {
    const state = running();
    const deployOn = (subnet: string) =>
      commit(state, (tx) =>
        finish(
          ops.deployStack(tx, ctx, {
            name: "s",
            networks: [network("s_default", { ipam: [{ subnet }] })],
            services: [service("s_web", [{ target: "s_default" }], { endpointMode: EndpointMode.VIP })],
            prune: false,
          }),
        ),
      );
    deployOn("10.91.1.0/24");
    const [, updated] = deployOn("10.92.1.0/24");
    expect(updated!.replaced).to.deep.equal([{ name: "s_web.1", node: "alpha" }]);
    expect(updated!.changes.filter(({ field }) => field === "virtual IP")).to.deep.equal([
      { field: "virtual IP", before: "", after: "10.92.1.2 on s_default" },
      { field: "virtual IP", before: "10.91.1.3 on s_default", after: "" },
    ]);
  });

  it("shows new versions of secrets and images", () => {
    const state = cluster();
    const file = (data: string) => ({
      files: [SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from(data) })],
      services: [
        web({
          task: {
            container: { image: "localhost/web:1", secrets: [{ name: "key", target: "key", mode: 0o444 }] },
            networks: [{ target: "s_net" }],
          },
        }),
      ],
    });
    run(state, file("1"));
    expect(run(state, file("2"))).to.deep.equal([
      "unchanged s_net",
      "update key",
      "update s_web, new tasks",
      "  secrets: key > key (new version)",
    ]);
    commit(state, (tx) => {
      const node = tx.get("node", "node1")!;
      const images = [NodeImage.fromPartial({ digest: "sha256:5678", names: ["localhost/web:1"] })];
      putNode(tx, { ...node, description: { ...node.description!, images } });
    });
    expect(run(state, file("2")).slice(2)).to.deep.equal([
      "update s_web, new tasks",
      "  image: localhost/web:1@sha256:1234 > localhost/web:1@sha256:5678",
    ]);
  });

  it("keeps the tasks if only labels of their volumes change, which running tasks already have", () => {
    const state = cluster();
    const withLabels = (given: Record<string, string>) => {
      const labels = { ...given, [STACK_LABEL]: "s" };
      const mounts = [{ type: "volume", source: "s_data", target: "/data", labels }];
      const task = { container: { image: "localhost/web:1", mounts }, networks: [{ target: "s_net" }] };
      return { services: [web({ task })] };
    };
    run(state, withLabels({}));
    expect(run(state, withLabels({ tier: "data" }))[1]).to.equal("update s_web");
  });

  it("recreates a service with another mode", () => {
    const state = cluster();
    run(state, { services: [web({ endpointMode, ports: [port] })] });
    const before = state.serviceByName("s_web")!;
    expect(run(state, { services: [web({ endpointMode, ports: [port], serviceMode: 1, replicas: 0 })] })).to.deep.equal(
      [
        "unchanged s_net",
        "recreate s_web, new tasks",
        "  deploy.mode: replicated > global",
        "  deploy.replicas: 1 > 0",
      ],
    );
    expect(state.get("service", before.id)!.pendingDelete).to.equal(true);
  });

  it("keeps the tasks if a service gets another alias", () => {
    const state = cluster();
    run(state, {});
    const task = { container: { image: "localhost/web:1" }, networks: [{ target: "s_net", aliases: ["www"] }] };
    expect(run(state, { services: [web({ task })] })[1]).to.equal("update s_web");
  });

  it("keeps the tasks if only the order of mounts changes", () => {
    const state = cluster();
    const mounts = ["/b", "/a"].map((target) => ({ type: "tmpfs", target }));
    const withMounts = (list: typeof mounts) => {
      const task = { container: { image: "localhost/web:1", mounts: list }, networks: [{ target: "s_net" }] };
      return { services: [web({ task })] };
    };
    run(state, withMounts(mounts));
    expect(run(state, withMounts(mounts.toReversed()))[1]).to.equal("update s_web");
  });

  it("lets services exchange their published ports, and a new service take over one", () => {
    const state = cluster();
    const published = (name: string, number: number) =>
      service(name, [{ target: "s_net" }], {
        endpointMode,
        ports: number === 0 ? [] : [{ ...port, published: number }],
      });
    run(state, { services: [published("s_a", 8080), published("s_b", 8081)] });
    run(state, { services: [published("s_a", 8081), published("s_b", 8080)] });
    expect(state.serviceByPort(PortProtocol.TCP, 8080)!.spec!.annotations!.name).to.equal("s_b");
    run(state, { services: [published("s_proxy", 8080), published("s_b", 0)] });
    expect(state.serviceByPort(PortProtocol.TCP, 8080)!.spec!.annotations!.name).to.equal("s_proxy");
  });

  it("keeps running tasks when the credentials for the registry change, and replaces those that were rejected", () => {
    const deployWith = (state: State, password: string) => {
      const auth = { registry: "docker.io", data: Buffer.from(password) };
      const image = { container: { image: "web:1" }, networks: [{ target: "s_default" }] };
      const spec = service("s_web", [], { task: image });
      return commit(state, (tx) => {
        const services = [ops.withRegistryAuth(tx, ctx, spec, [auth])];
        const networks = [network("s_default", { ipam: [{ subnet: "10.91.1.0/24" }] })];
        return finish(ops.deployStack(tx, ctx, { name: "s", networks, services, prune: false }));
      }).find(({ kind }) => kind === "service")!.replacesTasks;
    };
    const state = running();
    deployWith(state, "first");
    lead(state);
    const report = (taskState: TaskState) =>
      commit(state, (tx) => {
        for (const task of [...tx.all("task")].filter(isLive))
          tx.put("task", { ...task, nodeId: "node1", status: { ...task.status!, state: taskState } });
      });
    report(TaskState.TASK_REJECTED);
    expect(deployWith(state, "second")).to.equal(true);
    lead(state);
    report(TaskState.TASK_RUNNING);
    expect(deployWith(state, "third")).to.equal(false);
    report(TaskState.TASK_FAILED);
    lead(state);
    const replacement = [...state.all("task")].find(isLive)!;
    const { id } = state.fileByName("secret", "registry-auth.docker.io")!;
    expect(replacement.spec!.container!.registryAuth!.id).to.equal(id);
  });

  it("recreates a network that can't be changed, and moves its services", () => {
    const state = cluster();
    run(state, {});
    const before = named(state, "s_net").id;
    const networks = [network("s_net", { options: { mtu: "1400" } })];
    expect(run(state, { networks })).to.deep.equal([
      "recreate s_net",
      "  driver_opts:  > com.docker.network.driver.mtu=1400",
      "update s_web, new tasks",
      "  networks: s_net > s_net (new version)",
    ]);
    expect(state.serviceByName("s_web")!.spec!.task!.networks[0]!.target).to.equal(named(state, "s_net").id);
    lead(state);
    expect(state.get("network", before)).to.equal(undefined);
  });

  it("does not recreate a network that others use", () => {
    const state = cluster();
    run(state, {});
    commit(state, (tx) => ops.createService(tx, ctx, { spec: service("other", [{ target: "s_net" }]) }));
    const networks = [network("s_net", { options: { mtu: "1400" } })];
    expect(() => run(state, { networks })).to.throw("s_net is in use by service other");
  });
});

describe("a stack that is deployed again", () => {
  it("keeps its network and tasks if they get attachable, a label, an alias and another dependency", () => {
    const state = running();
    const annotations = { name: "s_default", labels: { "tswarm.same-node": "true" } };
    const networks = [network("", { annotations, attachable: true, ipam: [{ subnet: "10.91.1.0/24" }] })];
    const dependsOn = [{ service: "s_db", started: true }];
    const services = [service("s_web", [{ target: "s_default", aliases: ["front-1"] }], { dependsOn })];
    const actions = commit(state, (tx) =>
      finish(ops.deployStack(tx, ctx, { name: "s", networks, services, prune: false })),
    );
    expect(actions.map(({ action, replacesTasks }) => `${action} ${replacesTasks}`)).to.deep.equal([
      "update false",
      "update false",
    ]);
    expect(named(state, "s_default").spec!.attachable).to.equal(true);
    expect(() => deploy(state)).to.throw("attachable: it can't be turned off");
  });
});
