import { expect } from "chai";
import { BackupSeries, BackupSnapshot } from "#proto/gen/types.ts";
import { BY_TIME } from "#proto/model/backup.ts";
import { volumeSnapshot } from "./choose-snapshot.ts";
import { stateSnapshot } from "./recovery.ts";

const madeAt = (at: number, series = "data/db.1"): BackupSnapshot =>
  BackupSnapshot.fromPartial({ id: `id${at}`, at, series });
const STATES = [130, 139].map((at) => madeAt(at, "cluster"));

describe("the snapshots of a recovery", () => {
  const cases = {
    "any state gets the latest volume": { times: [120, 150], chosen: 150 },
    "nothing older stands in for one that is gone": { times: [110], chosen: 120 },
    "a time decides alone": { times: [120, 135, 138], at: 135, chosen: 135 },
    "also if it leaves none": { times: [138], at: 135, chosen: undefined },
  };
  for (const [name, { times, at, chosen }] of Object.entries(cases))
    it(name, () => {
      const series = BackupSeries.fromPartial({ last: madeAt(120) });
      expect(
        volumeSnapshot(
          times.map((time) => madeAt(time)),
          at,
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
