// Builds a service of two replicas from words, runs the orchestrator once, and describes in words what it has done to slot 1.
import { assert } from "#base/assert.ts";
import {
  type DeepPartial,
  type Node,
  Service,
  Task,
  type TaskSpec,
  TaskState,
  type UpdateConfig,
  type UpdateState,
} from "#proto/gen/types.ts";
import { orchestrate } from "../orchestrate.ts";
import { createFakeCluster, makeNode, makeSpec } from "./fake-cluster.ts";

export type Words = {
  readonly tasks: Record<string, (now: number) => DeepPartial<Task>>;
  readonly nodes: Record<string, (now: number) => DeepPartial<Node>>;
  readonly services: Record<
    string,
    { update?: DeepPartial<UpdateConfig>; task?: DeepPartial<TaskSpec>; state?: UpdateState }
  >;
};

const lookUp = <T>(table: Record<string, T>, word: string): T => {
  assert(word in table, `unknown word "${word}"`);
  return table[word]!;
};

const stepsOf = (before: Task | undefined, after: Task | undefined): string[] => {
  if (after === undefined) return before === undefined ? [] : [`delete ${before.id}`];
  if (before === undefined) return [`create ${after.specVersion === 1 ? "old " : ""}(${after.createReason?.code})`];
  const { id, desiredState, stopReason, budgetWait } = after;
  if (desiredState < before.desiredState) return [`keep ${id}`];
  if (desiredState === TaskState.TASK_RUNNING && desiredState > before.desiredState) return [`start ${id}`];
  if (desiredState > before.desiredState)
    return [`${after.revocable ? "abandon" : "stop"} ${id} (${stopReason?.code})`];
  if (before.revocable && !after.revocable) return [`give up ${id}`];
  if (before.moveTo !== after.moveTo) return [`cancel the move of ${id}`];
  return budgetWait === undefined ? [] : [`wait for ${budgetWait.replicas} (${budgetWait.change})`];
};

/** The tasks of slot 1 get the ids a, b and c, from the oldest to the newest. */
export const planOf = (words: Words, settings: string, first: string, second: string): string => {
  const cluster = createFakeCluster(1, 0);
  const chosen = settings.split(" ").flatMap((word) => (word === "" ? [] : lookUp(words.services, word)));
  const update = Object.assign({ parallelism: 1, monitorMs: 5_000 }, ...chosen.map((each) => each.update));
  const placement = { constraints: ["node.labels.unfit!=true"] };
  const task = Object.assign({ placement, onUnhealthy: "wait" }, ...chosen.map((each) => each.task));
  const specOf = (forceUpdate: number) => makeSpec("web", 2, { ...task, forceUpdate }, { update });
  const state = chosen.find((each) => each.state)?.state;
  const updateStatus = state ? { state, startedAt: cluster.now } : undefined;
  cluster.commit((tx) => {
    for (const [id, fields] of Object.entries(words.nodes)) tx.put("node", makeNode(id, fields(cluster.now)));
    tx.put("service", Service.fromPartial({ id: "web", spec: specOf(2), specVersion: 2, updateStatus }));
  });
  const addTask = (id: string, slot: number, description: string): void => {
    const [adjectives = "", nodeId = "active"] = description.split(" on ");
    assert(nodeId in words.nodes, `unknown node "${nodeId}"`);
    const common = { id, slot, name: `web.${slot}`, serviceId: "web", serviceName: "web", nodeId, specVersion: 2 };
    const described = adjectives.split(" ").map((word) => lookUp(words.tasks, word)(cluster.now));
    const fields = Object.assign({ ...common, desiredState: TaskState.TASK_RUNNING }, ...described);
    cluster.commit((tx) => tx.put("task", Task.fromPartial({ ...fields, spec: specOf(fields.specVersion).task })));
    cluster.now++;
  };
  for (const [i, description] of first.split(", ").entries()) addTask("abc"[i]!, 1, description);
  addTask("other", 2, second);
  const tx = cluster.state.begin();
  orchestrate(tx, cluster.ctx, "all");
  const written = [...tx.written("task")].filter(({ before, after }) => (before ?? after)?.slot === 1);
  return written.flatMap(({ before, after }) => stepsOf(before, after)).join(", ") || "nothing";
};
