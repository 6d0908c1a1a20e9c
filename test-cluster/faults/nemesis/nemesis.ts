// Injects random faults into real managers and agents while clients read and write. The clients' history must be
// linearizable, no acknowledged write may be lost, watch streams must be complete, every call must be answered, and the
// cluster must work after the faults. If the state is in etcd, its members get faults too.
import { TswarmError } from "#base/errors.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { ControlDefinition, type NodeView } from "#proto/gen/control.ts";
import { NodeRole, NodeState } from "#proto/gen/types.ts";
import { createClient, openChannel, type RpcClient } from "#proto/rpc/client.ts";
import { runEtcdFault } from "#test-cluster/faults/nemesis/etcd-faults.ts";
import { drawEtcdFaults } from "#test-cluster/faults/nemesis/etcd-plan.ts";
import { changeRole, heal, inflict, smallDisk } from "#test-cluster/faults/nemesis/inflict.ts";
import { describeFault, drawPlan, type Fault } from "#test-cluster/faults/nemesis/plan.ts";
import { startWatchers } from "#test-cluster/faults/nemesis/watchers.ts";
import { type Call, startWorkload, type Workload } from "#test-cluster/faults/nemesis/workload.ts";
import { createCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { findEtcd } from "#test-cluster/harness/namespaces/etcd.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { checkLinearizable } from "#test-cluster/simulators/linearizability/check.ts";
import type { Model, Operation } from "#test-cluster/simulators/linearizability/model.ts";
import { appendModel, compareAndSetModel } from "#test-cluster/simulators/linearizability/models.ts";

/**
 * A manager searches for a leader for up to 5 s and detects a lost connection within another 2 s. The rest is a margin
 * for a busy machine.
 */
const ANSWER_MS = 40_000;
const RECOVER_MS = 60_000;
const CLIENTS = 12;
const MIN_WRITES_PER_SECOND = 1;

export type Options = {
  readonly seed: number;
  readonly seconds: number;
  readonly print: (line: string) => void;
};

export type Report = {
  /** Everything that went wrong. Must be empty. */
  readonly problems: readonly string[];
  readonly writes: number;
  readonly reads: number;
  readonly unknown: number;
  readonly faults: number;
};

/** Creates a cluster of managers with small disks. */
export const nemesisCluster = async (name: string, number: number, nodes: number): Promise<TestCluster> => {
  const cluster = await createCluster({ name, number, nodes });
  try {
    for (const node of cluster.layout.nodes) smallDisk(cluster, node.name);
    await formCluster(cluster, nodes, [], { hasDefaults: true });
  } catch (error) {
    await cluster.down();
    throw error;
  }
  return cluster;
};

type Pause = { readonly node: string; readonly from: number; readonly to: number };

const withControl = async <T>(
  cluster: TestCluster,
  name: string,
  ask: (control: RpcClient<ControlDefinition>) => Promise<T>,
): Promise<T> => {
  const channel = openChannel(`unix:${cluster.node(name).socket}`);
  try {
    return await ask(createClient(ControlDefinition, channel));
  } finally {
    channel.close();
  }
};

const nodesAsSeenBy = (cluster: TestCluster, name: string, deadlineMs: number): Promise<NodeView[]> =>
  withControl(cluster, name, async (c) => (await c.listNodes({ filters: [] }, { deadlineMs })).nodes);

const nameOf = (view: NodeView): string => view.node?.description?.hostname ?? "";

/** The name of the leader according to the first node that answers; undefined if none does. */
const leaderOf = (cluster: TestCluster): Promise<string | undefined> =>
  Promise.any(
    cluster.layout.nodes.map(async ({ name }) => {
      const leader = (await nodesAsSeenBy(cluster, name, 2_000)).find((view) => view.leader);
      if (leader === undefined) throw new Error("no leader");
      return nameOf(leader);
    }),
  ).catch(() => undefined);

const reasonOf = (error: unknown): string =>
  (String((error as { stderr?: unknown }).stderr ?? "") || (error as Error).message).trim().split("\n").at(-1)!;

/** Repeats `attempt` until it succeeds. Throws its last error after `limitMs`. */
const retryUntil = async <T>(what: string, limitMs: number, attempt: () => Promise<T>): Promise<T> => {
  for (const deadline = Date.now() + limitMs; ; await sleep(200)) {
    try {
      return await attempt();
    } catch (error) {
      if (Date.now() > deadline) throw new Error(`not within ${limitMs} ms: ${what}: ${reasonOf(error)}`);
    }
  }
};

/** Ends all faults and waits until all nodes are ready and reachable managers that accept writes. */
const recover = async (cluster: TestCluster): Promise<void> => {
  await findEtcd(cluster)?.start();
  const names = cluster.layout.nodes.map((node) => node.name);
  await Promise.all(names.map((name) => retryUntil(`${name} runs`, RECOVER_MS, () => heal(cluster, name))));
  let asked = 0;
  await retryUntil("all are ready managers", RECOVER_MS, async () => {
    const name = names[asked++ % names.length]!;
    const views = await nodesAsSeenBy(cluster, name, 5_000);
    for (const view of views.filter((v) => v.node?.spec?.role === NodeRole.WORKER))
      await changeRole(cluster, nameOf(view), "promote");
    const bad = views.filter((v) => v.reachability !== "reachable" || v.node?.status?.state !== NodeState.NODE_READY);
    if (bad.length > 0) throw new Error(bad.map((v) => `${nameOf(v)} is ${v.reachability || "not a manager"}`).join());
  });
  for (const name of names)
    await retryUntil(`${name} accepts writes`, RECOVER_MS, () =>
      withControl(cluster, name, async (c) => {
        const { node } = (await c.listNodes({ filters: [] }, { deadlineMs: 5_000 })).nodes[0]!;
        const request = { id: node!.id, version: node!.meta!.version, spec: node!.spec };
        await c.updateNode(request, { deadlineMs: 5_000 });
      }),
    );
};

/** Without a leader, the first node takes its place. */
const indexOf = async (cluster: TestCluster, node: Fault["node"]): Promise<number> => {
  if (node !== "leader") return node;
  const leader = await leaderOf(cluster);
  const found = cluster.layout.nodes.findIndex(({ name }) => name === leader);
  return Math.max(0, found);
};

const runFault = async (
  cluster: TestCluster,
  fault: Fault,
  pauses: Pause[],
  log: (line: string) => void,
): Promise<void> => {
  const { nodes } = cluster.layout;
  const index = await indexOf(cluster, fault.node);
  const name = nodes[index]!.name;
  const other = nodes[(index + fault.other) % nodes.length]!.name;
  log(describeFault(fault, name));
  const from = performance.now();
  try {
    const undo = await inflict({ cluster, name, other }, fault);
    await sleep(fault.durationMs);
    await undo();
  } catch (error) {
    log(`  ${fault.kind} ${name}: ${reasonOf(error)}`);
  }
  if (fault.kind.startsWith("pause") || fault.kind === "kill-node")
    pauses.push({ node: name, from, to: performance.now() });
};

/** Calls that were not answered in time. Times in which the called node itself was paused or dead don't count. */
const unansweredCalls = (calls: readonly Call[], pauses: readonly Pause[]): string[] =>
  calls
    .filter((call) => {
      const excused = pauses
        .filter((p) => p.node === call.node)
        .reduce((sum, p) => sum + Math.max(0, Math.min(p.to, call.to) - Math.max(p.from, call.from)), 0);
      return call.to - call.from - excused > ANSWER_MS;
    })
    .map((c) => `${c.node} took ${Math.round(c.to - c.from)} ms for a ${c.what}: ${c.outcome} ${c.message}`);

/** A history without writes passes all other checks. Only those between the first fault and the end of the last one count. */
const tooFewWrites = ({ written }: Workload, from: number, to: number): string[] => {
  const count = written.filter(({ at }) => at > from && at < to).length;
  const least = Math.ceil((MIN_WRITES_PER_SECOND * (to - from)) / 1000);
  return count < least ? [`only ${count} writes were acknowledged during the faults: expected at least ${least}`] : [];
};

const checked = <I, O>(model: Model<I, O>, history: readonly Operation<I, O>[]): string[] => {
  const verdict = checkLinearizable(model, history);
  return verdict.kind === "ok" ? [] : [`${verdict.kind}: ${verdict.report}`];
};

const summaryOf = ({ calls, written }: Workload, pauses: number, since: number): string[] => {
  const counts = Object.entries(Object.groupBy(calls, (c) => `${c.what} ${c.outcome}`));
  const moments = [since, ...written.map((w) => w.at).sort((a, b) => a - b)];
  const gaps = moments.slice(1).map((at, i) => ({ from: moments[i]! - since, ms: at - moments[i]! }));
  const longest = gaps.sort((a, b) => b.ms - a.ms).slice(0, 3);
  const [worst] = longest;
  const meanwhile = calls.filter((c) => worst && c.to > since + worst.from && c.to < since + worst.from + worst.ms);
  const answers = Object.entries(Object.groupBy(meanwhile, (c) => `${c.what} on ${c.node}: ${c.outcome} ${c.message}`))
    .sort(([, a], [, b]) => b!.length - a!.length)
    .slice(0, 8);
  const describedGaps = longest.map(({ from, ms }) => `${Math.round(ms)} ms (at ${(from / 1000).toFixed(1)} s)`);
  const slow = calls.map((c) => c.to - c.from).sort((a, b) => a - b);
  const quantile = (q: number) => Math.round(slow[Math.floor(slow.length * q)] ?? 0);
  return [
    counts
      .map(([what, list]) => `${list!.length} × ${what}`)
      .sort()
      .join(", "),
    `calls: p50 ${quantile(0.5)} ms, p99 ${quantile(0.99)} ms, longest ${quantile(1 - 1e-9)} ms; longest gaps between writes: ${describedGaps.join(", ")};  ${pauses} pauses`,
    ...answers.map(([what, list]) => `  in the longest gap: ${list!.length} × ${what}`),
  ];
};

export const runNemesis = async (cluster: TestCluster, { seed, seconds, print }: Options): Promise<Report> => {
  const plan = drawPlan(seed, cluster.layout.nodes.length, seconds);
  const began = performance.now();
  const log = (line: string) => print(`${((performance.now() - began) / 1000).toFixed(1).padStart(6)} s  ${line}`);
  const workload = startWorkload(cluster, CLIENTS, seededRandom(seed + 1));
  const watchers = startWatchers(cluster);
  const pauses: Pause[] = [];
  const problems: string[] = [];
  let faults = 0;
  let firstFaultAt: number | undefined;
  const lane = async <F extends Pick<Fault, "pauseMs">>(
    list: readonly F[],
    run: (fault: F) => Promise<void>,
  ): Promise<void> => {
    for (const fault of list) {
      await sleep(fault.pauseMs);
      if (performance.now() - began > seconds * 1000) return;
      faults++;
      firstFaultAt ??= performance.now();
      await run(fault);
    }
  };
  const etcdLane = async (): Promise<void> => {
    const etcd = findEtcd(cluster);
    if (etcd === undefined) return;
    const { nodes } = cluster.layout;
    await lane(drawEtcdFaults(seed, nodes.length, seconds), async (fault) => {
      const manager = nodes[await indexOf(cluster, fault.node)]!;
      await runEtcdFault(etcd, fault, manager, log);
    }).catch((error) => problems.push(`failed to inject a fault into etcd: ${reasonOf(error)}`));
  };
  try {
    const lanes = plan.lanes.map((list) => lane(list, (fault) => runFault(cluster, fault, pauses, log)));
    await Promise.all([...lanes, etcdLane()]);
    const ended = performance.now();
    problems.push(...tooFewWrites(workload, firstFaultAt ?? began, ended));
    await recover(cluster);
    log(`recovered ${Math.round(performance.now() - ended)} ms after the last fault`);
  } catch (error) {
    problems.push(TswarmError.from(error).message);
  }
  await workload.stop().catch((error) => problems.push(`the final reads failed: ${reasonOf(error)}`));
  await watchers.stop();
  problems.push(...checked(compareAndSetModel, workload.registers), ...checked(appendModel, workload.lists));
  problems.push(...watchers.problems, ...watchers.missed(workload.written), ...unansweredCalls(workload.calls, pauses));
  for (const line of summaryOf(workload, pauses.length, began)) log(line);
  const unknown = [...workload.registers, ...workload.lists].filter((o) => o.outcome.kind === "unknown").length;
  const reads = workload.calls.filter((c) => c.what === "read" && c.outcome === "ok").length;
  log(
    `${faults} faults, ${workload.written.length} writes, ${unknown} of unknown outcome, ${reads} reads, ${watchers.streams.length} watch streams`,
  );
  return { problems, writes: workload.written.length, reads, unknown, faults };
};
