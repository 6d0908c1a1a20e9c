import { expect } from "chai";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { Mount } from "#proto/gen/types.ts";

describe("a container that a backup has frozen", () => {
  let host: ReturnType<typeof createFakeHost>;
  let runner: Awaited<ReturnType<typeof host.agent>>["runner"];
  beforeEach(async () => {
    host = createFakeHost();
    ({ runner } = await host.agent());
    const task = fakeTask("a");
    task.spec.container.mounts = [Mount.fromPartial({ type: "volume", source: "data", target: "/data" })];
    runner.assign({ ...emptyView, tasks: new Map([["a", task]]) });
    await settle();
  });
  afterEach(() => host.close());
  const isConsistent = (work) => runner.requests.holdWriters(["data"], 1_000, work);

  it("can't be unpaused, and says why", async () => {
    const unpause = async () => {
      const error = await runner.requests.pause("a", false).catch((refusal) => refusal);
      expect(error.message).to.include("frozen for a backup");
      expect(runner.get("a").isHeld).to.equal(true);
    };
    expect(await isConsistent(unpause)).to.equal(true);
    expect(runner.get("a").isHeld).to.equal(false);
  });

  it("may write inside or above the folder of the volume", async () => {
    const paths = ["/srv", "/srv/media/tv", "/srv/media2"];
    const tasks = paths.map((source, i) => {
      const task = fakeTask(`t${i}`);
      task.spec.container.mounts = [Mount.fromPartial({ type: "bind", source, target: "/data" })];
      return task;
    });
    runner.assign({ ...emptyView, tasks: new Map(tasks.map((task) => [task.id, task])) });
    await settle();
    await runner.requests.holdWriters(["bind.srv.media"], 1_000, async () => {
      expect(tasks.map(({ id }) => Boolean(runner.get(id).isHeld))).to.eql([true, true, false]);
    });
  });

  it("fails the copy if a user pauses and unpauses it", async () => {
    const thaw = async () => {
      for (const isPaused of [true, false]) await runner.requests.pause("a", isPaused);
    };
    expect(await isConsistent(thaw)).to.equal(false);
  });

  it("fails the copy if a user had paused it before, and unpauses it", async () => {
    await runner.requests.pause("a", true);
    expect(await isConsistent(() => runner.requests.pause("a", false))).to.equal(false);
  });
});
