import { expect } from "chai";
import { type Observed, step } from "#node-agent/tasks/steps/step.ts";
import { TaskState } from "#proto/gen/types.ts";

const observed = (o: Partial<Observed>): Observed => ({
  container: "none",
  exitCode: 0,
  exitReason: undefined,
  isStarting: false,
  fault: undefined,
  holdsResources: false,
  inUse: false,
  assigned: true,
  isOutdated: false,
  isRestarted: false,
  mustWait: false,
  afterExit: "end",
  shutdown: undefined,
  ...o,
});
const {
  TASK_ASSIGNED,
  TASK_ACCEPTED,
  TASK_PREPARING,
  TASK_READY,
  TASK_STARTING,
  TASK_RUNNING,
  TASK_SHUTDOWN,
  TASK_COMPLETE,
  TASK_FAILED,
  TASK_REMOVE,
} = TaskState;

const UNHEALTHY = { container: "running", fault: { message: "unhealthy", error: "sick" } } as const;

describe("task step", () => {
  const table: [string, TaskState, TaskState, Partial<Observed>, "nothing" | [TaskState, string]][] = [
    ["is accepted", TASK_ASSIGNED, TASK_RUNNING, {}, [TASK_ACCEPTED, "none"]],
    ["waits while only ACCEPTED is wanted", TASK_ACCEPTED, TASK_ACCEPTED, {}, "nothing"],
    ["is prepared", TASK_PREPARING, TASK_RUNNING, {}, [TASK_READY, "prepare"]],
    ["waits while only READY is wanted", TASK_READY, TASK_READY, { container: "created" }, "nothing"],
    ["starts when RUNNING is wanted", TASK_READY, TASK_RUNNING, { container: "created" }, [TASK_STARTING, "none"]],
    ["starts its container", TASK_STARTING, TASK_RUNNING, { container: "created" }, [TASK_RUNNING, "start"]],
    [
      "does not start its container twice after a crash of the agent",
      TASK_STARTING,
      TASK_RUNNING,
      { container: "running" },
      [TASK_RUNNING, "none"],
    ],
    [
      "waits for its first successful health check and its hooks",
      TASK_STARTING,
      TASK_RUNNING,
      { container: "running", isStarting: true },
      "nothing",
    ],
    ["is running when healthy", TASK_STARTING, TASK_RUNNING, { container: "running" }, [TASK_RUNNING, "none"]],
    ["is stopped when it does not become healthy", TASK_STARTING, TASK_RUNNING, UNHEALTHY, [TASK_FAILED, "stop"]],
    ["is stopped when it becomes unhealthy", TASK_RUNNING, TASK_RUNNING, UNHEALTHY, [TASK_FAILED, "stop"]],
    [
      "fails when it was unhealthy, even if it has ended with 0",
      TASK_RUNNING,
      TASK_RUNNING,
      { ...UNHEALTHY, container: "exited" },
      [TASK_FAILED, "none"],
    ],
    [
      "is shut down when unhealthy but no longer wanted",
      TASK_RUNNING,
      TASK_SHUTDOWN,
      UNHEALTHY,
      [TASK_SHUTDOWN, "stop"],
    ],
    ["stays running", TASK_RUNNING, TASK_RUNNING, { container: "running" }, "nothing"],
    ["completes", TASK_RUNNING, TASK_RUNNING, { container: "exited" }, [TASK_COMPLETE, "none"]],
    ["fails", TASK_RUNNING, TASK_RUNNING, { container: "exited", exitCode: 1 }, [TASK_FAILED, "none"]],
    ["fails when its container has disappeared", TASK_RUNNING, TASK_RUNNING, {}, [TASK_FAILED, "none"]],
    ["is stopped", TASK_RUNNING, TASK_SHUTDOWN, { container: "running" }, [TASK_SHUTDOWN, "stop"]],
    [
      "keeps running while clients use it",
      TASK_RUNNING,
      TASK_SHUTDOWN,
      { container: "running", inUse: true },
      [TASK_RUNNING, "drain"],
    ],
    [
      "does not wait for clients after its container has ended",
      TASK_RUNNING,
      TASK_SHUTDOWN,
      { container: "exited", inUse: true },
      [TASK_SHUTDOWN, "none"],
    ],
    [
      "is stopped when it is no longer assigned",
      TASK_RUNNING,
      TASK_RUNNING,
      { container: "running", assigned: false },
      [TASK_SHUTDOWN, "stop"],
    ],
    [
      "is shut down when its container ends during the stop",
      TASK_RUNNING,
      TASK_REMOVE,
      { container: "exited", exitCode: 137 },
      [TASK_SHUTDOWN, "none"],
    ],
    ["is shut down without running when it is removed first", TASK_ACCEPTED, TASK_REMOVE, {}, [TASK_SHUTDOWN, "none"]],
    [
      "releases its resources after its end",
      TASK_FAILED,
      TASK_RUNNING,
      { holdsResources: true },
      [TASK_FAILED, "release"],
    ],
    ["keeps its record and log while it is assigned", TASK_FAILED, TASK_SHUTDOWN, {}, "nothing"],
    [
      "is forgotten when it is no longer assigned",
      TASK_SHUTDOWN,
      TASK_REMOVE,
      { assigned: false },
      [TASK_SHUTDOWN, "forget"],
    ],
    [
      "is restarted by its policy",
      TASK_RUNNING,
      TASK_RUNNING,
      { container: "exited", isRestarted: true },
      [TASK_ACCEPTED, "restart"],
    ],
    [
      "is not restarted when it should stop",
      TASK_RUNNING,
      TASK_SHUTDOWN,
      { container: "exited", isRestarted: true },
      [TASK_SHUTDOWN, "none"],
    ],
    [
      "is not restarted after a failed hook",
      TASK_STARTING,
      TASK_RUNNING,
      { ...UNHEALTHY, container: "exited", isRestarted: true },
      [TASK_FAILED, "none"],
    ],
    ["waits before a restart", TASK_ACCEPTED, TASK_RUNNING, { mustWait: true }, "nothing"],
    [
      "waits for a client that wants all output",
      TASK_READY,
      TASK_RUNNING,
      { container: "created", mustWait: true },
      "nothing",
    ],
    [
      "stops before its next run",
      TASK_RUNNING,
      TASK_RUNNING,
      { container: "running", isOutdated: true },
      [TASK_SHUTDOWN, "stop"],
    ],
    [
      "releases its resources before its next run",
      TASK_SHUTDOWN,
      TASK_RUNNING,
      { holdsResources: true, isOutdated: true },
      [TASK_SHUTDOWN, "release"],
    ],
    ["begins its next run", TASK_COMPLETE, TASK_RUNNING, { isOutdated: true }, [TASK_ASSIGNED, "begin"]],
    [
      "begins its first run after it was only created",
      TASK_READY,
      TASK_RUNNING,
      { isOutdated: true },
      [TASK_ASSIGNED, "begin"],
    ],
    [
      "is forgotten instead of beginning another run",
      TASK_COMPLETE,
      TASK_RUNNING,
      { isOutdated: true, assigned: false },
      [TASK_COMPLETE, "forget"],
    ],
  ];
  for (const [what, state, desired, o, want] of table)
    it(what, () => {
      const got = step(state, desired, observed(o));
      expect(got === "nothing" ? got : [got.next, got.action]).to.deep.equal(want);
    });

  it("never returns to an earlier state, except for another start", () => {
    const states = Object.values(TaskState);
    for (const state of states)
      for (const desired of states)
        for (const container of ["none", "created", "running", "exited"] as const)
          for (const assigned of [true, false])
            for (const holdsResources of [true, false])
              for (const inUse of [true, false])
                for (const fault of [undefined, UNHEALTHY.fault]) {
                  for (const restarted of [{}, { isOutdated: true }, { isRestarted: true }]) {
                    const seen = { container, assigned, holdsResources, inUse, fault, ...restarted };
                    const got = step(state, desired, observed(seen));
                    const startsAgain = got !== "nothing" && ["begin", "restart"].includes(got.action);
                    if (got !== "nothing" && !startsAgain) expect(got.next).to.be.at.least(state);
                    if (startsAgain) expect(restarted).not.to.deep.equal({});
                  }
                }
  });
});
