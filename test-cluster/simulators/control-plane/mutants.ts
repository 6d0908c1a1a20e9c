// Deliberate bugs in the code (mutants). The simulator of the control plane must detect each of them.
import type { FaultMix } from "#test-cluster/simulators/control-plane/fault-mix.ts";
import type { Edit } from "#test-cluster/simulators/kit/mutation.ts";

export type Mutant = Edit & {
  readonly name: string;
  /** Overrides parts of the fault mix, so that the faults that this mutant depends on are frequent. */
  readonly faults?: Partial<FaultMix>;
};

/** Nodes fall silent often, and their hosts stay reachable. */
const SILENCES: Partial<FaultMix> = {
  heartbeatMs: 1_000,
  closedPortEvery: 6_000,
  controlFaultPeriods: 12,
  partitionEvery: 0,
  powerOffEvery: 0,
  outageEvery: 0,
};

export const MUTANTS: readonly Mutant[] = [
  {
    name: "a new leader does not expect the nodes that were up",
    file: "control-plane/nodes/dispatcher/connections.ts",
    from: "this.#heartbeats.expect(expected, formerLeader);",
    to: "",
    faults: {
      managers: 3,
      workers: 4,
      hasWitnesses: false,
      heartbeatMs: 1_000,
      powerOffEvery: 4_000,
      agentDownMs: 20_000,
      managerPauseEvery: 6_000,
    },
  },
  {
    name: "a released address is not quarantined",
    file: "control-plane/state/transaction.ts",
    from: `if (!keepsClaims && table !== "lease") this.#quarantine(old.claims);`,
    to: "",
  },
  {
    name: "an agent accepts a gap in its view",
    file: "node-agent/cluster/session/view.ts",
    from: "if (!complete && message.appliesTo !== view.sequence)",
    to: "if (false)",
    faults: { lossRate: 0.05 },
  },
  {
    name: "an assigned task is moved to another node",
    file: "control-plane/orchestrator/upkeep.ts",
    from: "amend(task, { desiredState: TaskState.TASK_RUNNING })",
    to: 'amend(task, { nodeId: [...tx.all("node")][0]!.id, desiredState: TaskState.TASK_RUNNING })',
  },
  {
    name: "a watcher misses a change",
    file: "control-plane/api/control/watch.ts",
    from: "if (response.events.length > 0) queue.push(response);",
    to: "if (response.events.length > 0 && queue.size < 1) queue.push(response);",
    faults: { watchers: 2 },
  },
  {
    name: "a resumed watch misses changes made in between",
    file: "control-plane/api/control/watch.ts",
    from: "for (const batch of missed ?? [])",
    to: "for (const batch of missed?.slice(1) ?? [])",
    faults: { watchers: 2, watcherLeavesEvery: 2_000 },
  },
  {
    name: "a demoted manager stays in the quorum",
    file: "control-plane/manager/membership.ts",
    from: 'if (batch.events.some((e) => e.table === "node")) void reconcile();',
    to: "void [batch];",
    faults: { roleEvery: 3_000 },
  },
  {
    name: "a member forgets which members were removed",
    file: "control-plane/store/log/raft/loop.ts",
    from: 'type === "conf" && index > this.#durableCommit',
    to: 'type === "conf" && index > this.#durableCommit + 1e9',
    faults: { managers: 3, roleEvery: 2_000, managerCrashEvery: 3_000, aimAtLeader: 0.9, managerDownMs: 300 },
  },
  {
    name: "apply ignores versions",
    file: "control-plane/state/apply.ts",
    from: "if (version !== change.ifVersion) {",
    to: "if (version !== change.ifVersion && change.ifVersion === 0) {",
  },
  {
    name: "apply ignores conflicts over addresses",
    file: "control-plane/state/apply.ts",
    from: "if (conflict !== undefined) return { result: conflict, events: [] };",
    to: "",
    faults: { operationEvery: 80, roleEvery: 0 },
  },
  {
    name: "a replacement task does not wait for the old one to stop",
    file: "control-plane/orchestrator/upkeep.ts",
    from: "if (slot.leaving.length > 0 && !startsBeside(view, slot)) return NO_STEPS;",
    to: "",
  },
  {
    name: "a node view keeps items that the node no longer needs",
    file: "control-plane/nodes/view/node-views.ts",
    from: "if (!network?.nodes.has(nodeId)) return left(networkId);",
    to: "if (!network?.nodes.has(nodeId)) return { ...left(networkId), complete: false };",
  },
  {
    name: "an agent keeps removed items of its view",
    file: "node-agent/cluster/session/view.ts",
    from: "items.delete(key);",
    to: "",
  },
  {
    name: "an agent reports a status before it has saved it",
    file: "node-agent/tasks/reconcile/statuses.ts",
    from: "    tryToRecord(entry);\n    if (entry.assigned)",
    // 512 is TASK_RUNNING.
    to: "    if (entry.status.state < 512) tryToRecord(entry);\n    if (entry.assigned)",
    faults: { agentCrashEvery: 2_000, agentDownMs: 300 },
  },
  {
    name: "a command is split into single changes after conflicts",
    file: "control-plane/controllers/leader-loop.ts",
    from: "mostChanges(conflicts), bundles)",
    to: "mostChanges(conflicts))",
    faults: {
      operationEvery: 100,
      agentWorkMs: 20,
      failRate: 0.5,
      failAfterMs: 500,
      managers: 3,
      delayMs: 20,
      syncMs: 8,
    },
  },
  {
    name: "reads don't wait for earlier commits to be applied",
    file: "control-plane/api/control/handlers/state-access.ts",
    from: "await log.readBarrier();\n      return from(state);",
    to: "return from(state);",
    faults: { managers: 3, partitionEvery: 3_000, managerPauseEvery: 3_000, aimAtLeader: 0.9, operationEvery: 100 },
  },
  {
    name: "a silent node counts as gone although its host answers",
    file: "control-plane/nodes/dispatcher/surveys.ts",
    from: "if (evidence?.hostAnswers === false && !widespread) return undefined;",
    to: "if (!widespread) return undefined;",
    faults: SILENCES,
  },
  {
    name: "the tasks of a silent node are no backends",
    file: "control-plane/nodes/view/items.ts",
    from: "const served = isTakenForDead(node, taskId) ?",
    to: "const served = !isReady(node) ?",
    faults: SILENCES,
  },
  {
    name: "a replica on a silent node stops before its replacement runs",
    file: "control-plane/orchestrator/plan-slot.ts",
    from: "isWorking(task) && !held.includes(task)",
    to: "!held.includes(task)",
    faults: SILENCES,
  },
  {
    name: "a task with data on a silent node gets a replacement",
    file: "control-plane/orchestrator/classify.ts",
    from: 'isExclusive(tx, task) ? "stuck" : "held"',
    to: '"held"',
    faults: SILENCES,
  },
];
