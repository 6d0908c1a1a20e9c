// A leader without disk and network, for measuring its own work. It has the real control loops and the real dispatcher
// with a session for each node. Time is virtual, so only computing counts.
import { GCProfiler } from "node:v8";
import { TswarmError } from "#base/errors.ts";
import { newId } from "#base/ids.ts";
import { silentLogger } from "#base/log.ts";
import { createQueue, type Queue } from "#base/queue.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createLeaderLoop } from "#control-plane/controllers/leader-loop.ts";
import { createDispatcher } from "#control-plane/nodes/dispatcher/dispatcher.ts";
import { encodeManagerMessage } from "#control-plane/nodes/dispatcher/encode-views.ts";
import { createSilentNodes } from "#control-plane/nodes/dispatcher/silent-nodes.ts";
import { createRefusals } from "#control-plane/nodes/identity/refusals.ts";
import { applyNodeSession, initCluster, registerNode } from "#control-plane/operations/index.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState, type ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { AgentMessage, TaskStatusUpdate } from "#proto/gen/dispatcher.ts";
import { ClusterSpec, NodeDescription, NodeRole, type Task, TaskState, TaskStatus } from "#proto/gen/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

export type Cost = {
  /** CPU time until the leader has nothing left to do, in ms. */
  readonly ms: number;
  /** CPU time of the longest turn of its event loop, in ms. */
  readonly longestTurnMs: number;
  /**
   * The same without the pauses of the garbage collector. It is an upper bound: V8 reports the pauses in elapsed time, and
   * not the steps of incremental marking.
   */
  readonly longestWorkMs: number;
  /** The size of all messages to the nodes. */
  readonly sentBytes: number;
};

export const IMAGE = "localhost/app:1";
/** Nodes send no heartbeats, so none may be due. */
const HEARTBEAT_MS = 365 * 86_400_000;
/** The messages of this many nodes arrive in one turn of the event loop. */
const NODES_PER_TURN = 50;
/** After a change, the timers of this time are run: everything except the end of address quarantines. */
const FOLLOW_UP_MS = 2_000;
const QUARANTINE_MS = 12_000;

const nextTurn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
const cpuMs = (): number => {
  // Linux brings the time of the running thread up to date only when that of the whole process is read.
  process.cpuUsage();
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1_000;
};

/** Virtual time. All callbacks that are due at the same time run in one turn of the event loop, as in Node.js. */
const createTurns = () => {
  let now = 1_700_000_000_000;
  const due = new Map<number, Set<() => void>>();
  const measured = { ms: 0, longestTurnMs: 0, longestWorkMs: 0 };
  const collections = new GCProfiler();
  const clock = {
    now: () => now,
    monotonic: () => now,
    after: (ms: number, callback: () => void) => {
      const at = now + Math.max(ms, 0);
      const entry = () => callback();
      const callbacks = due.get(at) ?? new Set();
      due.set(at, callbacks.add(entry));
      return () => void callbacks.delete(entry);
    },
  };
  const turn = async (work: () => void): Promise<void> => {
    collections.start();
    const began = performance.now();
    const before = cpuMs();
    work();
    await nextTurn();
    const ms = cpuMs() - before;
    const elapsedMs = performance.now() - began;
    const pausedMs = collections.stop().statistics.reduce((sum, { cost }) => sum + cost / 1_000, 0);
    measured.longestWorkMs = Math.max(measured.longestWorkMs, Math.min(ms, elapsedMs - pausedMs));
    measured.ms += ms;
    measured.longestTurnMs = Math.max(measured.longestTurnMs, ms);
  };
  return {
    clock,
    measured,
    turn,
    /** Runs everything that is due within `ms`. */
    async pass(ms: number): Promise<void> {
      const until = now + ms;
      for (let at = Math.min(...due.keys()); at <= until; at = Math.min(...due.keys())) {
        const callbacks = due.get(at)!;
        due.delete(at);
        now = at;
        if (callbacks.size > 0)
          await turn(() => {
            for (const callback of callbacks) callback();
          });
      }
      now = until;
    },
  };
};

/**
 * Creates a leader of a cluster of `count` nodes.
 * @param hasAgents if false, the nodes are ready although no agent is connected, so only the leader's decisions are measured
 */
export const createLeader = async (count: number, hasAgents = true) => {
  const random = seededRandom(1);
  const { clock, measured, turn, pass } = createTurns();
  const replicated = createReplicatedState(createState(), clock, random);
  const { state } = replicated;
  replicated.attach({
    ...createMemoryLog(replicated.machine),
    async propose(data) {
      // The answers of the other managers arrive in a later turn.
      await new Promise<void>((resolve) => void clock.after(0, resolve));
      const index = state.index + 1;
      replicated.machine.apply([{ kind: "entry", index, term: 1, data }]);
      return index;
    },
  });
  const logger = silentLogger;
  const refusals = createRefusals(clock, logger);
  const dispatcher = createDispatcher({
    replicated,
    clock,
    logger,
    newId: () => newId(random),
    managers: () => [],
    leaderAddr: () => "",
    refusals,
  });
  const loop = createLeaderLoop({ replicated, clock, logger });
  const silentNodes = createSilentNodes(replicated, clock, logger);
  const nodeIds: string[] = [];
  const agents = new Map<string, Queue<AgentMessage>>();
  let sentBytes = 0;
  let reports = 0;

  const runSession = async (nodeId: string, address: string, description: NodeDescription): Promise<void> => {
    const messages = createQueue<AgentMessage>();
    agents.set(nodeId, messages);
    messages.push({ message: { $case: "start", value: { description, addr: address, statuses: [] } } });
    const peer = { nodeId, clusterId: "c", role: "worker" } as const;
    const context: RpcContext = { peer, address: `${address}:1`, signal: new AbortController().signal, reset() {} };
    for await (const message of dispatcher.handlers.session(messages, context)) {
      sentBytes += encodeManagerMessage(message).length;
      if (message.message?.$case !== "assignments") continue;
      const { sequence } = message.message.value;
      messages.push({ message: { $case: "applied", value: { sequence } } });
    }
  };

  const openSession = (...node: Parameters<typeof runSession>): void =>
    void runSession(...node).catch((error) => {
      if (TswarmError.from(error).code !== "not_leader") throw error;
    });

  const join = async (): Promise<void> => {
    const n = nodeIds.length;
    const id = newId(random);
    const [hostname, addr] = [`host${n}`, `192.168.${n >> 8}.${n & 255}`];
    const images = [{ digest: `sha256:${"0".repeat(64)}`, names: [IMAGE] }];
    const resources = { nanoCpus: 64e9, memoryBytes: 256e9 };
    const description = NodeDescription.fromPartial({ hostname, os: "linux", resources, images });
    const role = n === 0 ? NodeRole.MANAGER : NodeRole.WORKER;
    nodeIds.push(id);
    await replicated.write((tx, ctx) => registerNode(tx, ctx, { id, hostname, role, addr }));
    if (hasAgents) openSession(id, addr, description);
    else await replicated.write((tx, ctx) => applyNodeSession(tx, ctx, id, { description, addr }));
  };

  /** Reports a new state of tasks of one node. */
  const report = (nodeId: string, tasks: readonly Task[], to: TaskState): void => {
    const updates = tasks.map((task): TaskStatusUpdate => {
      const status = TaskStatus.fromPartial({ state: to, at: clock.now(), message: `report ${reports}`, pid: 1 });
      return { taskId: task.id, status, addresses: [] };
    });
    agents.get(nodeId)!.push({ message: { $case: "statuses", value: { sequence: ++reports, updates } } });
  };

  /** Lets the agents report the desired state of all tasks as reached, until no task has to change. */
  const runAgents = async (): Promise<void> => {
    for (let busy = true; busy; await pass(FOLLOW_UP_MS)) {
      busy = false;
      for (const [i, nodeId] of [...agents.keys()].entries()) {
        if (i % NODES_PER_TURN === 0) await turn(() => {});
        const tasks = state.tasksOfNode(nodeId).filter(({ status }) => status!.state < TaskState.TASK_COMPLETE);
        const behind = tasks.filter(
          ({ status, desiredState }) => desiredState > TaskState.TASK_RUNNING || status!.state < desiredState,
        );
        const reached = ({ desiredState }: Task): TaskState =>
          desiredState > TaskState.TASK_RUNNING ? TaskState.TASK_SHUTDOWN : desiredState;
        for (const [to, group] of Map.groupBy(behind, reached)) report(nodeId, group, to);
        busy ||= behind.length > 0;
      }
    }
  };

  const costOf = async (work: () => Promise<void>): Promise<Cost> => {
    Object.assign(measured, { ms: 0, longestTurnMs: 0, longestWorkMs: 0 });
    sentBytes = 0;
    await work();
    return { ...measured, sentBytes };
  };

  /** Measures a change until the leader has nothing left to do. */
  const measure = (change: (write: ReplicatedState["write"]) => unknown): Promise<Cost> =>
    costOf(async () => {
      let changed: unknown;
      await turn(() => {
        changed = change(replicated.write);
      });
      await pass(FOLLOW_UP_MS);
      await changed;
    });

  const [caCertificatePem, caKeyPem] = [Buffer.alloc(600), Buffer.alloc(240)];
  const tokens = { joinTokenWorker: "w", joinTokenManager: "m" };
  const spec = ClusterSpec.fromPartial({ heartbeatMs: HEARTBEAT_MS });
  await measure((write) =>
    write((tx, ctx) => initCluster(tx, ctx, { id: "c", spec, caCertificatePem, caKeyPem, ...tokens })),
  );
  loop.start();
  dispatcher.start();
  for (let i = 0; i < count; i++) await measure(join);

  return {
    state,
    nodeIds,
    join,
    report,
    measure,
    writeInSteps: replicated.writeInSteps,
    /** Lets the agents follow, and released addresses become free. */
    settle: (): Promise<Cost> =>
      costOf(async () => {
        await runAgents();
        await pass(QUARANTINE_MS);
        await runAgents();
      }),
    /** Starts again as a new leader does, which has only the state. All agents connect to it at once. */
    takeOver(): void {
      dispatcher.stop("");
      loop.stop();
      loop.start();
      dispatcher.start("");
      for (const nodeId of agents.keys()) {
        const { status, description } = state.get("node", nodeId)!;
        openSession(nodeId, status!.addr, description!);
      }
    },
    /** Marks nodes as down whose agents have become silent. */
    lose(lost: readonly string[]): void {
      for (const nodeId of lost) {
        agents.get(nodeId)!.end();
        agents.delete(nodeId);
        silentNodes.add(nodeId, undefined, "silent");
      }
    },
  };
};

export type Leader = Awaited<ReturnType<typeof createLeader>>;
