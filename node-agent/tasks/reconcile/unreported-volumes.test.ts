import { expect } from "chai";
import { silentLogger as logger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { VolumeReports } from "#node-agent/reports/description/volume-reports.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Task, TaskState, VolumeRecord } from "#proto/gen/types.ts";
import { NO_CONTAINER_FILES } from "./testing/no-container-files.ts";

describe("a task with a volume on a node that is cut off", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const state = () => host.reports.at(-1).status.state;

  const start = async ({ isExpected = false, isRecorded = true, ...fields } = {}) => {
    let isConnected = false;
    const records = new Map();
    const reports = new VolumeReports({
      volumes: () => records,
      used: () => new Set(["data"]),
      expect() {},
      isExpected: () => isExpected,
      isConnected: () => isConnected,
      record: async () => ({ isRecorded, names: [] }),
      describe: async () => {},
      clock: createManualClock(),
      logger,
    });
    const volumes = {
      ...NO_CONTAINER_FILES,
      async prepare() {
        records.set("data", VolumeRecord.fromPartial({ name: "data" }));
        await reports.changed("data");
        return { mounts: [], close() {} };
      },
      isUnreported: (name, wake) => reports.isUnreported(name, wake),
      async release() {},
    };
    const { runner } = await host.agent({ volumes });
    const spec = { container: { image: "app:1", mounts: [{ type: "volume", source: "data", target: "/data" }] } };
    const assign = (more) => {
      runner.assign({ ...emptyView, tasks: new Map([["db", Task.fromPartial({ ...fakeTask("db"), spec, ...more })]]) });
      return settle();
    };
    const connect = () => {
      isConnected = true;
      reports.sessionAccepted(isRecorded);
      return settle();
    };
    await assign(fields);
    return { assign, connect };
  };

  for (const isRecorded of [true, false])
    it(`starts when managers ${isRecorded ? "with" : "without"} records know of the volume`, async () => {
      const { connect } = await start({ isRecorded });
      expect(state()).to.equal(TaskState.TASK_READY);
      await connect();
      expect(state()).to.equal(TaskState.TASK_RUNNING);
    });

  it("never starts if it is replaced meanwhile", async () => {
    const { assign } = await start();
    await assign({ desiredState: TaskState.TASK_SHUTDOWN });
    expect(host.reports.at(-1).status).to.include({ state: TaskState.TASK_SHUTDOWN, startedAt: 0 });
  });

  for (const [why, fields] of Object.entries({
    "the volume was recorded earlier": { isExpected: true },
    "it can run on no other node": { fixedNodeId: "n1" },
  }))
    it(`starts at once if ${why}`, async () => {
      await start(fields);
      expect(state()).to.equal(TaskState.TASK_RUNNING);
    });
});
