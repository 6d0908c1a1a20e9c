import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import type { ApplyError } from "#net/exec/reconciler.ts";
import { createSharedErrors } from "#node-agent/network/reconciler/shared-errors.ts";

const PLAN: ApplyError = { namespace: "", link: "", object: "plan", code: "internal", reason: "it has failed" };

describe("errors of the networking that all tasks share", () => {
  const setUp = (errorsWith: (tasks: ReadonlySet<string>) => ApplyError[]) => {
    const clock = createManualClock();
    const tasks = new Set<string>();
    const apply = async (): Promise<void> => shared.record(errorsWith(tasks));
    const shared = createSharedErrors({ clock, apply, hasTask: (id) => tasks.has(id) });
    const check = (): Promise<string> => shared.check().then(() => "ok", String);
    return { clock, tasks, apply, shared, check };
  };

  it("fail the check until an apply succeeds", async () => {
    let errors = [PLAN];
    const { apply, check } = setUp(() => errors);
    await apply();
    expect(await check()).to.contain("it has failed (plan)");
    errors = [];
    expect(await check()).to.equal("ok");
  });

  it("don't include those of one link or namespace", async () => {
    const { apply, check } = setUp(() => [
      { ...PLAN, link: "br0" },
      { ...PLAN, namespace: "c-t1" },
    ]);
    await apply();
    expect(await check()).to.equal("ok");
  });

  it("don't count if they go with the task that has caused them", async () => {
    const { clock, tasks, apply, shared, check } = setUp((present) => (present.has("bad") ? [PLAN] : []));
    tasks.add("bad");
    shared.connecting("bad");
    await apply();
    const result = check();
    await clock.pass(10_000);
    tasks.delete("bad");
    await clock.pass(1_000);
    expect(await result).to.equal("ok");
  });
});
