// Replacements of tasks in networks without a free address, with the real leader loop.

import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { checkEvictions } from "#control-plane/operations/nodes/evictions.ts";
import { stopForVolume } from "#control-plane/orchestrator/reasons/volume.ts";
import { makeNetwork, makeNode, makeSpec, setSpec } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { createRoom } from "#control-plane/scheduler/replacement.ts";
import { withoutLength } from "#control-plane/state/keys.ts";
import { createState } from "#control-plane/state/state.ts";
import { putNode } from "#control-plane/state/testing/reported-records.ts";
import type { Tx } from "#control-plane/state/types.ts";
import type { Command } from "#proto/gen/store.ts";
import {
  Cluster,
  type DeepPartial,
  EndpointMode,
  NodeAvailability,
  PortConfig,
  PortMode,
  PortProtocol,
  RestartCondition,
  type ServiceSpec,
  Subnet,
  type Task,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { hasEnded, isAssigned, isLeaving, isLive, isRunning, observed } from "#proto/model/task.ts";
import { allocate } from "./allocate.ts";
import { checkPins } from "./pins.ts";

const NOWHERE = { placement: { constraints: ["node.hostname==none"] } };

/** Two nodes, and the networks `a` and `b` with six addresses each. No ended task is kept. */
const setup = (subnetsOfB: readonly Partial<Subnet>[] = [{ subnet: "10.2.0.0/29" }]) => {
  const [state, clock] = [createState(), createManualClock()];
  let made = 0;
  const newId = (): string => `id${String(made++).padStart(6, "0")}`;
  const propose = async (command: Command) => ({ result: state.apply(state.index + 1, command) });
  const replicated = { state, context: () => ({ now: clock.now(), newId }), notAlone: async () => {}, propose };
  const loop = createLeaderLoop({ replicated, clock, logger });
  const write = (change: (tx: Tx) => void): void => {
    const tx = state.begin();
    change(tx);
    expect(state.apply(state.index + 1, { id: newId(), time: clock.now(), changes: tx.changes() }).ok).to.equal(true);
  };
  const report = (task: Task, to: TaskState): void =>
    write((tx) => {
      const status = { ...task.status!, state: to, pid: 7, at: clock.now() };
      tx.put("task", { ...task, status, runningSince: to === TaskState.TASK_RUNNING ? clock.now() : undefined });
    });
  /** @param stops whether agents end the tasks that should stop */
  const run = async (seconds: number, stops = true): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      for (const task of [...state.all("task")].filter((each) => isAssigned(each) && !hasEnded(each))) {
        const next = isLeaving(task) ? TaskState.TASK_SHUTDOWN : task.desiredState;
        if (observed(task) < next && (stops || !isLeaving(task))) report(task, next);
      }
      await clock.pass(1_000);
    }
  };
  const deploy = (name: string, replicas: number, on: string, task: DeepPartial<ServiceSpec["task"]> = {}): void => {
    const networks = [...on].map((target) => ({ target }));
    const restart = { condition: RestartCondition.RESTART_ANY };
    const rest = { endpointMode: EndpointMode.DNSRR, update: { parallelism: 1 } };
    write((tx) => setSpec(tx, name, makeSpec(name, replicas, { networks, restart, ...task }, rest)));
  };
  write((tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c", spec: { taskHistory: 0 } }));
    for (const id of ["n1", "n2"]) putNode(tx, makeNode(id));
    for (const [id, subnets] of Object.entries({
      a: [{ subnet: "10.1.0.0/29" }, { subnet: "fd00:1::/64" }],
      b: subnetsOfB,
    }))
      tx.put("network", { ...makeNetwork(id), subnets: subnets.map((subnet) => Subnet.fromPartial(subnet)) });
  });
  loop.start();
  const running = (name = "web"): Task[] =>
    state
      .tasksOfService(name)
      .filter(isRunning)
      .sort((a, b) => a.slot - b.slot);
  const addresses = () => running().map(({ attachments: [first] }) => [first!.ipv4, first!.ipv6]);
  const holders = (name: string): number =>
    state.tasksOfService(name).filter((task) => task.attachments.length > 0).length;
  return { state, clock, loop, write, report, run, deploy, running, addresses, holders };
};
type Site = ReturnType<typeof setup>;

/** `web` has two replicas on `a`. Tasks that no node can take have the other addresses, and more of them wait. */
const crowded = async (...args: Parameters<typeof setup>): Promise<Site> => {
  const site = setup(...args);
  site.deploy("web", 2, "a");
  await site.run(40);
  site.deploy("crowd", 10, "a", NOWHERE);
  await site.run(1);
  expect([site.running().length, site.holders("crowd")]).to.deep.equal([2, 4]);
  return site;
};

const drain = ({ write }: Site, { nodeId }: Task): void =>
  write((tx) => {
    const node = tx.get("node", nodeId)!;
    tx.put("node", { ...node, spec: { ...node.spec!, availability: NodeAvailability.DRAIN } });
  });

describe("a slot in a full subnet", () => {
  const causes: Record<string, (site: Site, old: Task) => unknown> = {
    "an update": ({ deploy }) => deploy("web", 2, "a", { forceUpdate: 1 }),
    "a drain": drain,
    "a move to another node": ({ write }, old) =>
      write((tx) => tx.put("task", { ...old, moveTo: old.nodeId === "n1" ? "n2" : "n1" })),
    "a backup": ({ write, clock }, old) =>
      write((tx) =>
        stopForVolume(tx, { now: clock.now(), newId: () => "next" }, [old], { code: "backup", volume: "data" }),
      ),
    "a crash": ({ report }, old) => report(old, TaskState.TASK_FAILED),
    "the removal of its node": ({ write }, old) => write((tx) => tx.delete("node", old.nodeId)),
    "a crash that a busy new leader sees after the quarantine": async ({ loop, report, clock, deploy, state }, old) => {
      loop.stop();
      report(old, TaskState.TASK_FAILED);
      deploy("crowd", 600, "a", NOWHERE);
      state.restore(state.index, [...state.snapshot()]);
      await clock.pass(60_000);
      const tx = state.begin();
      allocate(tx, { now: clock.now(), newId: () => "" });
      expect(tx.count("lease"), "before the orchestrator has run").to.equal(2);
      loop.start();
    },
    "a drain with a change of the leader": async (site, old) => {
      drain(site, old);
      await site.run(1);
      site.loop.stop();
      await site.run(60);
      site.loop.start();
    },
  };
  for (const [cause, replace] of Object.entries(causes))
    it(`keeps its addresses after ${cause}`, async () => {
      const site = await crowded();
      const [before, old] = [site.addresses(), site.running()[0]!];
      await replace(site, old);
      await site.run(60);
      expect(site.addresses()).to.deep.equal(before);
      expect(site.running()[0]!.id).to.not.equal(old.id);
      expect(site.state.count("lease")).to.equal(0);
    });

  it("says why it waits with start-first, and goes on with stop-first", async () => {
    const site = await crowded();
    const { state, write, run, running } = site;
    const setOrder = (order: UpdateOrder): void =>
      write((tx) => {
        const service = tx.get("service", "web")!;
        tx.put("service", { ...service, spec: { ...service.spec!, update: { ...service.spec!.update!, order } } });
      });
    setOrder(UpdateOrder.START_FIRST);
    const old = running()[0]!;
    drain(site, old);
    expect(checkEvictions(state, state.get("node", old.nodeId)!, site.clock.now(), true).join()).to.match(
      /^web.1 keeps running .* no free IPv4/,
    );
    await run(30);
    const waiting = state.tasksOfService("web").find((task) => !isAssigned(task))!;
    expect(waiting.status!.error).to.include("--update-order stop-first");
    setOrder(UpdateOrder.STOP_FIRST);
    await run(30);
    expect(running().filter(({ nodeId }) => nodeId !== old.nodeId)).to.have.length(2);
  });

  it("gets another address while one is free", async () => {
    const { deploy, run, addresses, report, running } = setup();
    deploy("web", 1, "a");
    await run(5);
    report(running()[0]!, TaskState.TASK_FAILED);
    await run(5);
    expect(addresses()).to.deep.equal([["10.1.0.2/29", "fd00:1::2/64"]]);
  });

  it("gives its address up when it is scaled away, or leaves the network", async () => {
    const { deploy, run, holders } = await crowded();
    deploy("web", 1, "b");
    await run(30);
    expect(holders("crowd")).to.equal(6);
  });

  it("gives its address up when it is not restarted", async () => {
    const { deploy, run, holders, report, running } = await crowded();
    deploy("web", 2, "a", { restart: { condition: RestartCondition.RESTART_NONE } });
    await run(60);
    report(running()[0]!, TaskState.TASK_FAILED);
    await run(15);
    expect(holders("crowd")).to.equal(5);
  });

  it("keeps the address of an added network while its old task stops", async () => {
    const { state, deploy, run, running } = await crowded();
    deploy("rivals", 10, "b", NOWHERE);
    deploy("web", 2, "ab");
    await run(60, false);
    const waiting = state.tasksOfService("web").find((task) => isLive(task) && !isAssigned(task))!;
    expect(waiting.status!.error).to.equal(`network a: task ${waiting.name} still has the address for this task`);
    await run(30);
    expect(running().map(({ attachments }) => attachments.length)).to.have.members([2, 1]);
  });

  it("does not lose its address to a pin", async () => {
    const { state, report, running } = await crowded();
    const old = running()[0]!;
    report(old, TaskState.TASK_FAILED);
    const spec = makeSpec("pinned", 1, {
      networks: [{ target: "a", ipv4: [withoutLength(old.attachments[0]!.ipv4)] }],
    });
    expect(() => checkPins(state, spec, "")).to.throw("on network a is held by task web.1");
  });
});

describe("the room for a replacement's address", () => {
  const obstacles = ({ state, running }: Site, keepsOld = false) => {
    const room = createRoom(state);
    return running().map((task) => room.take(state.get("service", "web")!, task, { keepsOld }));
  };
  const kinds = (site: Site, keepsOld = false) => obstacles(site, keepsOld).map((obstacle) => obstacle?.kind);
  const withRivals = async (count: number, ...args: Parameters<typeof setup>): Promise<Site> => {
    const site = await crowded(...args);
    site.deploy("rivals", count, "b", NOWHERE);
    await site.run(1);
    return site;
  };

  it("is that of the old task, unless that keeps running", async () => {
    const site = await crowded();
    expect(kinds(site)).to.deep.equal([undefined, undefined]);
    expect(obstacles(site, true)[0]?.reason()).to.equal(
      "network a has no free IPv4 address for the replacement of web.1, which starts before the old task stops. " +
        "Add a subnet (tsctl network update --subnet-add SUBNET a), or scale services down",
    );
  });

  for (const [what, family, rivals, subnets] of [
    ["a subnet", 4, 5, [{ subnet: "10.2.0.0/29" }]],
    ["two subnets", 4, 7, [{ subnet: "10.2.0.0/29" }, { subnet: "10.3.0.0/30" }]],
    ["a range", 4, 3, [{ subnet: "10.2.0.0/24", range: "10.2.0.8/30", gateway: "10.2.0.1" }]],
    ["IPv6", 6, 3, [{ subnet: "10.2.0.0/24" }, { subnet: "fd00:2::/64", range: "fd00:2::8/126" }]],
  ] as const)
    it(`counts the last address of ${what} once`, async () => {
      const site = await withRivals(rivals, subnets);
      site.deploy("web", 2, "ab");
      expect(kinds(site)).to.deep.equal([undefined, "room"]);
      expect(obstacles(site)[1]!.reason()).to.contain(`network b has no free IPv${family} address`);
    });

  it("follows the changes of the state and of a transaction", async () => {
    const { state, deploy, run } = await crowded();
    const subnet = { key: "IPv4", isInside: (address: string) => address.startsWith("10.") };
    expect(state.countHeld("a", subnet)).to.equal(6);
    deploy("crowd", 0, "a", NOWHERE);
    await run(1);
    const tx = state.begin();
    for (const { id } of state.all("lease")) tx.delete("lease", id);
    expect([state.countHeld("a", subnet), tx.countHeld("a", subnet)]).to.deep.equal([6, 2]);
    await run(15);
    expect(state.countHeld("a", subnet)).to.equal(2);
  });

  it("leaves pinned addresses to their slots", async () => {
    const site = await withRivals(5);
    site.deploy("web", 2, "", { networks: [{ target: "b", ipv4: ["10.2.0.6"] }] });
    expect(kinds(site)).to.deep.equal([undefined, "room"]);
  });

  const publish = ({ write }: Site, task = {}): void =>
    write((tx) => {
      const network = tx.get("network", "b")!;
      tx.put("network", { ...network, spec: { ...network.spec!, ingress: true } });
      const ports = [
        PortConfig.fromPartial({ mode: PortMode.INGRESS, protocol: PortProtocol.TCP, published: 80, target: 80 }),
      ];
      const spec = tx.get("service", "web")!.spec!;
      setSpec(tx, "web", { ...spec, ports, task: { ...spec.task!, ...task } });
      tx.put("service", { ...tx.get("service", "web")!, ports });
    });

  it("includes the ingress network", async () => {
    const site = await withRivals(6);
    publish(site);
    expect(obstacles(site)[0]?.reason()).to.contain("network b has no free IPv4 address");
  });

  it("is not promised to two services in one pass", async () => {
    const { deploy, run, running } = await withRivals(5);
    deploy("api", 1, "");
    await run(40);
    deploy("web", 2, "b");
    deploy("api", 1, "b");
    await run(30);
    expect([running().length, running("api").length]).to.deep.equal([2, 1]);
  });

  it("lets an update wait for the end of a quarantine", async () => {
    const site = await withRivals(6);
    site.deploy("rivals", 4, "b", NOWHERE);
    await site.run(1);
    site.deploy("web", 2, "ab");
    await site.run(7);
    expect(kinds(site)).to.deep.equal(["passing", "passing"]);
    await site.run(60);
    expect(site.state.get("service", "web")!.updateStatus!.state).to.equal(UpdateState.UPDATE_COMPLETED);
  });

  it("pauses an update with all tasks running, until addresses are free", async () => {
    const { state, deploy, run, running } = await withRivals(6);
    const progress = () => [state.get("service", "web")!.updateStatus!.state, running().length];
    deploy("web", 2, "ab");
    await run(30);
    expect(progress()).to.deep.equal([UpdateState.UPDATE_PAUSED, 2]);
    deploy("rivals", 4, "b", NOWHERE);
    await run(60);
    expect(progress()).to.deep.equal([UpdateState.UPDATE_COMPLETED, 2]);
  });

  const additions: Record<string, (site: Site) => void> = {
    "a network": ({ deploy }) => deploy("web", 2, "ab"),
    "a port": publish,
    "a port and other settings": (site) => publish(site, { forceUpdate: 1 }),
  };
  const crash = ({ report }: Site, task: Task): void => report(task, TaskState.TASK_FAILED);
  for (const [addition, update] of Object.entries(additions))
    for (const [event, replace] of Object.entries({ crash, drain }))
      for (const seconds of [1, 60])
        it(`keeps the former version through a ${event}, ${seconds} s after an update has added ${addition}`, async () => {
          const site = await withRivals(6);
          const networks = () => site.running().map(({ attachments }) => attachments.length);
          update(site);
          await site.run(seconds);
          replace(site, site.running()[0]!);
          await site.run(60);
          expect(networks()).to.deep.equal([1, 1]);
          expect(site.state.get("service", "web")!.updateStatus!.state).to.equal(UpdateState.UPDATE_PAUSED);
          site.deploy("rivals", 0, "b", NOWHERE);
          await site.run(60);
          expect(networks()).to.deep.equal([2, 2]);
        });

  it("is not needed to update a slot that waits for such an address anyway", async () => {
    const { state, deploy, run } = await crowded();
    deploy("crowd", 10, "a");
    await run(30);
    expect(state.tasksOfService("crowd").map(({ specVersion }) => specVersion)).to.deep.equal(Array(10).fill(2));
  });

  it("wakes an update when an address is no longer pinned", async () => {
    const { deploy, run, running, clock } = await withRivals(5);
    deploy("pinning", 0, "", { networks: [{ target: "b", ipv4: ["10.2.0.6"] }] });
    deploy("web", 2, "ab");
    await run(1);
    expect(running()).to.have.length(2);
    deploy("pinning", 0, "");
    await clock.pass(1);
    expect(running()).to.have.length(1);
  });
});
