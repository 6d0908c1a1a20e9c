// The plan of slot 1 in a service of two replicas. Its tasks are called a and b, the older one first. A task has the current
// spec unless it is "old", and is on an active node unless another is named. The brackets have the reason that is recorded.
import { expect } from "chai";
import {
  HealthState,
  NodeAvailability,
  NodeState,
  RestartCondition,
  TaskState,
  UpdateOrder,
  UpdateState,
} from "#proto/gen/types.ts";
import { planOf, type Words } from "./testing/described-slot.ts";

const TABLE = `
  service               | slot 1                                   | slot 2             | plan of slot 1
                        | working                                  | working            | nothing
                        | stopping, prepared                       | working            | nothing
                        | stopped, prepared                        | working            | start b
                        | working, starting                        | working            | stop b (duplicate)
                        | starting, working                        | working            | stop a (duplicate)
  # Failures need no budget.
                        | crashed                                  | starting           | stop a (ended), create (restart)
                        | crashed, crashed                         | working            | stop a (ended), create (restart), stop b (ended)
  runs-once             | crashed                                  | working            | stop a (ended)
                        | working on lost                          | starting           | abandon a (node_lost), create (node_lost)
                        | working on lost, starting on lost        | working            | abandon b (node_lost), abandon a (node_lost), create (node_lost)
  runs-once             | working on lost                          | working            | nothing
                        | working abandoned, starting              | working            | keep a, stop b (node_returned)
                        | working abandoned on drained, working    | working            | give up a
                        | working on silent                        | working            | nothing
                        | working on long-silent                   | starting           | create (node_silent)
                        | working on silent, starting              | working            | nothing
                        | working on silent, working               | working            | abandon a (node_silent)
                        | working on silent, working on silent     | working            | abandon a (node_silent)
  # Updates
  updating              | old working                              | working            | stop a (update), create (update)
  updating              | old working                              | replacing          | wait for web.2 (update)
  updating              | old working                              | stranded           | wait for web.2 (update)
  updating              | old working                              | never-placed       | stop a (update), create (update)
  updating              | old crashed                              | starting           | stop a (ended), create (update)
  updating              | old unhealthy                            | old unhealthy      | stop a (update), create (update)
  updating              | old working on silent                    | working            | create (update)
  updating start-first  | old working                              | working            | create (update)
  updating start-first  | old working, starting                    | working            | nothing
  updating start-first  | old working, working                     | starting           | stop a (update)
  updating              | old working, starting                    | starting           | wait for web.2 (update)
  paused                | old working                              | working            | nothing
  paused                | old crashed                              | working            | stop a (ended), create old (restart)
  rolling-back          | old working                              | working            | stop a (rollback), create (rollback)
  # Drains
                        | working on drained                       | working            | stop a (drain), create (drain)
                        | working on drained                       | starting           | wait for web.2 (drain)
                        | working on drained                       | unhealthy          | wait for web.2 (drain)
                        | working on drained                       | just-restarted     | wait for web.2 (drain)
                        | working on drained                       | working on lost    | wait for web.2 (drain)
                        | working on drained                       | working on silent  | stop a (drain), create (drain)
                        | working on drained                       | never-placed       | stop a (drain), create (drain)
                        | working on drained                       | broken             | stop a (drain), create (drain)
                        | working on overdue                       | starting           | stop a (drain), create (drain)
                        | starting on drained                      | starting           | stop a (drain), create (drain)
                        | crashed global on drained                | working            | stop a (ended)
  two-at-once           | working on drained                       | starting           | stop a (drain), create (drain)
  runs-once             | working on drained                       | working            | stop a (drain)
  start-first           | working on drained                       | starting           | create (drain)
  start-first           | working on drained, starting             | working            | nothing
  start-first           | working on drained, working              | starting           | stop a (drain)
  start-first           | working on overdue, starting             | working            | stop a (drain)
  # A drain during an update
  updating              | old working on drained                   | working            | stop a (drain), create (update)
  updating              | old working on drained                   | replacing          | wait for web.2 (drain)
  updating              | old working on drained                   | just-started       | wait for web.2 (drain)
  updating start-first  | old working, starting on drained         | working            | stop b (drain), create (drain)
  updating start-first  | old working on drained, old working      | working            | stop a (drain), create (update)
  updating              | old starting global on drained           | working            | stop a (drain)
  paused                | old working on drained                   | working            | stop a (drain), create old (drain)
  # Moves
                        | working rebalanced                       | working            | stop a (rebalance), create (rebalance)
                        | working rebalanced                       | starting           | wait for web.2 (rebalance)
                        | working rebalanced                       | broken             | stop a (rebalance), create (rebalance)
  updating              | working rebalanced                       | starting           | cancel the move of a
                        | working respread                         | working            | create (respread)
                        | working respread                         | starting           | wait for web.2 (respread)
  two-at-once           | working respread                         | starting           | wait for web.2 (respread)
                        | working respread                         | broken             | cancel the move of a
                        | working respread                         | never-placed       | cancel the move of a
  start-first           | working respread                         | broken             | create (respread)
  # Urgent changes wait only for other planned ones.
                        | working evacuated                        | replacing          | wait for web.2 (shutdown)
                        | working evacuated                        | starting           | stop a (shutdown), create (shutdown)
                        | working on unfit                         | replacing          | wait for web.2 (constraint)
                        | working on unfit                         | stranded           | wait for web.2 (constraint)
`;

const LONG_MS = 600_000;
const RUNNING = { state: TaskState.TASK_RUNNING, pid: 1 };
const STARTING = { state: TaskState.TASK_STARTING };
const UNPLACED = { nodeId: "", status: { state: TaskState.TASK_PENDING, error: "no suitable node" } };
const DRAINED = { spec: { availability: NodeAvailability.DRAIN } };
const moving = (code: string) => () => ({ moveTo: "spare", moveReason: { code } });
const silent = (since: number) => ({
  status: { state: NodeState.NODE_DOWN, since, silence: { since, hostAnswers: true } },
});

const WORDS: Words = {
  services: {
    updating: { state: UpdateState.UPDATE_UPDATING },
    paused: { state: UpdateState.UPDATE_PAUSED },
    "rolling-back": { state: UpdateState.UPDATE_ROLLBACK_STARTED },
    "start-first": { update: { order: UpdateOrder.START_FIRST } },
    "two-at-once": { update: { parallelism: 2 } },
    "runs-once": { task: { restart: { condition: RestartCondition.RESTART_NONE } } },
  },
  tasks: {
    old: () => ({ specVersion: 1 }),
    global: () => ({ fixedNodeId: "drained" }),
    prepared: () => ({ status: { state: TaskState.TASK_READY }, desiredState: TaskState.TASK_READY }),
    starting: () => ({ status: STARTING }),
    working: (now) => ({ status: RUNNING, runningSince: now - LONG_MS }),
    unhealthy: () => ({ status: { ...RUNNING, health: { state: HealthState.HEALTH_UNHEALTHY } } }),
    crashed: () => ({ status: { state: TaskState.TASK_FAILED } }),
    stopping: () => ({ status: RUNNING, desiredState: TaskState.TASK_SHUTDOWN }),
    stopped: () => ({ status: { state: TaskState.TASK_SHUTDOWN }, desiredState: TaskState.TASK_SHUTDOWN }),
    abandoned: () => ({ revocable: true, desiredState: TaskState.TASK_SHUTDOWN }),
    "just-started": (now) => ({ status: RUNNING, runningSince: now }),
    "just-restarted": (now) => ({ status: RUNNING, runningSince: now, downSince: now }),
    broken: (now) => ({ status: STARTING, downSince: now - LONG_MS, createReason: { code: "restart" } }),
    "never-placed": () => UNPLACED,
    // A planned change has stopped the former task for these two.
    replacing: () => ({ status: STARTING, holdsBudget: true }),
    stranded: () => ({ ...UNPLACED, holdsBudget: true }),
    rebalanced: moving("rebalance"),
    respread: moving("respread"),
    evacuated: moving("shutdown"),
  },
  nodes: {
    active: () => ({}),
    spare: () => ({}),
    drained: () => DRAINED,
    overdue: (now) => ({ ...DRAINED, drainDeadline: now }),
    unfit: () => ({ spec: { availability: NodeAvailability.ACTIVE, annotations: { labels: { unfit: "true" } } } }),
    lost: (since) => ({ status: { state: NodeState.NODE_DOWN, since } }),
    silent,
    "long-silent": (now) => silent(now - LONG_MS),
  },
};

describe("the plan of a slot", () => {
  const [, ...rows] = TABLE.split("\n").filter((line) => line.includes("|"));
  for (const row of rows) {
    const [service, first, second, plan] = row.split("|").map((cell) => cell.trim());
    it(`${service || "plain"} service: ${first}, beside ${second}`, () => {
      expect(planOf(WORDS, service, first, second)).to.equal(plan);
    });
  }
});
