import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { NO_CONTAINER_FILES } from "./testing/no-container-files.ts";

describe("a replica whose image declares volumes", () => {
  let host: ReturnType<typeof createFakeHost>;
  let mounted: string[];
  beforeEach(() => {
    host = createFakeHost();
    mounted = [];
  });
  afterEach(() => host.close());
  const status = () => host.reports.at(-1).status;

  const agent = async (more = {}) => {
    const prepare = async (task) => {
      mounted = volumesOn(task);
      return { mounts: [], close() {} };
    };
    const volumes = {
      ...NO_CONTAINER_FILES,
      prepare,
      isUnreported: () => false,
      stopping() {},
      async release() {},
      ...more,
    };
    const { runner } = await host.agent({ volumes });
    const assign = (serviceTraits, fields = {}) => {
      const own = { serviceId: "db", serviceName: "db", slot: 1, spec: { container: { image: "db:1" } } };
      const task = Task.fromPartial({ ...fakeTask("db"), ...own, serviceTraits, ...fields });
      runner.assign({ ...emptyView, tasks: new Map([["db", task]]) });
      return settle();
    };
    return { runner, assign };
  };

  it("reports those with data, and is prepared when its task has them", async () => {
    const { assign } = await agent();
    await assign({ data: {} });
    expect([status().state, status().imageVolumes.paths, mounted]).to.eql([TaskState.TASK_PREPARING, ["/data"], []]);
    await assign({ data: { name: "former", imageVolumes: ["/data"] } });
    expect([status().state, mounted]).to.eql([TaskState.TASK_RUNNING, ["former.1.data"]]);
  });

  it("reports one that a mount covers, and does not wait for it", async () => {
    const container = { image: "db:1", mounts: [{ type: "volume", source: "files", target: "/data" }] };
    await (await agent()).assign({ data: {} }, { spec: { container } });
    expect([status().state, status().imageVolumes?.paths, mounted]).to.eql([
      TaskState.TASK_RUNNING,
      ["/data"],
      ["files"],
    ]);
  });

  it("can be stopped while it waits", async () => {
    const { assign } = await agent();
    await assign({ data: {} });
    await assign({ data: {} }, { desiredState: TaskState.TASK_SHUTDOWN });
    expect(status().state).to.equal(TaskState.TASK_SHUTDOWN);
  });

  it("does not wait for a leader of 0.4.0", async () => {
    await (await agent()).assign({});
    expect([status().state, mounted]).to.eql([TaskState.TASK_RUNNING, ["db.1.data"]]);
  });

  it("is not started while a former container has its files", async () => {
    let wake = () => {};
    let awaits = true;
    const awaitsFiles = (_task, onCollected) => {
      wake = onCollected;
      return awaits;
    };
    await (await agent({ awaitsFiles })).assign({});
    expect(status().state).to.equal(TaskState.TASK_READY);
    awaits = false;
    wake();
    await settle();
    expect(status().state).to.equal(TaskState.TASK_RUNNING);
  });

  it("is not released before the data of its adopted container is recorded", async () => {
    const first = await agent();
    await first.assign({});
    first.runner.close();
    const adopt = () => Promise.reject(new Error("the disk is full"));
    const { runner, assign } = await agent({ adopt });
    await assign({}, { desiredState: TaskState.TASK_SHUTDOWN });
    expect([status().state, runner.holders().length]).to.eql([TaskState.TASK_SHUTDOWN, 1]);
  });
});
