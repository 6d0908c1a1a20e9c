import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { silentLogger } from "#base/log.ts";
import { rescheduled } from "#control-plane/orchestrator/jobs/job-runs.ts";
import { stopForVolume } from "#control-plane/orchestrator/reasons/volume.ts";
import { makeNode, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { ADDRESS_QUARANTINE_MS } from "#control-plane/state/apply.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { ApplyResult, Tx } from "#control-plane/state/types.ts";
import { bundlesOf } from "#control-plane/store/bundles.ts";
import { MAX_PROPOSAL_BYTES } from "#control-plane/store/log/limits.ts";
import { splitChanges } from "#control-plane/store/split-changes.ts";
import { Change_Kind, Command } from "#proto/gen/store.ts";
import {
  type DeepPartial,
  FailureAction,
  Lease,
  Network,
  NodeAvailability,
  PortMode,
  PortProtocol,
  RestartCondition,
  ServiceMode,
  type ServiceSpec,
  Task,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { isLive, observed } from "#proto/model/task.ts";
import { createManualClock } from "../../base/testing/manual-clock.ts";
import { createLeaderLoop, type LeaderLoopOptions } from "./leader-loop.ts";

/** A leader loop over a log in memory, which applies proposals after `delayMs`. With `log.fails` they are rejected. */
const setup = (delayMs = 5, clock = createManualClock(), prefetch?: LeaderLoopOptions["prefetch"]) => {
  const state = createState();
  const proposed: Command[] = [];
  let made = 0;
  let inFlight = 0;
  const log = { fails: false, mostInFlight: 0, alone: Promise.resolve() };
  const context = () => ({ now: clock.now(), newId: () => `id${made++}` });
  const propose = (command: Command): Promise<{ result: ApplyResult }> =>
    new Promise((resolve, reject) => {
      log.mostInFlight = Math.max(log.mostInFlight, ++inFlight);
      clock.after(delayMs, () => {
        inFlight--;
        if (Command.encode(command).finish().length > MAX_PROPOSAL_BYTES)
          return reject(new TswarmError("invalid", "it is too large"));
        if (log.fails) return reject(new Error("no quorum"));
        proposed.push(command);
        return resolve({ result: state.apply(state.index + 1, command) });
      });
    });
  /** A write of another component, applied immediately. */
  const write = (change: (tx: Tx) => void): void => {
    const tx = state.begin();
    change(tx);
    state.apply(state.index + 1, { id: `write${made++}`, time: clock.now(), changes: tx.changes() });
  };
  write((tx) => {
    for (const id of ["n1", "n2", "n3"]) putNode(tx, makeNode(id));
  });
  const loop = createLeaderLoop({
    replicated: { state, context, notAlone: () => log.alone, propose },
    clock,
    prefetch,
    logger: silentLogger,
  });
  const deploy = (replicas: number, spec = {}) => write((tx) => setSpec(tx, "web", makeSpec("web", replicas, spec)));
  const advance = (to: TaskState): void =>
    write((tx) => {
      for (const task of [...tx.all("task")])
        if (isLive(task)) tx.put("task", { ...task, status: { ...task.status!, state: to, pid: 7 } });
    });
  return { state, clock, proposed, log, loop, write, deploy, advance };
};

describe("routes in the leader loop", () => {
  const start = async (subnet = "10.0.0.0/24") => {
    const { state, clock, loop, write } = setup();
    const spec = { annotations: { name: "ingress" }, driver: "overlay", ingress: true };
    write((tx) =>
      tx.put("network", Network.fromPartial({ id: "in", spec, vni: 4096, subnets: [{ subnet, gateway: "10.0.0.1" }] })),
    );
    loop.start();
    await clock.pass(100);
    const route = async (replicas: number, ...hosts: string[]): Promise<void> => {
      write((tx) => setSpec(tx, "web", makeSpec("web", replicas, {}, { routes: hosts.map((host) => ({ host })) })));
      await clock.pass(100);
    };
    const proxies = (): string[] => [...state.all("node")].flatMap(({ proxy }) => proxy?.ipv4 ?? []);
    return { state, clock, write, route, proxies };
  };

  it("give each node an address for its proxy, which is quarantined after the last route", async () => {
    const { state, clock, write, route, proxies } = await start();
    expect(proxies()).to.deep.equal([]);
    await route(0, "a.test");
    expect(proxies()).to.have.length(3);
    write((tx) => putNode(tx, makeNode("n4")));
    await clock.pass(100);
    const addresses = proxies();
    await route(0);
    expect([...state.all("lease")].map(({ address }) => address))
      .to.have.members(addresses)
      .and.length(4);
  });

  it("get the addresses of proxies on a full network when a quarantine ends", async () => {
    const { clock, route, proxies } = await start("10.0.0.0/29");
    await route(0, "a.test");
    await route(0);
    await route(0, "a.test");
    expect(proxies()).to.deep.equal([]);
    await clock.pass(ADDRESS_QUARANTINE_MS + 100);
    expect(proxies()).to.have.length(2);
  });

  it("attach tasks to the ingress network, and change without replacing them", async () => {
    const { state, route } = await start();
    await route(1, "a.test");
    const [first] = state.tasksOfService("web");
    expect(first!.attachments.map(({ networkId }) => networkId)).to.deep.equal(["in"]);
    await route(1, "b.test", "c.test");
    expect(
      state
        .tasksOfService("web")
        .filter(isLive)
        .map(({ id }) => id),
    ).to.deep.equal([first!.id]);
  });

  it("keep a task with the host port 443 waiting until the last one is gone", async () => {
    const { state, write, route } = await start();
    const ports = [{ mode: PortMode.HOST, protocol: PortProtocol.TCP, published: 443, target: 443 }];
    write((tx) => setSpec(tx, "edge", makeSpec("edge", 1, {}, { ports })));
    await route(0, "a.test");
    expect(state.tasksOfService("edge")[0]!.status!.error).to.include("443/tcp");
    await route(0);
    expect(state.tasksOfService("edge").map(observed)).to.deep.equal([TaskState.TASK_ASSIGNED]);
  });
});

describe("a running task", () => {
  const start = async (replicas: number, { task, ...rest }: DeepPartial<ServiceSpec> = {}) => {
    const fetches: ({ readonly nodeId: string } & PromiseWithResolvers<void>)[] = [];
    const fetch = (nodeId: string): Promise<void> => {
      fetches.push({ nodeId, ...Promise.withResolvers<void>() });
      return fetches.at(-1)!.promise;
    };
    const { state, clock, loop, write, advance } = setup(5, undefined, { fetch });
    const deploy = async (image: string): Promise<void> => {
      const spec = makeSpec("web", replicas, { ...task, container: { image } }, rest);
      write((tx) => setSpec(tx, "web", spec));
      await clock.pass(100);
    };
    loop.start();
    await deploy("web:1");
    advance(TaskState.TASK_RUNNING);
    const live = (image: string): Task[] =>
      state.tasksOfService("web").filter((each) => isLive(each) && each.spec!.container!.image === image);
    const answer = async (error?: TswarmError): Promise<void> => {
      if (error) fetches.at(-1)!.reject(error);
      else fetches.at(-1)!.resolve();
      await clock.pass(100);
      await clock.pass(100);
    };
    return {
      clock,
      loop,
      write,
      deploy,
      live,
      fetches,
      answer,
      status: () => state.get("service", "web")!.updateStatus!,
    };
  };
  const DENIED = new TswarmError("not_found", "denied");
  const KINDS: Record<string, DeepPartial<ServiceSpec>> = {
    "of a replicated service": {},
    "of a global service": { serviceMode: ServiceMode.GLOBAL },
    "on a full node": { task: { reservations: { memoryBytes: 15e9 } } },
  };

  for (const [kind, spec] of Object.entries(KINDS))
    it(`${kind} is stopped when the node of its replacement has the image`, async () => {
      const { deploy, live, fetches, answer } = await start(3, spec);
      await deploy("web:2");
      const old = live("web:1");
      expect([old.length, fetches.length]).to.deep.equal([3, 1]);
      await answer();
      const [replacement] = live("web:2");
      expect(live("web:1")).to.have.length(2);
      const nodeId = replacement!.nodeId || old.find(({ slot }) => slot === replacement!.slot)!.nodeId;
      expect(fetches.map((each) => each.nodeId)).to.deep.equal([nodeId]);
    });

  it("stays if the image can't be had, and the update pauses with the reason", async () => {
    const { deploy, live, answer, status } = await start(1);
    await deploy("web:2");
    await answer(DENIED);
    expect(live("web:1")).to.have.length(1);
    expect(status().state).to.equal(UpdateState.UPDATE_PAUSED);
    expect(status().message).to.contain("can't get the image: denied");
  });

  it("is restarted with its own image if it crashes while the new one is on its way", async () => {
    const { deploy, live, answer, write, clock } = await start(1);
    await deploy("web:2");
    const [old] = live("web:1");
    write((tx) => tx.put("task", { ...old, status: { ...old.status, state: TaskState.TASK_FAILED } }));
    await clock.pass(100);
    expect([live("web:1").length, live("web:2").length]).to.deep.equal([1, 0]);
    await answer();
    expect([live("web:1").length, live("web:2").length]).to.deep.equal([0, 1]);
  });

  it("stays while an update that tolerates failures tries again", async () => {
    const { deploy, live, answer, status, clock } = await start(1, {
      update: { failureAction: FailureAction.FAILURE_CONTINUE },
    });
    await deploy("web:2");
    await answer(DENIED);
    expect(status().message).to.contain("denied");
    await clock.pass(31_000);
    expect(live("web:1")).to.have.length(1);
    await answer();
    expect([live("web:2").length, status().message]).to.deep.equal([1, ""]);
  });

  it("stays if the node does not answer or the leader changes", async () => {
    const { deploy, live, answer, clock, loop, fetches } = await start(1);
    await deploy("web:2");
    await answer(new TswarmError("unavailable", "not connected"));
    await clock.pass(2_000);
    loop.stop();
    loop.start();
    await clock.pass(100);
    expect([live("web:1").length, fetches.length]).to.deep.equal([1, 3]);
    await answer();
    expect(live("web:2")).to.have.length(1);
  });

  it("leaves a drained node when the other one has the image", async () => {
    const { write, live, answer, clock, fetches } = await start(1);
    const { nodeId } = live("web:1")[0]!;
    write((tx) =>
      putNode(tx, makeNode(nodeId, { ...tx.get("node", nodeId), spec: { availability: NodeAvailability.DRAIN } })),
    );
    await clock.pass(100);
    expect(live("web:1")[0]!.nodeId).to.equal(nodeId);
    await answer();
    expect(live("web:1")[0]!.nodeId).to.equal(fetches[0]!.nodeId);
  });

  describe("stays on a drained node and says why, if the other one can't get the image,", () => {
    const refused = async () => {
      const { write, live, answer, clock } = await start(1);
      const task = (): Task => live("web:1")[0]!;
      const { nodeId } = task();
      const setNode = async (availability: NodeAvailability, drainDeadline = 0): Promise<void> => {
        write((tx) =>
          putNode(tx, makeNode(nodeId, { ...tx.get("node", nodeId), spec: { availability }, drainDeadline })),
        );
        await clock.pass(100);
      };
      await setNode(NodeAvailability.DRAIN);
      await answer(DENIED);
      await clock.pass(31_000);
      expect(task().nodeId).to.equal(nodeId);
      expect(task().drainError).to.match(/--deadline 0s.*can't get the image: denied/);
      return { task, nodeId, setNode, answer, clock, write };
    };

    it("until another attempt succeeds", async () => {
      const { task, nodeId, answer } = await refused();
      await answer();
      expect([task().nodeId === nodeId, task().drainError]).to.deep.equal([false, undefined]);
    });

    it("until the deadline", async () => {
      const { task, nodeId, setNode, clock } = await refused();
      await setNode(NodeAvailability.DRAIN, clock.now());
      expect(task().nodeId).not.to.equal(nodeId);
    });

    it("unless its host shuts down", async () => {
      const { task, nodeId, answer, write } = await refused();
      write((tx) => tx.put("task", { ...task(), moveTo: "n3" }));
      await answer(DENIED);
      expect(task().nodeId).not.to.equal(nodeId);
    });

    it("until the drain is cancelled", async () => {
      const { task, nodeId, setNode } = await refused();
      await setNode(NodeAvailability.ACTIVE);
      expect([task().nodeId, task().drainError]).to.deep.equal([nodeId, undefined]);
    });
  });
});

describe("planned changes in the leader loop", () => {
  it("stop no replica if a backup has stopped another one between the decision and its proposal", async () => {
    const { state, clock, log, loop, write, deploy, advance } = setup();
    loop.start();
    deploy(2);
    await clock.pass(100);
    advance(TaskState.TASK_RUNNING);
    await clock.pass(60_000);
    const [saved, drained] = state.tasksOfService("web");
    const { promise, resolve } = Promise.withResolvers();
    log.alone = promise;
    const node = state.get("node", drained.nodeId);
    write((tx) => tx.put("node", { ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    await clock.pass(100);
    write((tx) =>
      stopForVolume(tx, { now: clock.now(), newId: () => "next" }, [saved], { code: "backup", volume: "data" }),
    );
    resolve();
    await clock.pass(100);
    expect(state.get("task", drained.id).budgetWait?.replicas).to.deep.equal([saved.name]);
  });

  it("continue a paused update when another service has released its port", async () => {
    const { state, clock, loop, write, advance } = setup();
    const pinned = { placement: { constraints: ["node.id==n1"] } };
    const ports = [{ published: 8099, target: 80, protocol: PortProtocol.TCP, mode: PortMode.HOST }];
    const spec = { annotations: { name: "ingress" }, driver: "overlay", ingress: true };
    const subnets = [{ subnet: "10.0.0.0/24", gateway: "10.0.0.1" }];
    loop.start();
    write((tx) => {
      setSpec(tx, "web", makeSpec("web", 1, pinned));
      setSpec(tx, "blue", makeSpec("blue", 1, pinned, { ports }));
      tx.put("network", Network.fromPartial({ id: "in", spec, vni: 4096, subnets }));
    });
    await clock.pass(100);
    advance(TaskState.TASK_RUNNING);
    write((tx) => setSpec(tx, "web", makeSpec("web", 1, pinned, { ports })));
    await clock.pass(30_000);
    expect(state.get("service", "web").updateStatus.state).to.equal(UpdateState.UPDATE_PAUSED);
    write((tx) => {
      for (const { id } of tx.tasksOfService("blue")) tx.delete("task", id);
      tx.delete("service", "blue");
    });
    await clock.pass(100);
    expect(state.get("service", "web").updateStatus.state).to.equal(UpdateState.UPDATE_UPDATING);
  });
});

describe("leader loop", () => {
  const withText = (text: string) => ({ container: { image: "web:1", env: { TEXT: text } } });
  const withNode = (tasks: Iterable<Task>): Task[] => [...tasks].filter(({ nodeId }) => nodeId !== "");

  for (const character of ["x", "€"])
    it(`places a few tasks with a large spec (${character}) that don't fit into one log entry together`, async () => {
      const { state, clock, loop, deploy } = setup();
      loop.start();
      deploy(40, withText(character.repeat(60_000)));
      await clock.pass(1_000);
      expect(withNode(state.all("task"))).to.have.length(40);
    });

  it("continues with other services if a task is too large for the log", async () => {
    const { state, clock, loop, write, deploy } = setup();
    loop.start();
    write((tx) => setSpec(tx, "huge", makeSpec("huge", 1, withText("x".repeat(MAX_PROPOSAL_BYTES)))));
    deploy(2);
    await clock.pass(1_000);
    expect(withNode(state.tasksOfService("web"))).to.have.length(2);
  });

  it("places tasks that take long in several passes", async () => {
    const manual = createManualClock();
    let computedMs = 0;
    const { state, clock, proposed, loop, deploy } = setup(5, {
      ...manual,
      now: () => manual.now() + computedMs,
      monotonic: () => manual.monotonic() + (computedMs += 10),
    });
    loop.start();
    deploy(30);
    await clock.pass(1_000);
    const tasksOf = ({ changes }: Command): Task[] =>
      changes.flatMap(({ object }) => (object?.object?.$case === "task" ? object.object.value : []));
    expect(withNode(tasksOf(proposed[0]!)).length).to.be.within(1, 10);
    expect(["n1", "n2", "n3"].map((id) => state.tasksOfNode(id).length)).to.deep.equal([10, 10, 10]);
  });

  it("creates 200 tasks with addresses and nodes in one log entry", async () => {
    const { state, clock, proposed, loop, write, deploy } = setup();
    loop.start();
    write((tx) =>
      tx.put(
        "network",
        Network.fromPartial({
          id: "net1",
          vni: 4096,
          spec: { driver: "overlay", ipv4: true },
          subnets: [{ subnet: "10.77.0.0/16", gateway: "10.77.0.1" }],
        }),
      ),
    );
    deploy(200, { networks: [{ target: "net1" }] });
    await clock.pass(100);
    expect(proposed).to.have.length(1);
    const tasks = [...state.all("task")].filter((task) => observed(task) === TaskState.TASK_ASSIGNED);
    expect(new Set(tasks.map((task) => task.attachments[0]?.ipv4)).size).to.equal(200);
    expect(state.get("service", "web")?.vips[0]?.ipv4).to.match(/^10\.77\./);
  });

  it("creates and removes a large service in several small commands", async () => {
    const { state, clock, proposed, loop, deploy } = setup();
    loop.start();
    deploy(2_000);
    await clock.pass(1_000);
    expect([...state.all("task")].filter((task) => task.nodeId !== "")).to.have.length(2_000);
    expect(Math.max(...proposed.map((command) => command.changes.length))).to.be.at.most(300);
    deploy(0);
    await clock.pass(1_000);
    expect(state.tasksOfService("web").filter(isLive)).to.deep.equal([]);
    expect(Math.max(...proposed.map((command) => command.changes.length))).to.be.at.most(300);
  });

  it("does not write the rest of a pass for a spec that was replaced in the meantime", async () => {
    const { clock, proposed, loop, deploy } = setup(50);
    loop.start();
    const withEnv = (value: string) => ({ container: { image: "localhost/app:1", env: { value } } });
    // This takes three commands.
    deploy(250, withEnv("old".repeat(3_000)));
    await clock.pass(60);
    deploy(250, withEnv("new"));
    await clock.pass(1_000);
    const created = (value: string): number =>
      proposed
        .flatMap(({ changes }) => changes)
        .filter(
          ({ object, ifVersion }) =>
            ifVersion === 0 &&
            object?.object?.$case === "task" &&
            object.object.value.spec?.container?.env.value?.startsWith(value),
        ).length;
    expect(created("old")).to.be.within(1, 249);
    expect(created("new")).to.be.greaterThan(0);
  });

  it("creates no more tasks for a service that was removed in the meantime, because its networks may be gone", async () => {
    const { clock, proposed, loop, write, deploy } = setup(50);
    loop.start();
    deploy(250, { container: { image: "localhost/app:1", env: { value: "old".repeat(3_000) } } });
    await clock.pass(60);
    write((tx) => tx.put("service", { ...tx.get("service", "web"), pendingDelete: true }));
    await clock.pass(1_000);
    const created = proposed
      .flatMap(({ changes }) => changes)
      .filter(({ table, ifVersion }) => table === "task" && ifVersion === 0);
    expect(created.length).to.be.within(1, 249);
  });

  it("skips a service that makes it fail, and continues with the others", async () => {
    const { state, clock, loop, write, deploy } = setup();
    const running = (id: string) => state.tasksOfService(id).filter((task) => task.nodeId !== "").length;
    const broken = { placement: { constraints: [null as unknown as string] } };
    loop.start();
    write((tx) => setSpec(tx, "broken", makeSpec("broken", 2, broken)));
    deploy(3);
    await clock.pass(1_000);
    expect([running("web"), running("broken")]).to.deep.equal([3, 0]);
    deploy(5);
    await clock.pass(1_000);
    expect(running("web")).to.equal(5);
    write((tx) => setSpec(tx, "broken", makeSpec("broken", 2)));
    await clock.pass(31_000);
    expect(running("broken")).to.equal(2);
  });

  it("deletes a network that is being removed after its last service", async () => {
    const { state, clock, loop, write, deploy } = setup();
    loop.start();
    const spec = { driver: "overlay", ipv4: true, annotations: { name: "net1" } };
    write((tx) => tx.put("network", Network.fromPartial({ id: "net1", vni: 4096, spec })));
    deploy(2, { networks: [{ target: "net1" }] });
    await clock.pass(100);
    write((tx) => {
      tx.put("service", { ...tx.get("service", "web")!, pendingDelete: true });
      tx.put("network", { ...tx.get("network", "net1")!, pendingDelete: true });
    });
    await clock.pass(100);
    expect(state.get("network", "net1")).not.to.equal(undefined);
    write((tx) => {
      for (const task of [...tx.all("task")])
        tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_SHUTDOWN } });
    });
    await clock.pass(100);
    expect([state.count("service"), state.count("task"), state.count("network")]).to.deep.equal([0, 0, 0]);
  });

  it("gives a service its virtual IP on a full network when a quarantine ends", async () => {
    const { state, clock, loop, write, deploy } = setup();
    const subnets = [{ subnet: "10.77.0.0/30", gateway: "10.77.0.1" }];
    const networks = [{ target: "net1" }];
    write((tx) => {
      tx.put(
        "network",
        Network.fromPartial({ id: "net1", vni: 4096, spec: { driver: "overlay", ipv4: true }, subnets }),
      );
      setSpec(tx, "first", makeSpec("first", 0, { networks }));
    });
    loop.start();
    await clock.pass(100);
    write((tx) => tx.delete("service", "first"));
    deploy(0, { networks });
    await clock.pass(100);
    expect(state.get("service", "web").vips).to.eql([]);
    await clock.pass(ADDRESS_QUARANTINE_MS + 100);
    expect(state.get("service", "web").vips.map(({ ipv4 }) => ipv4)).to.eql(["10.77.0.2"]);
  });

  it("gives a service its published port when another one has given it up", async () => {
    const { state, clock, loop, write } = setup();
    const ports = [{ mode: PortMode.INGRESS, protocol: PortProtocol.TCP, published: 8080, target: 80 }];
    loop.start();
    for (const name of ["first", "web"]) {
      write((tx) => setSpec(tx, name, makeSpec(name, 0, {}, { ports })));
      await clock.pass(100);
    }
    expect(state.get("service", "web").ports).to.eql([]);
    write((tx) => setSpec(tx, "first", makeSpec("first", 0)));
    await clock.pass(100);
    expect(state.get("service", "web").ports.map(({ published }) => published)).to.eql([8080]);
  });

  it("gives waiting tasks an address when a quarantine ends or a subnet is added", async () => {
    const { state, clock, loop, write, deploy } = setup(50);
    const subnet = (text: string) => ({ subnet: text, range: "", gateway: "", reserved: {} });
    const put = (id: string, ...subnets: string[]) =>
      write((tx) => {
        const fresh = Network.fromPartial({
          id,
          vni: id === "net1" ? 4096 : 4097,
          spec: { driver: "overlay", ipv4: true },
        });
        tx.put("network", { ...(tx.get("network", id) ?? fresh), subnets: subnets.map(subnet) });
      });
    const waiting = (): number => [...state.all("task")].filter((t) => observed(t) === TaskState.TASK_NEW).length;
    const fail = (task: Task) =>
      write((tx) => tx.put("task", { ...task, status: { ...task.status!, state: TaskState.TASK_FAILED } }));
    put("net1", "10.77.0.0/29");
    put("net2", "10.79.0.0/29");
    loop.start();
    write((tx) => setSpec(tx, "other", makeSpec("other", 1, { networks: [{ target: "net2" }] })));
    deploy(9, { networks: [{ target: "net1" }], restart: { condition: RestartCondition.RESTART_NONE } });
    await clock.pass(200);
    expect(waiting()).to.equal(4);

    fail([...state.all("task")].find((t) => t.serviceId === "web" && observed(t) === TaskState.TASK_ASSIGNED)!);
    await clock.pass(ADDRESS_QUARANTINE_MS - 100);
    const before = waiting();
    await clock.pass(1_000);
    expect(waiting()).to.equal(before - 1);

    fail([...state.all("task")].find((t) => t.serviceId === "other")!);
    const quarantineEnd = clock.now() + ADDRESS_QUARANTINE_MS;
    await clock.pass(ADDRESS_QUARANTINE_MS - 10);
    const stillWaiting = waiting();
    await clock.pass(quarantineEnd + 20 - clock.now());
    put("net1", "10.77.0.0/29", "10.78.0.0/30");
    await clock.pass(1_000);
    expect(waiting()).to.equal(stillWaiting - 2);
  });

  it("processes the existing state when it starts", async () => {
    const { state, clock, loop, deploy } = setup();
    deploy(3);
    await clock.pass(100);
    expect(state.count("task")).to.equal(0);
    loop.start();
    await clock.pass(100);
    expect(state.count("task")).to.equal(3);
  });

  it("has one proposal in flight, and collects changes until it is applied", async () => {
    const { state, clock, proposed, log, loop, deploy } = setup(50);
    loop.start();
    for (let replicas = 1; replicas <= 40; replicas++) {
      deploy(replicas);
      await clock.pass(10);
    }
    await clock.pass(500);
    expect(log.mostInFlight).to.equal(1);
    expect(proposed.length).to.be.at.most(10);
    expect(state.count("task")).to.equal(40);
  });

  it("decides again when the state has changed during a proposal", async () => {
    const { state, clock, loop, deploy } = setup(50);
    loop.start();
    deploy(3);
    await clock.pass(200);
    deploy(1);
    await clock.pass(10);
    const tasks = [...state.all("task")];
    const tx = state.begin();
    for (const task of tasks) tx.put("task", { ...task, status: { ...task.status!, pid: 1 } });
    state.apply(state.index + 1, { id: "agent", time: clock.now(), changes: tx.changes() });
    await clock.pass(500);
    expect(state.tasksOfService("web").filter(isLive)).to.have.length(1);
  });

  it("makes progress although agents write all the time", async () => {
    const { state, clock, loop, write, deploy } = setup(5);
    loop.start();
    deploy(60);
    await clock.pass(100);
    deploy(0);
    const leftAfter = async (ms: number): Promise<number> => {
      for (let i = 0; i < ms; i++) {
        const [task] = [...state.all("task")].slice(i % 60);
        if (task !== undefined) write((tx) => tx.put("task", { ...task, status: { ...task.status!, pid: i } }));
        await clock.pass(1);
      }
      return state.tasksOfService("web").filter(isLive).length;
    };
    expect(await leftAfter(1000)).to.equal(0);
  });

  it("retries after a failed proposal", async () => {
    const { state, clock, log, loop, deploy } = setup();
    loop.start();
    log.fails = true;
    deploy(2);
    await clock.pass(2000);
    expect(state.count("task")).to.equal(0);
    log.fails = false;
    await clock.pass(1000);
    expect(state.count("task")).to.equal(2);
  });

  it("restarts a failed task after its delay", async () => {
    const { state, clock, loop, deploy, advance } = setup();
    loop.start();
    deploy(1, { restart: { condition: RestartCondition.RESTART_ANY, delayMs: 5000 } });
    await clock.pass(100);
    advance(TaskState.TASK_RUNNING);
    advance(TaskState.TASK_FAILED);
    await clock.pass(4900);
    const replacement = () => [...state.all("task")].find(isLive);
    expect(replacement()?.desiredState).to.equal(TaskState.TASK_READY);
    await clock.pass(200);
    expect(replacement()?.desiredState).to.equal(TaskState.TASK_RUNNING);
  });

  for (const restarted of [false, true])
    it(`creates the tasks of a service as soon as its dependency runs${restarted ? ", also after a change of leader" : ""}`, async () => {
      const { state, clock, loop, write, deploy, advance } = setup();
      loop.start();
      write((tx) => setSpec(tx, "app", makeSpec("app", 1, {}, { dependsOn: [{ service: "web" }] })));
      await clock.pass(100);
      deploy(1);
      await clock.pass(100);
      expect(state.get("service", "app")!.waitsFor).to.equal("web to run");
      if (restarted) {
        loop.stop();
        loop.start();
        await clock.pass(100);
      }
      advance(TaskState.TASK_RUNNING);
      await clock.pass(100);
      expect(state.tasksOfService("app").map(observed)).to.deep.equal([TaskState.TASK_ASSIGNED]);
    });

  describe("starts a job with a schedule", () => {
    const HOUR = 3_600_000;
    /** The manual clock starts at 00:16:40. The job runs at the full hour, and its tasks complete in a second. */
    const scheduled = async () => {
      const all = setup();
      const { state, clock, loop, write, advance } = all;
      loop.start();
      const spec = { serviceMode: ServiceMode.REPLICATED_JOB, schedule: { cron: "0 * * * *" } };
      write((tx) => {
        const restart = { condition: RestartCondition.RESTART_ON_FAILURE };
        setSpec(tx, "job", makeSpec("job", 1, { restart }, spec));
        tx.put("service", rescheduled(undefined, tx.get("service", "job")!, clock.now()));
      });
      /** Task id → time at which it was created. */
      const created = new Map<string, string>();
      const passTime = async (ms: number): Promise<void> => {
        for (let left = ms; left > 0; left -= 1_000) {
          await clock.pass(1_000);
          for (const task of state.tasksOfService("job"))
            created.set(task.id, new Date(task.meta!.createdAt).toISOString().slice(11, 16));
          if (state.tasksOfService("job").some(isLive)) advance(TaskState.TASK_COMPLETE);
        }
      };
      return { ...all, starts: () => [...created.values()], passTime };
    };

    it("once, although the leader changes at that time", async () => {
      const { clock, loop, starts, passTime } = await scheduled();
      await passTime(43 * 60_000 + 19_000);
      expect(starts()).to.deep.equal([]);
      // The proposal takes 5 ms. The new leader begins before and after it was applied.
      for (const ms of [1_002, 2, 10]) {
        await clock.pass(ms);
        loop.stop();
        loop.start();
      }
      await passTime(HOUR);
      expect(starts()).to.deep.equal(["01:00", "02:00"]);
    });

    it("after a time without a leader", async () => {
      const { clock, loop, starts, passTime } = await scheduled();
      loop.stop();
      await clock.pass(5 * HOUR);
      loop.start();
      await passTime(HOUR);
      expect(starts()).to.deep.equal(["05:16", "06:00"]);
    });

    it("on time after the wall clock was set", async () => {
      const { clock, starts, passTime } = await scheduled();
      await passTime(60_000);
      clock.adjust(40 * 60_000);
      await passTime(10 * 60_000);
      expect(starts()).to.deep.equal(["01:00"]);
      clock.adjust(24 * HOUR);
      await passTime(5 * 60_000);
      clock.adjust(-24 * HOUR);
      await passTime(HOUR);
      expect(starts().slice(2)).to.deep.equal(["02:00"]);
    });
  });

  it("places waiting tasks when a node joins", async () => {
    const { state, clock, loop, write, deploy } = setup();
    loop.start();
    deploy(1, { placement: { constraints: ["node.id==n9"] } });
    await clock.pass(100);
    const [task] = [...state.all("task")];
    expect(task?.status?.error).to.equal("no suitable node (node.id==n9 not satisfied on n1, n2, n3)");
    const idle = state.index;
    await clock.pass(10_000);
    expect(state.index).to.equal(idle);
    write((tx) => putNode(tx, makeNode("n9")));
    await clock.pass(100);
    expect(state.get("task", task!.id)?.nodeId).to.equal("n9");
  });

  it("does nothing after stop, and continues after another start", async () => {
    const { state, clock, loop, deploy } = setup(50);
    loop.start();
    deploy(2);
    await clock.pass(10);
    loop.stop();
    await clock.pass(500);
    const tasks = state.count("task");
    deploy(5);
    await clock.pass(500);
    expect(state.count("task")).to.equal(tasks);
    loop.start();
    await clock.pass(500);
    expect(state.count("task")).to.equal(5);
  });
});

describe("splitting changes", () => {
  const change = (bytes: number) => ({
    kind: Change_Kind.PUT,
    table: "lease",
    id: "t",
    ifVersion: 1,
    object: { object: { $case: "lease" as const, value: Lease.fromPartial({ id: "t", address: "x".repeat(bytes) }) } },
  });
  it("splits by number and size, and keeps the order", () => {
    expect(splitChanges([])).to.deep.equal([]);
    expect(splitChanges(Array(300).fill(change(1000)))).to.have.length(1);
    expect(splitChanges(Array(4500).fill(change(1))).map((part) => part.length)).to.deep.equal([2000, 2000, 500]);
    expect(splitChanges(Array(300).fill(change(10_250))).map((part) => part.length)).to.deep.equal([100, 100, 100]);
  });
  it("keeps the release of an address together with its quarantine or its new holder", () => {
    const state = createState();
    const commit = (write: (tx: Tx) => void): void => {
      const tx = state.begin();
      write(tx);
      state.apply(state.index + 1, { id: `c${state.index}`, time: 1_000, changes: tx.changes() });
    };
    const on = (id: string, address: string): Task =>
      Task.fromPartial({ id, attachments: [{ networkId: "net1", ipv4: `${address}/24` }] });
    commit((tx) => tx.put("network", Network.fromPartial({ id: "net1" })));
    commit((tx) => {
      for (const i of [1, 2, 3, 4]) tx.put("task", on(`t${i}`, `10.0.0.${i}`));
    });
    const tx = state.begin();
    for (const id of ["t1", "t2", "t3"]) tx.delete("task", id);
    // The allocator hands a pinned address over like this.
    tx.delete("lease", "net1/10.0.0.3");
    tx.put("task", on("next", "10.0.0.3"));
    tx.put("task", { ...tx.get("task", "t4")!, slot: 7 });
    const parts = splitChanges(tx.changes(), 1, (changes) => bundlesOf(changes, state));
    expect(parts.map((part) => part.map(({ table, id }) => `${table}/${id}`).sort())).to.deep.equal([
      ["lease/net1/10.0.0.1", "task/t1"],
      ["lease/net1/10.0.0.2", "task/t2"],
      ["task/next", "task/t3"],
      ["task/t4"],
    ]);
    for (const changes of parts) {
      state.apply(state.index + 1, { id: `p${state.index}`, time: 2_000, changes });
      for (const i of [1, 2, 3, 4]) expect(state.addressHolder("net1", `10.0.0.${i}`), `${i}`).to.not.equal(undefined);
    }
    expect(state.addressHolder("net1", "10.0.0.3")).to.equal("task/next");
  });
});

for (const [mode, publishMode] of Object.entries({ ingress: PortMode.INGRESS, host: PortMode.HOST }))
  describe(`a task with a port in ${mode} mode that a rollback has kept`, () => {
    let leader: ReturnType<typeof setup>;
    let old: Task;
    const live = () => [...leader.state.all("task")].filter(isLive);
    beforeEach(async () => {
      leader = setup();
      const ports = [{ target: 80, published: 8080, protocol: PortProtocol.TCP, mode: publishMode }];
      const update = { parallelism: 1, order: UpdateOrder.START_FIRST };
      const spec = makeSpec("web", 1, { restart: { delayMs: 60_000 } }, { ports, update });
      leader.write((tx) => {
        const network = { annotations: { name: "ingress" }, driver: "overlay", ingress: true };
        tx.put("network", Network.fromPartial({ id: "mesh", spec: network, subnets: [{ subnet: "10.9.0.0/24" }] }));
        setSpec(tx, "web", spec);
      });
      leader.loop.start();
      await leader.clock.pass(1_000);
      leader.advance(TaskState.TASK_RUNNING);
      leader.write((tx) => setSpec(tx, "web", spec));
      await leader.clock.pass(10_000);
      [old] = live();
      expect(old.specVersion).to.equal(1);
    });
    afterEach(() => leader.loop.stop());

    it("leaves a drained node", async () => {
      leader.write((tx) => {
        const node = tx.get("node", old.nodeId);
        tx.put("node", { ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } });
      });
      await leader.clock.pass(1_000);
      expect(live()).to.have.length(2);
      leader.advance(TaskState.TASK_RUNNING);
      await leader.clock.pass(1_000);
      expect(live().map(({ nodeId }) => nodeId === old.nodeId)).to.deep.equal([false]);
    });

    it("is restarted by its policy, and not by an update", async () => {
      leader.advance(TaskState.TASK_FAILED);
      await leader.clock.pass(1_000);
      expect(live().map(({ desiredState }) => desiredState)).to.deep.equal([TaskState.TASK_READY]);
      expect(leader.state.get("service", "web").updateStatus).to.equal(undefined);
    });
  });
