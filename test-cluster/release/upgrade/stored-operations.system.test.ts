// A new leader takes over the operations that an earlier release has begun (record-operations.ts).

import { expect } from "chai";
import { orchestrate } from "#control-plane/orchestrator/orchestrate.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import { MovePhase, UpdateState } from "#proto/gen/types.ts";
import { byAge, changedAt, isLeaving, isLive, isRunning, isUnplaced } from "#proto/model/task.ts";
import { knownPart, migrateState, readBackup, useSample } from "#test-cluster/release/upgrade/open-sample.ts";
import { plain } from "#tsctl/output/plain.ts";

const serviceIn = (tx: ReadTx, name: string) => {
  const service = tx.serviceByName(name)!;
  return { service, tasks: tx.tasksOfService(service.id).toSorted(byAge) };
};

const itTakesOver = (sampleName: string): void => {
  const sample = useSample(sampleName);
  let state: State;
  before(async () => {
    state = await readBackup(sample.path("backup"), sample.printed().unlockKey);
    await migrateState(state);
  });

  /** The orchestrator may only fill in fields that the sample lacks. The timers of the sample end after an hour. */
  const expectUnchanged = (name: string): void => {
    const recordedAt = Math.max(...state.all("task").map(changedAt));
    const stored = JSON.parse(JSON.stringify(plain(serviceIn(state, name))));
    for (const minutes of [0, 1, 30]) {
      const tx = state.begin();
      let created = 0;
      orchestrate(tx, { now: recordedAt + minutes * 60_000, newId: () => `new${created++}` }, "all");
      expect(knownPart(plain(serviceIn(tx, name)), stored), `after ${minutes} minutes`).to.deep.equal(stored);
    }
  };

  it("leaves a running canary as it is", () => {
    const { service, tasks } = serviceIn(state, "tried");
    expect(service.updateStatus!.state).to.equal(UpdateState.UPDATE_UPDATING);
    expect(tasks.filter(isRunning).map(({ isCanary }) => Boolean(isCanary))).to.deep.equal([true, false, false]);
    expectUnchanged("tried");
  });

  for (const [name, cause, running] of [
    ["failing", "a failed task", 1],
    ["blocked", "a lack of room", 2],
  ] as const)
    it(`leaves an update paused after ${cause}`, () => {
      const { service, tasks } = serviceIn(state, name);
      expect(service.updateStatus!.state).to.equal(UpdateState.UPDATE_PAUSED);
      expect(tasks.filter(isRunning)).to.have.length(running);
      expectUnchanged(name);
    });

  it("leaves the tasks of a volume move as they are", () => {
    expect([...state.all("move")].map(({ phase }) => phase)).to.deep.equal([MovePhase.MOVE_STOPPING]);
    const [next, old] = serviceIn(state, "db").tasks;
    expect([isLeaving(old!), isLive(next!), isUnplaced(next!)]).to.deep.equal([true, true, true]);
    expectUnchanged("db");
  });
};

for (const name of ["release-0.3.0", "release-0.3.0-then-0.4.0", "release-0.4.0"])
  describe(`stored operations: ${name}`, () => itTakesOver(name));
