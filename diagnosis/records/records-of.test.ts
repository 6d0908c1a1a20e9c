import { expect } from "chai";
import { clusterRecord, nodeRecord, serviceRecord, taskRecord } from "#diagnosis/records/records-of.ts";
import { ServiceView } from "#proto/gen/control.ts";
import { QuorumStatusResponse } from "#proto/gen/quorum.ts";
import {
  type DeepPartial,
  HealthState,
  type JobRuns,
  Node,
  NodeState,
  RestartCondition,
  Service,
  Task,
  TaskState,
} from "#proto/gen/types.ts";

describe("record of a standalone container", () => {
  const { TASK_ACCEPTED, TASK_FAILED, TASK_RUNNING } = TaskState;
  const twice = { condition: RestartCondition.RESTART_ON_FAILURE, maxAttempts: 2 };
  it("is not counted before its start and after its end", () => {
    const isWanted = (desiredState: TaskState, state: TaskState) =>
      taskRecord(Task.fromPartial({ desiredState, status: { state } })).isWanted;
    expect([TASK_ACCEPTED, TASK_RUNNING, TASK_FAILED].map((state) => isWanted(TASK_RUNNING, state))).to.deep.equal([
      true,
      true,
      false,
    ]);
    expect(isWanted(TaskState.TASK_READY, TaskState.TASK_READY)).to.equal(false);
  });

  const restartReason = "task: non-zero exit (3)";
  const CASES: readonly (readonly [what: string, task: DeepPartial<Task>, failures: number, error: string])[] = [
    ["runs", { status: { state: TASK_RUNNING } }, 0, ""],
    ["waits for a restart", { status: { state: TASK_ACCEPTED, restarts: 1, restartReason } }, 1, "non-zero exit (3)"],
    ["runs again", { status: { state: TASK_RUNNING, restarts: 2, restartReason } }, 2, "non-zero exit (3)"],
    [
      "ends again and again without an error",
      { status: { state: TASK_RUNNING, restarts: 2 } },
      2,
      "the program ends with exit code 0",
    ],
    [
      "has no restarts left",
      { spec: { restart: twice }, status: { state: TASK_FAILED, error: "exit 3", restarts: 2 } },
      3,
      "exit 3",
    ],
    ["was killed", { status: { state: TASK_FAILED, error: "exit 137", restarts: 2, restartReason } }, 0, "exit 137"],
    [
      "is unhealthy",
      {
        status: { state: TASK_RUNNING, health: { state: HealthState.HEALTH_UNHEALTHY, results: [{ output: "404" }] } },
      },
      0,
      "unhealthy: 404",
    ],
  ];
  for (const [what, task, failures, error] of CASES)
    it(`says how often and why it has failed: one that ${what}`, () =>
      expect(taskRecord(Task.fromPartial(task))).to.include({ failures, error }));
});

describe("record of a node", () => {
  const down = { state: NodeState.NODE_DOWN, message: "" };
  for (const [what, node, problem] of [
    ["a ready one", { status: { state: NodeState.NODE_READY } }, ""],
    [
      "one whose agent is failing",
      { status: { state: NodeState.NODE_READY }, description: { componentErrors: ["disk: full", "dns: busy"] } },
      "disk: full; dns: busy",
    ],
    ["one without heartbeat", { status: { ...down, message: "no heartbeat for 15 s" } }, "no heartbeat for 15 s"],
    ["one that has left the cluster on purpose", { status: { ...down, message: "left", left: true } }, ""],
  ] as const)
    it(`names the problem of ${what}`, () =>
      expect(nodeRecord(Node.fromPartial(node as Parameters<typeof Node.fromPartial>[0])).problem).to.equal(problem));
});

describe("record of the cluster", () => {
  it("has the time when the quorum was lost, not when the first manager was", () => {
    const sinceWith = (...heard: number[]): number => {
      const members = heard.map((heardAt) => ({ voter: true, reachable: heardAt === 0, heardAt }));
      const reachableVoters = members.filter(({ reachable }) => reachable).length;
      const status = QuorumStatusResponse.fromPartial({ members, voters: 3, needed: 2, reachableVoters });
      return clusterRecord(status).missingSince;
    };
    expect([sinceWith(0, 0, 0), sinceWith(0, 0, 10), sinceWith(0, 70, 10)]).to.deep.equal([0, 10, 70]);
  });
});

describe("record of a job with a schedule", () => {
  it("waits before its first run, and after the end of each one", () => {
    const waits = (runs?: Partial<JobRuns>): boolean =>
      serviceRecord(Service.fromPartial({ runs }), ServiceView.fromPartial({})).isBetweenRuns;
    const all = [waits(), waits({}), waits({ specVersion: 1 }), waits({ specVersion: 1, endedAt: 5 })];
    expect(all).to.deep.equal([false, true, false, true]);
  });
});

describe("the record of an unhealthy task", () => {
  it("dates from its first failed check, and not from its start", () => {
    const health = { state: HealthState.HEALTH_UNHEALTHY, failingSince: 9_000 };
    const task = Task.fromPartial({ status: { state: TaskState.TASK_RUNNING, at: 1_000, health } });
    expect(taskRecord(task)).to.include({ state: "unhealthy", since: 9_000 });
  });
});
