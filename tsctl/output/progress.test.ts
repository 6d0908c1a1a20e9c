import { expect } from "chai";
import { RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { TaskState } from "#proto/gen/types.ts";
import { lineDisplay, progressLines } from "#tsctl/output/progress.ts";

const { TASK_PENDING, TASK_PREPARING, TASK_RUNNING, TASK_FAILED } = TaskState;
type Slot = { state: TaskState; error?: string; outdated?: boolean };

const rollout = (desired: number, slots: readonly Slot[], more: object = {}): ServiceRollout =>
  ServiceRollout.fromPartial({
    phase: RolloutPhase.ROLLOUT_WORKING,
    desired,
    running: slots.filter(({ state }) => state === TASK_RUNNING).length,
    updated: slots.filter(({ state, outdated }) => state === TASK_RUNNING && !outdated).length,
    slots: slots.map((slot, i) => ({ slot: i + 1, ...slot })),
    ...more,
  });
const output = (isTTY: boolean, columns: number) => {
  const written: string[] = [];
  const write = (text: string | Uint8Array): void => void written.push(String(text));
  return { written, out: { isTTY, hasColours: false, columns, write, drained: async () => {} } };
};

describe("progress of a service", () => {
  it("prints only changed lines if there is no terminal", () => {
    const { written, out } = output(false, 80);
    const display = lineDisplay(out);
    const states: Slot[][] = [
      [],
      [{ state: TASK_PENDING }, { state: TASK_PENDING, error: "no node has 64 CPUs" }],
      [{ state: TASK_FAILED, error: "exit 1" }, { state: TASK_PREPARING }],
      [{ state: TASK_RUNNING }, { state: TASK_RUNNING }],
    ];
    for (const slots of states) display.show(progressLines(rollout(2, slots), ""));
    display.show(
      progressLines(rollout(2, [{ state: TASK_RUNNING }, { state: TASK_RUNNING }]), "verify: Service web converged"),
    );
    expect(written.join("")).to.equal(`overall progress: 0 out of 2 tasks
1/2: pending
2/2: pending   no node has 64 CPUs
1/2: failed    exit 1
2/2: preparing
overall progress: 2 out of 2 tasks
1/2: running
2/2: running
verify: Service web converged
`);
  });

  it("counts the replicas that still run the old version", () => {
    const old = { state: TASK_RUNNING, outdated: true };
    const slots = [{ state: TASK_RUNNING }, old, { ...old, error: "no free port" }];
    const lines = progressLines(rollout(3, slots, { outdated: 2 }), "");
    expect(lines[0]).to.equal("overall progress: 1 out of 3 tasks, 2 run the old version");
    expect(lines.slice(2)).to.deep.equal(["2/3: old version running", "3/3: old version running no free port"]);
  });

  it("counts completed tasks as updated", () => {
    expect(progressLines(rollout(1, [{ state: TaskState.TASK_COMPLETE }], { completed: 1 }), "")).to.deep.equal([
      "overall progress: 1 out of 1 tasks",
      "1/1: complete",
    ]);
  });

  it("redraws the lines in place on a terminal, and truncates long ones", () => {
    const { written, out } = output(true, 30);
    const display = lineDisplay(out);
    const lines = progressLines(rollout(1, [{ state: TASK_PREPARING, error: "x".repeat(100) }]), "");
    display.show(lines);
    display.show([...lines, "verify: x"]);
    expect(written[0]!.split("\n")[1]).to.equal(`\x1b[2K${`1/1: preparing ${"x".repeat(100)}`.slice(0, 30)}`);
    expect(written[1]!.startsWith("\x1b[2A")).to.equal(true);
  });

  it("shows only the overall line for more than 20 slots", () => {
    expect(progressLines(rollout(21, [], { running: 21, updated: 21 }), "")).to.deep.equal([
      "overall progress: 21 out of 21 tasks",
    ]);
  });
});
