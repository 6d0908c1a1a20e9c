import { expect } from "chai";
import { BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { BY_TIME } from "#proto/model/backup.ts";
import { recoveryPoint, volumeSnapshot } from "./choose-snapshot.ts";
import { stateSnapshot } from "./recovery.ts";

const madeAt = (at: number, series = "data/db.1"): BackupSnapshot =>
  BackupSnapshot.fromPartial({ id: `id${at}`, at, series });
const STATES = [130, 139].map((at) => madeAt(at, "cluster"));

describe("the snapshots of a recovery", () => {
  const cases = {
    "the latest state gets the latest volume": { state: 139, times: [120, 150], chosen: 150 },
    "an earlier state gets no later volume": { times: [120, 138], chosen: 120 },
    "but the one that was saved with it": { times: [120, 131, 138], record: { requested: 1 }, chosen: 131 },
    "also by a schedule": { times: [120, 131, 138], record: { dueAt: 130 }, chosen: 131 },
    "also if that has begun first": { times: [120, 129, 138], record: { requested: 1 }, chosen: 129 },
    "not the late success of a failing backup": {
      times: [120, 138],
      record: { dueAt: 125, failure: { attempts: 2 } },
      chosen: 120,
    },
    "nothing older stands in for an unreadable one": { state: 139, times: [110], isComplete: false, chosen: 120 },
    "a time decides alone": { times: [120, 135, 138], at: 135, chosen: 135 },
    "also if it leaves none": { times: [138], at: 135, chosen: undefined },
  };
  for (const [name, { state = 130, times, record, at, isComplete = true, chosen }] of Object.entries(cases))
    it(name, () => {
      const point = recoveryPoint(STATES, madeAt(state, "cluster"), at, isComplete);
      const series = BackupSeries.fromPartial({ last: madeAt(120), ...record });
      expect(
        volumeSnapshot(
          times.map((time) => madeAt(time)),
          point,
          series,
        )?.at,
      ).to.equal(chosen);
    });

  it("a time chooses the state, but never the cluster", () => {
    expect([138, 139].map((at) => stateSnapshot(STATES, BY_TIME, at).at)).to.deep.equal([130, 139]);
    expect(() => stateSnapshot(STATES, BY_TIME, 129)).to.throw(/--at: the oldest/);
    expect(() => stateSnapshot([STATES[0], { ...STATES[1], clusterId: "other" }], BY_TIME, 135)).to.throw("several");
  });
});
