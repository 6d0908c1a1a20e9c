// A simulated cluster for tests: the real state and controllers, agents that advance their tasks in random order, and a
// manual clock. It checks after every command that no state of a task goes backwards.

import { assert } from "#base/assert.ts";
import type { Random } from "#base/random.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { setJudgement } from "#control-plane/orchestrator/rollout/judgement.ts";
import { schedule } from "#control-plane/scheduler/schedule.ts";
import { createState } from "#control-plane/state/state.ts";
import { reportRecords } from "#control-plane/state/testing/reported-records.ts";
import type { State, StateBatch, Tx, WriteContext } from "#control-plane/state/types.ts";
import { Judgement } from "#proto/gen/traffic.ts";
import {
  Cluster,
  type DeepPartial,
  type EncryptionKey,
  Network,
  NetworkAttachment,
  Node,
  NodeAvailability,
  NodeState,
  Service,
  ServiceSpec,
  type Task,
  type TaskSpec,
  TaskState,
  TaskStatus,
} from "#proto/gen/types.ts";
import { isLost } from "#proto/model/node.ts";
import { shownStatusOf } from "#proto/model/service.ts";
import { hasEnded, isStandalone, observed } from "#proto/model/task.ts";
import { type Dirty, type Limits, orchestrate } from "../orchestrate.ts";

export type FakeCluster = {
  readonly state: State;
  readonly random: Random;
  readonly ctx: WriteContext;
  now: number;
  /** How a task behaves once it is started. With "hang" it stays STARTING. The default is "run". */
  fate(task: Task): "run" | "fail" | "complete" | "reject" | "hang";
  commit(write: (tx: Tx) => void): void;
  /** Runs the leader's controllers once, over everything or only over `dirty`. */
  control(dirty?: Dirty, limits?: Limits): { readonly wakeAt?: number; readonly postponed: readonly string[] };
  /** A random agent advances one of its tasks by one state. Returns false if no agent has anything to do. */
  agentStep(): boolean;
  /** Runs the leader and the agents until nothing changes, including timers that expire within `forMs`. */
  settle(forMs?: number): void;
  tasks(serviceId?: string): Task[];
};

const EMPTY = TaskStatus.fromPartial({});

const STATES_TO_RUNNING: readonly TaskState[] = [
  TaskState.TASK_ASSIGNED,
  TaskState.TASK_ACCEPTED,
  TaskState.TASK_PREPARING,
  TaskState.TASK_READY,
  TaskState.TASK_STARTING,
  TaskState.TASK_RUNNING,
];

/** The public key of a node for encrypted networks. `seed` makes it differ from others. */
export const makeKey = (epoch: number, seed = 0): EncryptionKey => ({
  epoch,
  publicKey: Buffer.alloc(32, seed),
  spiSalt: Buffer.alloc(16, seed),
  worn: false,
  behindNat: false,
});

/** A ready node with 8 CPUs, 16 GB of memory, the image localhost/web:1 and a key for encrypted networks. */
export const makeNode = (id: string, fields: DeepPartial<Node> = {}): Node =>
  Node.fromPartial({
    id,
    spec: { availability: NodeAvailability.ACTIVE },
    description: {
      hostname: id,
      os: "linux",
      resources: { nanoCpus: 8e9, memoryBytes: 16e9 },
      images: [{ digest: "sha256:web", names: ["localhost/web:1"] }],
      encryptionKeys: [makeKey(1)],
    },
    status: { state: NodeState.NODE_READY, addr: `192.0.2.${id.replace(/\D/g, "") || 1}` },
    ...fields,
  });

export const makeSpec = (
  name: string,
  replicas: number,
  task: DeepPartial<TaskSpec> = {},
  rest: DeepPartial<ServiceSpec> = {},
): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas,
    task: { container: { image: "localhost/web:1" }, ...task },
    ...rest,
  });

/** Replaces the spec like an update by the user: the version grows, and the status of an earlier update is cleared. */
export const setSpec = (tx: Tx, id: string, spec: ServiceSpec): void => {
  const old = tx.get("service", id);
  const blank = Service.fromPartial({ id });
  tx.put("service", {
    ...(old ?? blank),
    spec,
    previousSpec: old?.spec,
    specVersion: (old?.specVersion ?? 0) + 1,
    updateStatus: undefined,
  });
};

export const makeNetwork = (id: string): Network =>
  Network.fromPartial({
    id,
    spec: { annotations: { name: id }, driver: "overlay" },
    vni: 4096 + id.charCodeAt(id.length - 1),
  });

/** @param onBatch called after each command */
export const createFakeCluster = (
  seed: number,
  nodes: number,
  onBatch: (batch: StateBatch) => void = () => {},
): FakeCluster => {
  const state = createState();
  const random = seededRandom(seed);
  let address = 1;
  let made = 0;
  const reported = new Map<string, TaskState>();

  state.watch((batch) => {
    for (const event of batch.events) {
      if (event.table !== "task" || event.action === "remove") continue;
      const task: Task = event.object;
      // Nodes restart standalone containers, and count their restarts of other tasks.
      const isBack = !isStandalone(task) && !task.status?.restarts && observed(task) < (reported.get(task.id) ?? 0);
      assert(!isBack, `${task.name}: the state went back`);
      const least = event.previous?.revocable ? TaskState.TASK_RUNNING : (event.previous?.desiredState ?? 0);
      assert(task.desiredState >= least, `${task.name}: the desired state went back`);
      assert(
        event.previous === undefined || event.previous.nodeId === "" || event.previous.nodeId === task.nodeId,
        "moved",
      );
      reported.set(task.id, observed(task));
    }
    onBatch(batch);
  });

  /** A simple replacement for the allocator, without subnets. */
  const allocate = (tx: Tx): void => {
    for (const task of [...tx.all("task")]) {
      if (observed(task) !== TaskState.TASK_NEW) continue;
      const attachments = (task.spec?.networks ?? []).map(({ target }) => {
        const ipv4 = `10.0.${(address >> 8) & 255}.${address & 255}/16`;
        address++;
        return NetworkAttachment.fromPartial({ networkId: target, ipv4 });
      });
      tx.put("task", { ...task, attachments, status: { ...EMPTY, at: cluster.now, state: TaskState.TASK_PENDING } });
    }
  };

  const next = (task: Task): TaskState | undefined => {
    const state = observed(task);
    if (task.desiredState > TaskState.TASK_RUNNING)
      return task.desiredState === TaskState.TASK_COMPLETE ? undefined : TaskState.TASK_SHUTDOWN;
    const fate = cluster.fate(task);
    if (state === TaskState.TASK_PREPARING && fate === "reject") return TaskState.TASK_REJECTED;
    if (state === TaskState.TASK_STARTING && fate === "hang") return undefined;
    if (state === TaskState.TASK_RUNNING) {
      if (fate === "fail") return TaskState.TASK_FAILED;
      return fate === "complete" ? TaskState.TASK_COMPLETE : undefined;
    }
    const after = STATES_TO_RUNNING[STATES_TO_RUNNING.indexOf(state) + 1];
    return after !== undefined && after <= task.desiredState ? after : undefined;
  };

  /** No task gets requests, so each rollout passes. */
  const passRequests = (): boolean => {
    const due = [...state.all("service")].find((each) => shownStatusOf(each)?.judgement === Judgement.JUDGEMENT_DUE);
    if (due) cluster.commit((tx) => setJudgement(tx, due, Judgement.JUDGEMENT_PASSED));
    return due !== undefined;
  };

  const cluster: FakeCluster = {
    state,
    random,
    now: 1_000_000,
    ctx: {
      get now() {
        return cluster.now;
      },
      // Ids ascend, because `byAge` uses them to order tasks that were created in the same millisecond.
      newId: () => `id${String(made++).padStart(6, "0")}`,
    },
    fate: () => "run",
    commit: (write) => {
      const tx = state.begin();
      write(tx);
      for (const { object } of tx.changes()) {
        const stored = object?.object;
        if (stored?.$case === "node") reportRecords(tx, stored.value, state.get("node", stored.value.id));
      }
      const changes = tx.changes();
      if (changes.length === 0) return;
      const result = state.apply(state.index + 1, { id: cluster.ctx.newId(), time: cluster.now, changes });
      assert(result.ok, `refused: ${JSON.stringify(result)}`);
    },
    control: (dirty = "all", limits) => {
      let wakeAt: number | undefined;
      let postponed: readonly string[] = [];
      cluster.commit((tx) => {
        ({ wakeAt, postponed } = orchestrate(tx, cluster.ctx, dirty, limits));
        allocate(tx);
        schedule(tx, cluster.ctx, { tasks: [...tx.all("task")].map((task) => task.id) });
      });
      return { postponed, ...(wakeAt === undefined ? {} : { wakeAt }) };
    },
    agentStep: () => {
      const able = [...state.all("task")].flatMap((task) => {
        if (task.nodeId === "" || hasEnded(task) || isLost(state.get("node", task.nodeId))) return [];
        const after = next(task);
        return after === undefined ? [] : [{ task, after }];
      });
      const chosen = able[random.int(Math.max(able.length, 1))];
      if (chosen === undefined) return passRequests();
      const { task, after } = chosen;
      const pid = after === TaskState.TASK_RUNNING ? 1 : 0;
      const status = { ...EMPTY, at: cluster.now, state: after, pid };
      cluster.commit((tx) => tx.put("task", { ...task, status, runningSince: pid ? cluster.now : undefined }));
      return true;
    },
    settle: (forMs = 0) => {
      const until = cluster.now + forMs;
      for (let steps = 0; ; steps++) {
        assert(steps < 20_000, "it settles");
        const before = state.index;
        const { wakeAt } = cluster.control();
        const stepped = cluster.agentStep();
        if (stepped || state.index !== before) continue;
        if (wakeAt === undefined || wakeAt > until) break;
        cluster.now = Math.max(wakeAt, cluster.now + 1);
      }
      cluster.now = Math.max(cluster.now, until);
    },
    tasks: (serviceId = "web") => [...state.tasksOfService(serviceId)],
  };

  cluster.commit((tx) => {
    tx.put("cluster", Cluster.fromPartial({ id: "c", spec: { taskHistory: 5 } }));
    for (let i = 1; i <= nodes; i++) tx.put("node", makeNode(`n${i}`));
  });
  return cluster;
};
