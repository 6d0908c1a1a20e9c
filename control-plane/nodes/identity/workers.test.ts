import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { allocate } from "#control-plane/allocator/allocate.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { applyNodeSession, registerNode } from "#control-plane/operations/index.ts";
import { ControlDefinition, RunContainerRequest, UpdateContainerRequest } from "#proto/gen/control.ts";
import { NetworkSpec, NodeDescription, NodeRole, ServiceSpec, SharedFileSpec, type Task } from "#proto/gen/types.ts";
import { createClient, type RpcClient } from "#proto/rpc/client.ts";

type Control = RpcClient<ControlDefinition>;
type Given = Parameters<typeof RunContainerRequest.fromPartial>[0];

const IMAGE = "localhost/web:1";

const request = (name: string, more: Given = {}) =>
  RunContainerRequest.fromPartial({ name, spec: { container: { image: IMAGE } }, ...more });
const withContainer = (container: object): Given => ({ spec: { container: { image: IMAGE, ...container } } });
const network = (name: string, more: Parameters<typeof NetworkSpec.fromPartial>[0] = {}) =>
  NetworkSpec.fromPartial({ annotations: { name }, driver: "bridge", ipv4: true, ...more });

const LAN = { options: { parent: "eth0" }, ipam: [{ subnet: "192.0.2.0/24" }] };

/** What workers may call. Everything else must be refused before the request is read. */
const ALLOWED = [
  ...["runContainer", "startContainer", "stopContainer", "restartContainer", "updateContainer", "removeContainer"],
  ...["getTask", "getNode", "watch", "createNetwork", "removeNetwork", "listNetworks", "getNetwork"],
  ...["connectNetwork", "disconnectNetwork", "pruneNetworks", "getRepeatWindow", "findImage", "createVolume"],
];

describe("the Control API for workers", () => {
  let manager: TestManager;
  let control: Control;
  let worker: Control;
  let other: Control;
  let own: Task;
  /** A container of the worker that has no node yet. */
  let waiting: Task;
  let foreign: Task;
  let ofService: Task;
  const ids: Record<string, string> = {};

  before(async () => {
    manager = await startTestManager();
    const description = (hostname: string) =>
      NodeDescription.fromPartial({ hostname, images: [{ digest: "sha256:1", names: [IMAGE] }] });
    await manager.replicated.write((tx, ctx) => {
      registerNode(tx, ctx, { id: "w2", hostname: "gamma", role: NodeRole.WORKER, addr: "192.0.2.3" });
      applyNodeSession(tx, ctx, "w1", { description: description("beta"), addr: "192.0.2.2" });
      applyNodeSession(tx, ctx, "w2", { description: description("gamma"), addr: "192.0.2.3" });
    });
    const as = async (...who: Parameters<TestManager["identity"]>) =>
      createClient(ControlDefinition, manager.dial(await manager.identity(...who)));
    control = await as("m1", "manager");
    worker = await as("w1", "worker");
    other = await as("w2", "worker");
    const create = async (spec: NetworkSpec) => {
      ids[spec.annotations!.name] = (await control.createNetwork({ spec })).network!.id;
    };
    await create(network("closed", { driver: "overlay" }));
    await create(network("open", { driver: "overlay", attachable: true }));
    await create(network("theirs", { node: "w2" }));
    await create(network("everywhere"));
    const data = Buffer.from("secret");
    const { file } = await control.createFile({
      spec: SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data }),
    });
    ids.key = file!.id;
    waiting = (await worker.runContainer(request("waiting"))).task!;
    // The test manager has no leader loop. This gives the default network its subnet.
    await manager.replicated.write((tx, ctx) => allocate(tx, ctx));
    own = (await worker.runContainer(request("own"))).task!;
    foreign = (await control.runContainer(request("foreign", { node: "w2" }))).task!;
    await control.createService({
      spec: ServiceSpec.fromPartial({
        ...{ annotations: { name: "web" }, replicas: 1 },
        task: { container: { image: IMAGE }, placement: { constraints: ["node.id==w1"] } },
      }),
    });
    ofService = {
      ...own,
      meta: undefined,
      attachments: [],
      id: "service0task",
      name: "web.1",
      serviceId: "web-id",
      serviceName: "web",
      slot: 1,
    };
    await manager.replicated.write((tx) => tx.put("task", ofService));
  });
  after(() => manager.close());

  const outcome = (work: Promise<unknown>): Promise<string> =>
    work.then(
      () => "done",
      (error: unknown) => {
        const { code, issues } = TswarmError.from(error);
        return `${code} ${issues[0]?.field ?? ""}`.trim();
      },
    );
  const first = (stream: AsyncIterable<unknown>): Promise<unknown> => stream[Symbol.asyncIterator]().next();

  it("refuses more filters than anybody needs, because each is compared with all networks", async () => {
    const filters = [{ key: "label", values: Array(101).fill("a") }];
    expect(await worker.listNetworks({ filters }).catch((error) => error.message)).to.include("at most 100");
    expect(await control.listNetworks({ filters })).to.deep.equal({ networks: [] });
  });

  it("has only the methods that standalone containers need", async () => {
    const allowed: string[] = [];
    for (const [name, { requestType, requestStream, responseStream }] of Object.entries(ControlDefinition.methods)) {
      const message = (requestType as unknown as { fromPartial(fields: object): unknown }).fromPartial({});
      const input = requestStream ? (async function* () {})() : message;
      const answer = (worker as unknown as Record<string, (input: unknown) => unknown>)[name]!(input);
      const error = await (responseStream
        ? first(answer as AsyncIterable<unknown>)
        : (answer as Promise<unknown>)
      ).then(() => undefined, TswarmError.from);
      if (!/only managers can run this command/.test(error?.issues[0]?.reason ?? "")) allowed.push(name);
    }
    expect(allowed).to.have.members(ALLOWED);
  });

  it("runs containers on the worker's own node only", async () => {
    expect([own.nodeId, own.byWorker, foreign.byWorker]).to.deep.equal(["w1", true, false]);
    const table: [string, Given, string][] = [
      ["its id", { node: "w1" }, "done"],
      ["its hostname", { node: "beta" }, "done"],
      ["another worker", { node: "w2" }, "forbidden node"],
      ["a manager", { node: "alpha" }, "forbidden node"],
      ["placement", { spec: { container: { image: IMAGE }, placement: { constraints: ["node.id==w2"] } } }, "done"],
      ["a secret", withContainer({ secrets: [{ id: ids.key, name: "key" }] }), "forbidden task.container.secrets"],
      ["a config", withContainer({ configs: [{ id: ids.key, name: "key" }] }), "forbidden task.container.configs"],
      ["credentials", withContainer({ registryAuth: { id: ids.key } }), "forbidden task.container.registryAuth"],
      ["privileged", withContainer({ privileged: true }), "forbidden task.container.privileged"],
      ["the node's processes", withContainer({ pidMode: "host" }), "forbidden task.container.pidMode"],
      ["attachable", { spec: { container: { image: IMAGE }, networks: [{ target: "open" }] } }, "done"],
      [
        "not attachable",
        { spec: { container: { image: IMAGE }, networks: [{ target: "closed" }] } },
        "forbidden task.networks[0]",
      ],
      [
        "another node's network",
        { spec: { container: { image: IMAGE }, networks: [{ target: ids.theirs! }] } },
        "invalid task.networks[0]",
      ],
    ];
    for (const [what, more, expected] of table) {
      const name = `c-${what.replace(/\W/g, "-")}`;
      expect(await outcome(worker.runContainer(request(name, more))), what).to.equal(expected);
      const [created] = manager.replicated.state.containersByName(name);
      expect(created?.spec?.placement?.constraints, what).to.deep.equal(
        expected === "done" ? ["node.id==w1"] : undefined,
      );
    }
  });

  it("lets the worker ask the registry for its images, not the leader", async () => {
    const error = await worker
      .runContainer(request("remote", withContainer({ image: "registry.test/x:1" })))
      .then(() => undefined, TswarmError.from);
    expect(error?.message).to.match(/w1|beta/);
  });

  it("disconnects a stopped container of the worker from a network that was removed", async () => {
    const { id } = (await worker.createNetwork({ spec: network("brief", { node: "w1" }) })).network!;
    const { task } = await worker.runContainer(request("left", { noStart: true }));
    await worker.connectNetwork({ network: id, task: "left", config: undefined });
    await worker.removeNetwork({ ref: id });
    expect(await outcome(other.disconnectNetwork({ network: id, task: task!.id, force: true }))).to.equal(
      "not_found container",
    );
    const changed = await worker.disconnectNetwork({ network: id, task: "left", force: false });
    expect(changed.task!.spec!.networks).to.deep.equal(task!.spec!.networks);
    await worker.removeContainer({ ref: "left", force: true });
  });

  it("connects only the worker's own containers, and only to networks of its node", async () => {
    await worker.createNetwork({ spec: network("near", { node: "w1" }) });
    await worker.runContainer(request("idle", { noStart: true }));
    const table = [
      ["near", "idle", "done"],
      ["near", "foreign", "not_found container"],
      ["near", ofService.id, "not_found container"],
      ["theirs", "idle", "not_found network"],
      ["open", "idle", "forbidden network"],
      ["everywhere", "idle", "forbidden network"],
    ] as const;
    for (const [network, task, expected] of table) {
      expect(await outcome(worker.connectNetwork({ network, task, config: undefined })), task).to.equal(expected);
      expect(await outcome(worker.disconnectNetwork({ network, task, force: false })), task).to.equal(expected);
    }
    await control.createNetwork({ spec: network("lan", { node: "w1", driver: "macvlan", ...LAN }) });
    const { removed } = await worker.pruneNetworks({ filters: [], node: "w2" });
    expect(removed.map(({ spec }) => spec!.annotations!.name)).to.deep.equal(["near"]);
    await control.removeNetwork({ ref: "lan" });
  });

  it("changes and reads only standalone containers of the worker's own node", async () => {
    const calls: Record<string, (ref: string, as: Control) => Promise<unknown>> = {
      start: (ref, as) => as.startContainer({ ref, awaitAttach: false }),
      stop: (ref, as) => as.stopContainer({ ref, signal: "" }),
      restart: (ref, as) => as.restartContainer({ ref, signal: "" }),
      update: (ref, as) => as.updateContainer(UpdateContainerRequest.fromPartial({ ref, pids: 9 })),
      read: (ref, as) => as.getTask({ ref }),
      remove: (ref, as) => as.removeContainer({ ref, force: true }),
    };
    const { state } = manager.replicated;
    const before = [foreign, ofService].map(({ id }) => state.get("task", id));
    for (const [what, call] of Object.entries(calls))
      for (const { id, name } of [foreign, ofService])
        for (const ref of [id, name, id.slice(0, -1), ""])
          expect(await outcome(call(ref, worker)), `${what} ${ref}`).to.equal("not_found container");
    expect([foreign, ofService].map(({ id }) => state.get("task", id))).to.deep.equal(before);
    expect(waiting.nodeId).to.equal("");
    for (const { id } of [own, waiting]) {
      expect(await outcome(calls.read!(id, other))).to.equal("not_found container");
      expect(await outcome(calls.read!(id, worker))).to.equal("done");
    }
    for (const [what, call] of Object.entries(calls))
      expect(await outcome(call(what === "read" ? own.id.slice(0, -1) : "own", worker)), what).to.equal("done");
  });

  it("creates and removes only networks of driver bridge on the worker's own node", async () => {
    const table: [NetworkSpec, string][] = [
      [network("mine", { node: "w1" }), "done"],
      [network("cluster"), "forbidden node"],
      [network("elsewhere", { node: "w2" }), "forbidden node"],
      [network("wide", { driver: "overlay", node: "w1" }), "forbidden driver"],
      [network("default", { driver: "", node: "w1" }), "forbidden driver"],
      [network("lan", { driver: "macvlan", options: { parent: "eth0" }, node: "w1" }), "forbidden driver"],
      [network("template", { configOnly: true, node: "w1" }), "forbidden driver"],
      [network("from", { configFrom: "template", node: "w1" }), "forbidden driver"],
    ];
    for (const [spec, expected] of table)
      expect(await outcome(worker.createNetwork({ spec })), spec.annotations!.name).to.equal(expected);
    const { networks } = await worker.listNetworks({ filters: [] });
    const names = networks.map(({ spec }) => spec!.annotations!.name);
    expect(names).to.include.members(["mine", "open", "everywhere", "bridge"]);
    expect(names).to.not.include.members(["closed"]).and.not.include.members(["theirs"]);
    for (const [ref, expected] of [
      ["theirs", "not_found network"],
      [ids.theirs!, "not_found network"],
      ["closed", "not_found network"],
      ["open", "forbidden network"],
      ["everywhere", "forbidden network"],
      ["bridge", "forbidden network"],
    ] as const)
      expect(await outcome(worker.removeNetwork({ ref })), ref).to.equal(expected);
    expect(await outcome(worker.getNetwork({ ref: "closed" }))).to.equal("not_found network");
    await control.runContainer(
      request("neighbour", { node: "w2", spec: { ...request("").spec, networks: [{ target: "open" }] } }),
    );
    const { view } = await worker.getNetwork({ ref: "open" });
    expect(view!.tasks.every(({ nodeId }) => nodeId === "w1")).to.equal(true);
    expect((await control.getNetwork({ ref: "open" })).view!.tasks.some(({ name }) => name === "neighbour")).to.equal(
      true,
    );
    expect(await outcome(worker.removeNetwork({ ref: "mine" }))).to.equal("done");
  });

  it("reads and watches no other nodes, and no containers of theirs", async () => {
    expect((await worker.getNode({ ref: "beta" })).node!.node!.id).to.equal("w1");
    for (const ref of ["w2", "gamma", "alpha", ""])
      expect(await outcome(worker.getNode({ ref }))).to.equal("forbidden node");
    const any = { table: "", id: "", serviceId: "", nodeId: "" };
    for (const selectors of [
      [],
      [any],
      [{ ...any, table: "task" }],
      [{ ...any, table: "task", nodeId: "w1" }],
      [{ ...any, table: "service" }],
      [{ ...any, table: "file", id: ids.key! }],
      [{ ...any, table: "cluster" }],
    ])
      expect(await outcome(first(worker.watch({ selectors }))), JSON.stringify(selectors)).to.equal(
        "forbidden selectors",
      );

    const mine = (await worker.runContainer(request("watched"))).task!;
    const selectors = [
      ...[mine.id, foreign.id, ofService.id].map((id) => ({ ...any, table: "task", id })),
      { ...any, table: "node" },
    ];
    const ended = new AbortController();
    const stream = worker.watch({ selectors }, { signal: ended.signal })[Symbol.asyncIterator]();
    await stream.next();
    await manager.replicated.write((tx) => {
      for (const id of [foreign.id, ofService.id]) tx.put("task", { ...tx.get("task", id)!, attempts: 7 });
      tx.put("node", { ...tx.get("node", "w2")!, refused: ["something"] });
    });
    await control.updateContainer(UpdateContainerRequest.fromPartial({ ref: mine.id, pids: 5 }));
    const { value } = await stream.next();
    ended.abort();
    expect(
      value!.events.map(({ object }: { object: { object: { value: { id: string } } } }) => object.object.value.id),
    ).to.deep.equal([mine.id]);
  });

  // This uses up the calls of the other worker, so it comes last.
  it("counts the containers that a rename would change against the worker's limit", async () => {
    const env = Object.fromEntries([...Array(12).keys()].map((i) => [`V${i}`, "x".repeat(60_000)]));
    const spec = { container: { image: IMAGE, env }, networks: [{ target: "bridge", links: { db: "foreign" } }] };
    for (let i = 0; i < 40; i++) await control.runContainer(request(`l${i}`, { node: "w2", noStart: true, spec }));
    const rename = () => other.updateContainer(UpdateContainerRequest.fromPartial({ ref: foreign.id, name: "new" }));
    await outcome(rename());
    expect(await outcome(rename())).to.equal("unavailable node");
  });
});
