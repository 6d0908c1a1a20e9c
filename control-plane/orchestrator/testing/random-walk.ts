// Random walks over a fake cluster for tests: random actions of users, nodes and agents, and random steps of time. The
// leader runs in between and processes only dirty services, as in production.
import * as ops from "#control-plane/operations/index.ts";
import type { StateBatch } from "#control-plane/state/types.ts";
import {
  FailureAction,
  type Network,
  NetworkAttachment,
  NodeAvailability,
  NodeState,
  PortConfig,
  PortMode,
  RestartCondition,
  ServiceMode,
  SharedFile,
  Task,
  TaskState,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { hasEnded, isRunning, isWanted } from "#proto/model/task.ts";
import {
  createFakeCluster,
  type FakeCluster,
  makeKey,
  makeNetwork,
  makeNode,
  makeSpec,
  setSpec,
} from "./fake-cluster.ts";

export const WALK_NODES = 4;
/** "agent" is a global service. */
const SERVICES = ["web", "db", "agent"];
export const WALK_NETWORKS = ["net1", "net2"];
/** Configs that services use. */
const WALK_FILES = ["file1", "file2"];

const FAILURE_ACTIONS = [FailureAction.FAILURE_PAUSE, FailureAction.FAILURE_CONTINUE, FailureAction.FAILURE_ROLLBACK];

/** Restart policies with which a slot can finish for good. */
const FINISHING_POLICIES = [
  { condition: RestartCondition.RESTART_ANY },
  { condition: RestartCondition.RESTART_ANY, maxAttempts: 1 },
  { condition: RestartCondition.RESTART_ON_FAILURE },
  { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 2 },
  { condition: RestartCondition.RESTART_NONE },
];

export type Walk = {
  readonly cluster: FakeCluster;
  /** Performs one random action. */
  act(): void;
  /** Runs the leader once over what has changed since its last run. */
  runLeader(): void;
  /** Repairs all nodes, stops failures, and runs leader and agents until nothing changes and no timer is left. */
  settle(): void;
};

/** @param jobs also use restart policies with which tasks can finish for good */
export const createWalk = (
  seed: number,
  onBatch: (batch: StateBatch, cluster: FakeCluster) => void = () => {},
  { jobs = false } = {},
): Walk => {
  const services = new Set<string>();
  const nodes = new Set<string>();
  let clusterOf: FakeCluster | undefined;
  const cluster = createFakeCluster(seed, WALK_NODES, (batch) => {
    for (const event of batch.events) {
      if (event.table === "service") services.add(event.object.id);
      if (event.table === "node") nodes.add(event.object.id);
      if (event.table === "task") services.add(event.object.serviceId);
    }
    if (clusterOf !== undefined) onBatch(batch, clusterOf);
  });
  clusterOf = cluster;
  const { random, state } = cluster;
  const pick = <T>(list: readonly T[]): T => list[random.int(list.length)] as T;
  let failing = 0;
  let wakeAt: number | undefined;
  cluster.fate = () => (random.float() < failing ? pick(["fail", "complete", "reject"] as const) : "run");
  cluster.commit((tx) => {
    for (const id of WALK_FILES)
      tx.put("file", SharedFile.fromPartial({ id, spec: { annotations: { name: id }, data: Buffer.from(id) } }));
    const [plain, encrypted] = WALK_NETWORKS.map(makeNetwork) as [Network, Network];
    tx.put("network", plain);
    tx.put("network", { ...encrypted, spec: { ...encrypted.spec!, options: { encrypted: "aes-gcm-128" } } });
  });

  /** The first network is the ingress network from time to time. */
  const changeIngress = (): void => {
    const id = WALK_NETWORKS[0]!;
    const { spec, ...network } = makeNetwork(id);
    const ingress = !state.get("network", id)?.spec?.ingress;
    cluster.commit((tx) => tx.delete("network", id));
    cluster.commit((tx) => tx.put("network", { ...network, spec: { ...spec!, ingress } }));
  };

  const deploy = (): void => {
    const id = pick(SERVICES);
    if (state.get("service", id)?.pendingDelete) return;
    const networks = WALK_NETWORKS.filter(() => random.int(2) === 0).map((target) => ({ target }));
    const order = id === "web" ? UpdateOrder.STOP_FIRST : UpdateOrder.START_FIRST;
    const update = { parallelism: random.int(3), order, monitorMs: 1000, failureAction: pick(FAILURE_ACTIONS) };
    const always = { condition: RestartCondition.RESTART_ANY, delayMs: random.int(2) * 500 };
    const restart = jobs ? { ...always, ...pick(FINISHING_POLICIES) } : always;
    const configs = WALK_FILES.filter(() => random.int(4) === 0).map((file) => ({ id: file, name: file }));
    const container = { image: "localhost/web:1", env: { v: String(random.int(3)) }, configs };
    const isGlobal = id === "agent";
    const serviceMode = isGlobal ? ServiceMode.GLOBAL : ServiceMode.REPLICATED;
    const replicas = isGlobal ? 0 : random.int(7);
    const rest = { update, rollback: update, serviceMode, silentNodeMs: replicas % 2 === 0 ? 1_000 : undefined };
    const spec = makeSpec(id, replicas, { networks, restart, container }, rest);
    cluster.commit((tx) => {
      setSpec(tx, id, spec);
      const published = [...id].reduce((sum, c) => sum + c.charCodeAt(0), 8000 + random.int(2));
      const ports = random.int(2) === 0 ? [] : [PortConfig.fromPartial({ mode: PortMode.INGRESS, published })];
      tx.put("service", { ...tx.get("service", id)!, ports });
    });
  };

  const changeNode = (): void => {
    const id = `n${1 + random.int(WALK_NODES)}`;
    const node = state.get("node", id);
    cluster.commit((tx) => {
      if (node === undefined) return tx.put("node", makeNode(id));
      if (random.int(6) === 0) return tx.delete("node", id);
      const up = pick([NodeState.NODE_READY, NodeState.NODE_DOWN, NodeState.NODE_STATE_UNKNOWN]);
      const availability = pick([NodeAvailability.ACTIVE, NodeAvailability.PAUSE, NodeAvailability.DRAIN]);
      const addr = pick([node.status?.addr ?? "", "192.0.2.77"]);
      const silentTasks = tx.tasksOfNode(id).flatMap((task) => (task.slot === 2 ? task.id : []));
      const found = {
        hostAnswers: true,
        silentTasks,
        staleTasks: [],
        heardAt: 0,
        widespread: state.index % 3 === 0,
        since: cluster.now,
      };
      const silence = up === NodeState.NODE_DOWN && state.index % 2 === 0 ? found : undefined;
      const status = { state: up, message: "", addr, since: cluster.now, left: false, silence };
      const description = { ...node.description!, encryptionKeys: [makeKey(1, cluster.now % 3)] };
      const isLimited = availability === NodeAvailability.DRAIN && random.int(2) === 0;
      const drainDeadline = isLimited ? cluster.now + random.int(3000) : 0;
      return tx.put("node", { ...node, status, description, drainDeadline, spec: { ...node.spec!, availability } });
    });
  };

  /** Creates, stops or removes a standalone container. */
  const changeContainer = (): void => {
    const name = pick(["box", "tub"]);
    const [known] = state.containersByName(name);
    cluster.commit((tx) => {
      if (known === undefined) {
        const { task: spec } = makeSpec(name, 1, { networks: [{ target: pick(WALK_NETWORKS) }] });
        tx.put("task", Task.fromPartial({ id: cluster.ctx.newId(), name, spec: spec!, desiredState: 512 }));
      } else if (hasEnded(known) || known.nodeId === "") tx.delete("task", known.id);
      else if (isWanted(known))
        tx.put("task", { ...known, desiredState: pick([TaskState.TASK_SHUTDOWN, 800] as const) });
    });
  };

  /** Connects a running task to a network, or disconnects it. */
  const changeConnection = (): void => {
    const task = pick([...state.all("task")].filter(isRunning));
    const networkId = pick(WALK_NETWORKS);
    if (task === undefined) return;
    const others = task.attachments.filter((a) => a.networkId !== networkId);
    const ipv4 = `10.9.${random.int(256)}.${random.int(256)}/16`;
    if (state.addressHolder(networkId, ipv4.split("/")[0]!) !== undefined) return;
    const added = others.length < task.attachments.length ? [] : [NetworkAttachment.fromPartial({ networkId, ipv4 })];
    cluster.commit((tx) => tx.put("task", { ...task, attachments: [...others, ...added] }));
  };

  const removeService = (): void => {
    const service = state.get("service", pick(SERVICES));
    if (service !== undefined) cluster.commit((tx) => tx.put("service", { ...service, pendingDelete: true }));
  };

  const rebalance = (): void => {
    const { moves } = ops.rebalance(state, cluster.now);
    cluster.commit((tx) => ops.beginMoves(tx, moves));
  };

  const runLeader = (): void => {
    if (wakeAt !== undefined && wakeAt <= cluster.now) for (const id of ["", ...SERVICES]) services.add(id);
    const dirty = { services: [...services], nodes: [...nodes] };
    services.clear();
    nodes.clear();
    // The write limit of a run must not change the result.
    const limits = random.int(2) === 0 ? { writes: 1 + random.int(5), tasks: 1 + random.int(10) } : undefined;
    const { wakeAt: next, postponed } = cluster.control(dirty, limits);
    for (const id of postponed) services.add(id);
    // This run may not have covered all services, so an earlier timer remains valid.
    wakeAt = wakeAt === undefined || wakeAt <= cluster.now ? next : Math.min(wakeAt, next ?? wakeAt);
  };

  return {
    cluster,
    runLeader,
    act: () => {
      const dice = random.int(100);
      if (dice < 4) deploy();
      else if (dice < 8) changeNode();
      else if (dice < 9) removeService();
      else if (dice < 10) changeIngress();
      else if (dice < 11) changeContainer();
      else if (dice < 12) changeConnection();
      else if (dice < 14) failing = random.int(3) * 0.1;
      else if (dice < 18) cluster.now += random.int(1500);
      else if (dice < 20) rebalance();
      else if (dice < 50) runLeader();
      else cluster.agentStep();
    },
    settle: () => {
      failing = 0;
      cluster.commit((tx) => {
        for (let i = 1; i <= WALK_NODES; i++) {
          const node = tx.get("node", `n${i}`);
          tx.put("node", { ...makeNode(`n${i}`), meta: node?.meta });
        }
      });
      for (let quiet = 0; quiet < 3;) {
        const before = state.index;
        runLeader();
        cluster.agentStep();
        if (state.index !== before || services.size > 0) quiet = 0;
        else if (wakeAt !== undefined && wakeAt > cluster.now) cluster.now = wakeAt;
        else quiet++;
      }
    },
  };
};
