// The faults that simulated operators meet. All but crashes and the loss of a host spare the data path.

import type { Random } from "#base/random.ts";
import { closePort, freeze, hangDisk, type Repair } from "#test-cluster/simulators/control-plane/control-faults.ts";
import type { SimHost } from "#test-cluster/simulators/control-plane/host.ts";
import type { SimManager } from "#test-cluster/simulators/control-plane/manager.ts";
import type { QuietCluster } from "#test-cluster/simulators/control-plane/quiet-cluster.ts";
import { between, pick } from "#test-cluster/simulators/kit/draw.ts";
import type { Action } from "#test-cluster/simulators/operators/actions.ts";
import type { Shop } from "#test-cluster/simulators/operators/shop.ts";

export type Fault = {
  readonly text: string;
  readonly ms: number;
  begin(): Repair;
  /** What an operator does about it after `ms`. The repair follows when that has ended. */
  readonly reaction?: Action;
};

const NO_REPAIR: Repair = () => {};

export const powerLoss = (cluster: QuietCluster, worker: SimHost, ms: number): Fault => ({
  text: `${worker.name} has no power`,
  ms,
  begin: () => (worker.alive ? cluster.powerOff(worker.name) : NO_REPAIR),
});

/** The tasks have `ms` to move. The host is then off for as long. */
export const shutdown = (cluster: QuietCluster, worker: SimHost, ms: number): Fault => ({
  text: `${worker.name} shuts down`,
  ms: 2 * ms,
  begin: () => {
    let powerOn = NO_REPAIR;
    worker.beginShutdown();
    cluster.time.after(ms, cluster.time.world, () => {
      powerOn = powerLoss(cluster, worker, ms).begin();
    });
    return () => powerOn();
  },
});

export const stallStarts = ({ hosts, time }: QuietCluster, ms: number): Fault => ({
  text: "new containers don't become healthy",
  ms,
  begin: () => {
    for (const host of hosts) host.stalledUntil = time.now + ms;
    return NO_REPAIR;
  },
});

export const crash = (shop: Shop, service: string, slot: number): Fault => ({
  text: `${service}.${slot} crashes`,
  ms: 0,
  begin: () => {
    for (const { task, exit } of shop.running(service)) if (task.slot === slot) exit(1);
    return NO_REPAIR;
  },
});

export const drawFault = (random: Random, cluster: QuietCluster): Fault => {
  const { world, net, hosts, managers, nemesis } = cluster;
  const servers = managers.map(({ host }) => host);
  const workers = hosts.filter(({ name }) => !servers.includes(name));
  const host = pick(random, hosts);
  const worker = pick(random, workers);
  const clients = pick(random, [[worker], workers]).map(({ name }) => name);
  const directions = pick(random, ["both", "requests", "answers"] as const);
  const ms = pick(random, [between(random, 500, 5_000), between(random, 15_000, 50_000)]);
  const leader = (): SimManager => cluster.leader ?? managers[0]!;
  const kill = (target: SimHost | SimManager): Repair => {
    target.crash("crashes");
    return () => nemesis.startLater(target, 0);
  };
  const outage = powerLoss(cluster, worker, ms);
  const powerOff = outage.begin;
  const reaction = { line: `node rm --force ${worker.name}`, removes: worker };
  const rejoin = {
    text: `${worker.name} has no power, and joins again after its removal`,
    ms,
    begin: powerOff,
    reaction,
  };
  // The application needs two nodes.
  const mayStayOff = worker === workers[0];
  const loseForGood = (): Repair => {
    powerOff();
    return NO_REPAIR;
  };
  const resetCommands = (): Repair => {
    net.reset(({ caller }) => caller.peer === undefined);
    return NO_REPAIR;
  };
  return pick(random, [
    {
      text: `the managers' port is closed for ${clients} (${directions})`,
      ms,
      begin: () => closePort(world, clients, servers, directions),
    },
    { text: `the agent of ${host.name} is frozen`, ms, begin: () => freeze(world, [host]) },
    { text: `the agent of ${host.name} is killed`, ms, begin: () => kill(host) },
    { text: "the leader is frozen", ms, begin: () => freeze(world, [leader()]) },
    { text: "the leader is killed", ms, begin: () => kill(leader()) },
    { text: "the leader's disk hangs", ms, begin: () => hangDisk(world, leader()) },
    { text: "the connections of tsctl are reset", ms: 0, begin: resetCommands },
    outage,
    rejoin,
    mayStayOff ? { text: `${worker.name} is lost for good`, ms, begin: loseForGood, reaction } : rejoin,
  ] satisfies Fault[]);
};
