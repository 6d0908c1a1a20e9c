import { appendFileSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { MS_BIND, MS_RDONLY, MS_REMOUNT, mount, umount } from "#base/linux/mount.ts";
import { silentLogger } from "#base/log.ts";
import { readLastRecord } from "#base/node/last-record.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import type { AssignedView } from "#node-agent/tasks/reconcile/task-context.ts";
import { checkRecordsWritable, saveTask } from "#node-agent/tasks/reconcile/task-files.ts";
import { createFakeHost, fakeTask, settle } from "#node-agent/tasks/reconcile/testing/fake-host.ts";
import { ServiceEndpoint } from "#proto/gen/dispatcher.ts";
import { RoutedService } from "#proto/gen/route_view.ts";
import type { TaskStatus } from "#proto/gen/types.ts";
import { NetworkAttachment, PortConfig, PortProtocol, Task, TaskState } from "#proto/gen/types.ts";
import { taskError } from "#proto/model/task-error.ts";

const { TASK_COMPLETE, TASK_FAILED, TASK_ORPHANED, TASK_PREPARING, TASK_REJECTED, TASK_RUNNING, TASK_SHUTDOWN } =
  TaskState;
const view = (...tasks: Task[]): AssignedView => ({
  ...emptyView,
  tasks: new Map(tasks.map((task) => [task.id, task])),
});

describe("task runner", () => {
  let host: ReturnType<typeof createFakeHost>;
  beforeEach(() => {
    host = createFakeHost();
  });
  afterEach(() => host.close());
  const last = (id: string) => host.reports.findLast((r) => r.taskId === id)!.status!;
  const states = (id: string) => host.reports.filter((r) => r.taskId === id).map((r) => r.status!.state);
  const starts = (id: string) => host.runtime.calls.filter((c) => c === `start ${id}`).length;
  const expectNothingLeft = async (when?: string) => {
    expect(await host.runtime.list(), when).to.deep.equal([]);
    expect([...host.mounts]).to.deep.equal([]);
    expect([...host.wired()]).to.deep.equal([]);
    expect(host.records()).to.deep.equal([]);
  };

  it("runs assigned tasks, stops those that should stop, and forgets removed ones", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a"), fakeTask("b")));
    await settle();
    expect(states("a").at(-1)).to.equal(TASK_RUNNING);
    expect(runner.running()).to.equal(2);
    runner.assign(view(fakeTask("a", TASK_SHUTDOWN), fakeTask("b")));
    await settle();
    expect(states("a").at(-1)).to.equal(TASK_SHUTDOWN);
    expect(runner.get("a")).to.not.equal(undefined);
    runner.assign(view(fakeTask("b")));
    await settle();
    expect(runner.get("a")).to.equal(undefined);
    expect(host.records()).to.deep.equal(["b"]);
    await runner.removeAll();
    await expectNothingLeft();
  });

  it("reports that a rotated secret can't be written, and signals the container once that has succeeded", async () => {
    let isFull = false;
    const write = () => {
      if (isFull) throw new Error("no space");
      return [];
    };
    const { runner } = await host.agent({ sharedFiles: { write, has: () => true, remove() {} } });
    const assign = (value) => {
      const container = { image: "app:1", secrets: [{ id: `v${value}`, signal: "HUP" }] };
      runner.assign(view(Task.fromPartial({ ...fakeTask("a"), specVersion: 1, spec: { container } })));
      return settle();
    };
    const seen = () => [last("a").files, host.runtime.calls.filter((call) => call.includes("HUP")).length];
    await assign(1);
    expect(seen()).to.deep.equal([{ specVersion: 1, secretIds: ["v1"], error: "" }, 0]);
    isFull = true;
    await assign(2);
    expect(seen()).to.deep.equal([{ specVersion: 1, secretIds: ["v2"], error: "no space" }, 0]);
    isFull = false;
    await host.pass(5_000);
    await settle();
    expect(seen()).to.deep.equal([{ specVersion: 1, secretIds: ["v2"], error: "" }, 1]);
  });

  it("reports the files of an adopted container whose status lacks them", async () => {
    const sharedFiles = { write: () => [], has: () => true, remove() {} };
    const save = (dir, task) => saveTask(dir, { ...task, status: { ...task.status, files: undefined } });
    const container = { image: "app:1", secrets: [{ id: "v1", signal: "HUP" }] };
    const first = await host.agent({ sharedFiles, save });
    first.runner.assign(view(Task.fromPartial({ ...fakeTask("a"), specVersion: 1, spec: { container } })));
    await settle();
    first.runner.close();
    const { runner } = await host.agent({ sharedFiles });
    expect(runner.statusOf("a").status.files).to.deep.equal({ specVersion: 1, secretIds: ["v1"], error: "" });
  });

  it("reports the end of a task that was missing in the view when it ended", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    host.runtime.fail("remove", "a");
    runner.assign(view());
    await settle();
    expect(states("a").at(-1)).to.equal(TASK_RUNNING);
    runner.assign(view(fakeTask("a")));
    await settle();
    expect(states("a").at(-1)).to.equal(TASK_SHUTDOWN);
  });

  it("reports that a container can't be stopped, and tries again", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    host.runtime.fail("stop", "a", new TswarmError("unavailable", "process 7 has not ended"));
    runner.assign(view(fakeTask("a", TASK_SHUTDOWN)));
    await settle();
    expect(last("a")).to.include({ state: TASK_RUNNING, error: "process 7 has not ended" });
    host.pass(1_000);
    await settle();
    expect(last("a")).to.include({ state: TASK_SHUTDOWN, error: "" });
  });

  it("starts created containers before it creates more, and creates none for tasks that should stop", async () => {
    const { runner } = await host.agent();
    const ids = Array.from({ length: 40 }, (_, i) => `t${i}`);
    const created = () => host.runtime.calls.filter((call) => call.startsWith("create")).length;
    const nextTurn = () => new Promise<void>((resolve) => setImmediate(resolve));
    const create = host.runtime.create.bind(host.runtime);
    host.runtime.create = (spec) => nextTurn().then(() => create(spec));
    runner.assign(view(...ids.map((id) => fakeTask(id))));
    while (runner.running() === 0) await nextTurn();
    expect(created(), "created when the first one runs").to.be.lessThan(ids.length / 2);
    runner.assign(view());
    await settle();
    expect(created(), "created in all").to.be.lessThan(ids.length);
    await expectNothingLeft();
  });

  it("does not delay a container until all tasks of a large service were created", async () => {
    const { runner } = await host.agent();
    const large = Array.from({ length: 40 }, (_, i) => ({ ...fakeTask(`t${i}`), serviceId: "large" }));
    runner.assign(view(...large, fakeTask("small")));
    await settle();
    const created = host.runtime.calls.filter((call) => call.startsWith("create"));
    expect(created).to.have.length(41);
    expect(created.indexOf("create small")).to.be.lessThan(10);
  });

  it("lets the progress of a service be reported later while other containers wait, but nothing else", async () => {
    const { runner } = await host.agent();
    const large = Array.from({ length: 80 }, (_, i) => ({ ...fakeTask(`t${i}`), serviceId: "large" }));
    host.runtime.fail("create", "t10");
    runner.assign(view(...large, { ...fakeTask("alone"), serviceId: "" }));
    await settle();
    const delayOf = (id: string) => host.reports.findLast((report) => report.taskId === id)!.withinMs;
    expect(delayOf("t9")).to.equal(500);
    expect(last("t10").state).to.equal(TASK_REJECTED);
    expect([delayOf("t10"), delayOf("alone"), host.reports.at(-1)!.withinMs]).to.deep.equal([0, 0, 0]);
  });

  for (const serviceId of ["", "web"])
    it(`reports a ${serviceId ? "task" : "standalone container"} at once when it is ready or runs, but not on its way there`, async () => {
      const { runner } = await host.agent();
      const created = { ...fakeTask("created"), serviceId, desiredState: TaskState.TASK_READY };
      runner.assign(view(created));
      await settle();
      runner.assign(view(created, { ...fakeTask("started"), serviceId }));
      await settle();
      const urgent = (id: string) =>
        host.reports.filter((each) => each.taskId === id && each.withinMs === 0).map(({ status }) => status!.state);
      expect(urgent("created")).to.deep.equal([TaskState.TASK_READY]);
      expect(urgent("started")).to.deep.equal([TaskState.TASK_STARTING, TaskState.TASK_RUNNING]);
    });

  it("lets a replica's report wait while another one is created, and sends both with the last", async () => {
    const { runner } = await host.agent();
    const slow = Promise.withResolvers<void>();
    const create = host.runtime.create.bind(host.runtime);
    host.runtime.create = async (spec) => (spec.id === "slow" ? slow.promise.then(() => create(spec)) : create(spec));
    const replicas = ["slow", "quick"].map((id) => ({ ...fakeTask(id), serviceId: "web" }));
    const urgent = () => host.reports.filter(({ withinMs }) => withinMs === 0).map(({ taskId }) => taskId);
    runner.assign(view(replicas[0]!));
    await settle();
    runner.assign(view(...replicas));
    await settle();
    expect([last("quick").state, urgent()]).to.deep.equal([TaskState.TASK_RUNNING, []]);
    slow.resolve();
    await settle();
    expect([last("slow").state, urgent().at(-1)]).to.deep.equal([TaskState.TASK_RUNNING, "slow"]);
  });

  it("updates /etc/hosts when the networks of a running container change, also after a restart of the agent", async () => {
    const { runner } = await host.agent();
    const on = (...addresses: string[]): Task => ({
      ...fakeTask("a"),
      attachments: addresses.map((ipv4) => NetworkAttachment.fromPartial({ ipv4 })),
    });
    runner.assign(view(on("10.0.0.2/24")));
    await settle();
    const path = join(host.dir, "a", "hosts");
    const { ino } = statSync(path);
    appendFileSync(path, "192.0.2.7\tmine\n");
    const own = () => readFileSync(path, "utf8").split("\n").slice(6);
    runner.assign(view(on("10.0.0.2/24", "10.1.0.2/24")));
    expect(own()).to.deep.equal(["10.0.0.2\ta", "192.0.2.7\tmine", "10.1.0.2\ta", ""]);
    runner.close();
    const again = await host.agent();
    again.runner.assign(view(on("10.0.0.2/24")));
    expect(own()).to.deep.equal(["10.0.0.2\ta", "192.0.2.7\tmine", ""]);
    expect(statSync(path).ino, "the file that the container has").to.equal(ino);
    await again.runner.removeAll();
  });

  it("reports the addresses that a container gets from the LAN, and writes them to /etc/hosts", async () => {
    const { runner } = await host.agent();
    const task: Task = {
      ...fakeTask("a"),
      attachments: [NetworkAttachment.fromPartial({ networkId: "lan", clientId: "02:00:00:00:00:07" })],
    };
    const lease = (ipv4: string) => host.lanAddresses.set("a", [{ networkId: "lan", ipv4, ipv6: "" }]);
    const reported = () => host.reports.at(-1)!.addresses.map(({ ipv4 }) => ipv4);
    const own = () =>
      readFileSync(join(host.dir, "a", "hosts"), "utf8")
        .split("\n")
        .slice(6);
    lease("192.0.2.7/24");
    runner.assign(view(task));
    await settle();
    expect([reported(), own()]).to.deep.equal([["192.0.2.7/24"], ["192.0.2.7\ta", ""]]);
    lease("192.0.2.8/24");
    runner.addressesChanged("a");
    expect([reported(), own()]).to.deep.equal([["192.0.2.8/24"], ["192.0.2.8\ta", ""]]);
    // The view does not have the new address yet.
    runner.assign(view(task));
    expect(own()).to.deep.equal(["192.0.2.8\ta", ""]);
    lease("");
    runner.addressesChanged("a");
    expect(host.reports.at(-1)!.status!.error).to.equal("no server answers");
    lease("192.0.2.8/24");
    runner.addressesChanged("a");
    expect(host.reports.at(-1)!.status!.error).to.equal("");
    await runner.removeAll();
    runner.addressesChanged("a");
  });

  it("reports how a task ended", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("ok"), fakeTask("bad"), fakeTask("oom")));
    await settle();
    host.runtime.exit("ok", 0);
    host.runtime.exit("bad", 3);
    host.runtime.exit("oom", 137, taskError("out_of_memory", { exitCode: 137 }));
    await settle();
    expect(states("ok").at(-1)).to.equal(TASK_COMPLETE);
    expect(last("bad")).to.include({ state: TASK_FAILED, exitCode: 3, error: "task: non-zero exit (3)" });
    expect(last("oom").errorInfo).to.deep.equal({ code: "out_of_memory", args: { exitCode: "137" } });
    expect([...host.mounts]).to.deep.equal([]);
  });

  it("signals readers of a log when it is complete, also after a restart of the agent", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    const { ended } = runner.get("a")!;
    expect(ended.aborted).to.equal(false);
    host.runtime.exit("a", 0);
    await settle();
    expect(ended.aborted).to.equal(true);
    runner.close();
    expect((await host.agent()).runner.get("a")!.ended.aborted).to.equal(true);
  });

  it("reports a shell's exit codes for a command that does not exist or can't be executed", async () => {
    const { runner } = await host.agent();
    const messages = {
      missing: taskError("program_not_found", { program: "x" }),
      file: taskError("program_not_executable", {}),
      mount: "failed to create container: error stat'ing file `/x`: No such file or directory",
    };
    for (const [id, message] of Object.entries(messages))
      host.runtime.fail("create", id, new TswarmError("internal", message));
    runner.assign(view(...Object.keys(messages).map((id) => fakeTask(id))));
    await settle();
    const codes = Object.keys(messages).map((id) => host.reports.findLast((r) => r.taskId === id)!.status!.exitCode);
    expect(codes).to.deep.equal([127, 126, 0]);
  });

  it("reports when a container has ended, even if no agent was running then", async () => {
    const first = await host.agent();
    first.runner.assign(view(fakeTask("a")));
    await settle();
    first.runner.close();
    host.runtime.exit("a", 0);
    const [ended] = await host.runtime.list();
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    const { status } = host.reports.findLast((r) => r.taskId === "a")!;
    expect(status).to.include({ state: TASK_COMPLETE, at: ended!.exit!.at });
    await runner.removeAll();
  });

  it("rejects a task whose pinned image is missing, even if another image has its name", async () => {
    const { runner } = await host.agent();
    const spec = { container: { image: "app:1", imageDigest: "sha256:gone" } };
    runner.assign(view(Task.fromPartial({ ...fakeTask("a"), spec })));
    await settle();
    expect(last("a")).to.include({ state: TASK_REJECTED });
    expect(last("a").error).to.include("no registry has app:1 sha256:gone");
  });

  it("reports that it pulls an image, and stops when the task should no longer run", async () => {
    const { runner } = await host.agent();
    let signal: AbortSignal | undefined;
    host.supply = (_container, _auth, given) => {
      signal = given;
      return new Promise(() => {});
    };
    const task = Task.fromPartial({ ...fakeTask("a"), spec: { container: { image: "web:1" } } });
    runner.assign(view(task));
    await settle();
    expect(last("a")).to.include({ state: TASK_PREPARING, message: "pulling web:1" });
    runner.assign(view({ ...task, desiredState: TASK_SHUTDOWN }));
    await settle();
    expect([last("a").state, signal!.aborted]).to.deep.equal([TASK_SHUTDOWN, true]);
  });

  it("reports the progress of a pull at a limited rate, and not while it stands still", async () => {
    const { runner } = await host.agent();
    let receive = (_: number): void => {};
    const pulled = Promise.withResolvers<void>();
    host.supply = (_container, _auth, _signal, onProgress) => {
      receive = (receivedBytes) => onProgress!({ source: "node2", fromNode: true, receivedBytes, totalBytes: 0 });
      return pulled.promise;
    };
    runner.assign(view(Task.fromPartial({ ...fakeTask("a"), spec: { container: { image: "web:1" } } })));
    await settle();
    const reports = host.reports.length;
    for (let i = 1; i <= 3_000; i++) {
      receive(Math.min(i, 500));
      host.pass(100);
    }
    expect(host.reports).to.have.length(reports + 7);
    expect(last("a").transfer).to.include({ image: "web:1", source: "node2", receivedBytes: 500 });
    pulled.reject(new TswarmError("unavailable", "cut"));
    await settle();
    expect(last("a")).to.include({ state: TASK_REJECTED, transfer: undefined });
  });

  it("reports the first OOM kill at once, further ones at a limited rate, and all with the end", async () => {
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    const reports = host.reports.length;
    for (let count = 1; count <= 60; count++) {
      host.runtime.onOomKills.get("a")!(count);
      host.pass(1_000);
    }
    expect(host.reports.slice(reports).map(({ status }) => status!.oomKills?.count)).to.deep.equal([1, 10, 30]);
    host.runtime.exit("a", 3);
    await settle();
    expect([last("a").error, last("a").oomKills?.count]).to.deep.equal(["task: non-zero exit (3)", 60]);
  });

  it("gets the images of mounts too, and rejects the task without them", async () => {
    const { runner } = await host.agent();
    const asked: string[] = [];
    host.supply = async ({ image }) => {
      asked.push(image);
      throw new TswarmError("not_found", `no registry has ${image}`);
    };
    const mounts = ["checked:1", "web:1"].map((source) => ({ type: "image", source, target: `/${source}` }));
    runner.assign(view(Task.fromPartial({ ...fakeTask("a"), spec: { container: { image: "app:1", mounts } } })));
    await settle();
    expect(asked).to.deep.equal(["web:1"]);
    expect(last("a")).to.include({ state: TASK_REJECTED, error: "no registry has web:1" });
  });

  it("rejects a task whose image can't be read after its transfer", async () => {
    const { runner } = await host.agent();
    host.supply = async () => {};
    runner.assign(view(Task.fromPartial({ ...fakeTask("a"), spec: { container: { image: "web:1" } } })));
    await settle();
    expect(last("a")).to.include({ state: TASK_REJECTED });
  });

  it("rejects a task that can't be prepared, and releases its resources", async () => {
    const { runner } = await host.agent();
    const missing = { ...fakeTask("missing"), spec: { ...fakeTask("x").spec!, container: undefined } };
    missing.spec.container = { ...fakeTask("x").spec!.container!, image: "other" } as never;
    host.runtime.fail("create", "broken");
    runner.assign(view(missing as Task, fakeTask("broken")));
    await settle();
    expect(states("missing").at(-1)).to.equal(TASK_REJECTED);
    expect(states("broken").at(-1)).to.equal(TASK_REJECTED);
    expect([...host.mounts, ...host.wired()]).to.deep.equal([]);
  });

  it("rejects a hostname that is too long after its template was expanded", async () => {
    const { runner } = await host.agent();
    const task = fakeTask("long");
    task.spec!.container!.hostname = `${"n".repeat(60)}-123`;
    runner.assign(view(task));
    await settle();
    expect(last("long")).to.include({ state: TASK_REJECTED });
    expect(last("long").error).to.match(/^hostname: .* has 64 characters\. Use at most 63/);
  });

  it("fails a task whose running container has disappeared, and does not run it again", async () => {
    const first = await host.agent();
    first.runner.assign(view(fakeTask("a")));
    await settle();
    host.crashAfter(1);
    await host.runtime.remove("a");
    const { runner } = await host.agent();
    runner.assign(view(fakeTask("a")));
    await settle();
    expect(states("a").at(-1)).to.equal(TASK_FAILED);
    expect(starts("a")).to.equal(1);
    // A code of 0 would look like a success.
    expect(last("a").exitCode).to.equal(255);
  });

  it("does not run tasks again that are running or have ended for the control plane", async () => {
    const { runner } = await host.agent();
    const known = (id: string, state: TaskState): Task => ({
      ...fakeTask(id),
      status: { ...fakeTask(id).status!, state },
    });
    runner.assign(view(known("ran", TASK_RUNNING), known("done", TASK_COMPLETE), known("lost", TASK_ORPHANED)));
    await settle();
    expect(host.runtime.calls.filter((c) => c.startsWith("create"))).to.deep.equal([]);
    expect(states("ran")).to.deep.equal([TASK_RUNNING, TASK_FAILED]);
  });

  it("removes directories with an incomplete record, and containers without a task", async () => {
    mkdirSync(join(host.dir, "empty"));
    mkdirSync(join(host.dir, "torn"));
    writeFileSync(join(host.dir, "torn", "task.bin"), "");
    mkdirSync(join(host.dir, "junk"));
    writeFileSync(join(host.dir, "junk", "task.bin"), Buffer.from([0xff, 0xff, 0xff]));
    host.mounts.add(join(host.dir, "torn", "rootfs"));
    await host.runtime.create({ id: "stray" } as never);
    const { runner } = await host.agent();
    runner.assign(view());
    await settle();
    await expectNothingLeft();
  });

  it("creates the folder for records if it is missing", () => {
    checkRecordsWritable(join(host.dir, "new"));
    expect(host.records()).to.deep.equal(["new"]);
  });

  it("starts on a read-only disk with an incomplete record, and stops containers", async () => {
    const first = await host.agent();
    first.runner.assign(view(fakeTask("a")));
    await settle();
    first.runner.close();
    mkdirSync(join(host.dir, "empty"));
    host.runtime.fail("remove", "stray", new TswarmError("internal", "read-only"));
    await host.runtime.create({ id: "stray" } as never);
    mount(host.dir, host.dir, "", MS_BIND, "");
    try {
      mount("", host.dir, "", MS_BIND | MS_REMOUNT | MS_RDONLY, "");
      const { runner } = await host.agent();
      expect(() => checkRecordsWritable(host.dir)).to.throw("EROFS");
      runner.assign(view(fakeTask("a", TASK_SHUTDOWN)));
      await settle();
      expect(last("a").state).to.equal(TASK_SHUTDOWN);
    } finally {
      umount(host.dir);
    }
  });

  describe("on a full disk", () => {
    const full = () => {
      host.mayWrite = () => false;
    };
    const free = () => {
      host.mayWrite = () => true;
    };
    const recorded = (id: string) => Task.decode(readLastRecord(join(host.dir, id, "task.bin"))!).status!.state;

    it("keeps a task running when a single write fails after its container was started", async () => {
      const { runner } = await host.agent();
      let failed = 0;
      host.mayWrite = () => starts("a") === 0 || failed++ > 0;
      runner.assign(view(fakeTask("a")));
      await settle();
      expect(states("a").at(-1)).to.equal(TASK_RUNNING);
      expect(failed).to.be.greaterThan(0);
      runner.assign(view(fakeTask("a", TASK_SHUTDOWN)));
      await settle();
      expect(states("a").at(-1)).to.equal(TASK_SHUTDOWN);
      expect(await host.runtime.list()).to.deep.equal([]);
      await runner.removeAll();
      await expectNothingLeft();
    });

    it("rejects new tasks and still stops others, and runs new tasks when the disk has space again", async () => {
      const { runner } = await host.agent();
      runner.assign(view(fakeTask("stopped"), fakeTask("ended"), fakeTask("runs")));
      await settle();
      full();
      const known = [fakeTask("stopped", TASK_SHUTDOWN), fakeTask("ended"), fakeTask("runs")];
      runner.assign(view(...known, fakeTask("new")));
      host.runtime.exit("ended", 0);
      await settle();
      expect(last("new")).to.include({ state: TASK_REJECTED });
      expect(last("new").error).to.match(/failed to record the task in .*: ENOSPC/);
      expect(starts("new")).to.equal(0);
      expect(last("stopped").state).to.equal(TASK_SHUTDOWN);
      expect(last("ended").state).to.equal(TASK_COMPLETE);
      expect(runner.running()).to.equal(1);
      free();
      host.pass(20_000);
      runner.assign(view(...known, fakeTask("new"), fakeTask("later")));
      await settle();
      expect(last("later").state).to.equal(TASK_RUNNING);
      expect(["stopped", "ended", "new"].map(recorded)).to.deep.equal([TASK_SHUTDOWN, TASK_COMPLETE, TASK_REJECTED]);
      await runner.removeAll();
      await expectNothingLeft();
    });

    it("reports a failed component while records can't be written, even without new tasks", async () => {
      const { runner } = await host.agent();
      const passTime = async (seconds: number): Promise<void> => {
        for (let n = 0; n < seconds; n++) {
          host.pass(1_000);
          await settle();
        }
      };
      full();
      runner.assign(view(fakeTask("new")));
      await settle();
      await passTime(10);
      expect(host.componentErrors()).to.deep.equal(["task records: ENOSPC: no space left on device, write"]);
      runner.assign(view());
      await settle();
      await passTime(60);
      expect(host.componentErrors()).to.have.length(1);
      free();
      await passTime(30);
      expect(host.componentErrors()).to.deep.equal([]);
      await expectNothingLeft();
    });

    it("writes a missing record later by itself", async () => {
      const { runner } = await host.agent();
      host.mayWrite = () => starts("a") === 0;
      runner.assign(view(fakeTask("a")));
      await settle();
      expect(recorded("a")).to.equal(TaskState.TASK_STARTING);
      host.pass(1_000);
      await settle();
      free();
      host.pass(2_000);
      await settle();
      expect(recorded("a")).to.equal(TASK_RUNNING);
    });

    it("adopts running containers with a new agent although their records are outdated", async () => {
      const first = await host.agent();
      host.mayWrite = () => starts("a") === 0;
      first.runner.assign(view(fakeTask("a"), fakeTask("b")));
      await settle();
      first.runner.close();
      const { runner } = await host.agent();
      host.runtime.exit("b", 3);
      runner.assign(view(fakeTask("a"), fakeTask("b")));
      await settle();
      expect(runner.running()).to.equal(1);
      expect([starts("a"), starts("b")]).to.deep.equal([1, 1]);
      expect(last("b")).to.include({ state: TASK_FAILED, exitCode: 3 });
      free();
      await runner.removeAll();
      await expectNothingLeft();
    });

    it("does not run a task with a new agent that was rejected without a record", async () => {
      const first = await host.agent();
      full();
      first.runner.assign(view(fakeTask("a")));
      await settle();
      expect(last("a").state).to.equal(TASK_REJECTED);
      first.runner.close();
      free();
      const { runner } = await host.agent();
      // The view on disk was saved before the rejection. The managers' view follows a moment later.
      runner.assign(view(fakeTask("a")));
      await settle();
      runner.assign(view({ ...fakeTask("a"), status: last("a") && { ...last("a"), state: TASK_REJECTED } }));
      await settle();
      expect(runner.running()).to.equal(0);
    });
  });

  describe("with clients", () => {
    const service = { networkId: "n", serviceId: "s" };
    const serving = (id: string, desired: TaskState = TASK_RUNNING, drainMs?: number): Task => {
      const task = fakeTask(id, desired);
      return Task.fromPartial({
        ...task,
        serviceId: "s",
        attachments: [{ networkId: "n" }],
        spec: { ...task.spec!, drainMs },
      });
    };
    const served = (task: Task, drained = false): AssignedView => ({
      ...view(task),
      services: new Map([["service/n/s", ServiceEndpoint.fromPartial(service)]]),
      drained: new Map(drained ? [[task.id, { taskId: task.id }]] : []),
    });
    const stopped = (id: string) => host.runtime.calls.some((call) => call.startsWith(`stop ${id} `));
    const start = async (task: Task) => {
      const { runner } = await host.agent();
      runner.assign(served(task));
      await settle();
      expect(states(task.id).at(-1)).to.equal(TASK_RUNNING);
      return runner;
    };

    it("stops a task when it is drained and its connections have ended", async () => {
      const runner = await start(serving("a"));
      host.connections = 2;
      runner.assign(served(serving("a", TASK_SHUTDOWN)));
      await settle();
      host.pass(1_000);
      await settle();
      expect(stopped("a")).to.equal(false);
      expect(host.reports.at(-1)!.status).to.include({ state: TASK_RUNNING, message: "draining" });
      runner.assign(served(serving("a", TASK_SHUTDOWN), true));
      await settle();
      expect(stopped("a"), "with connections").to.equal(false);
      host.connections = 0;
      host.pass(100);
      await settle();
      expect(stopped("a")).to.equal(true);
      expect(host.reports.at(-1)!.status).to.include({ state: TASK_SHUTDOWN, message: "shutdown" });
      expect(runner.interruptedConnections()).to.equal(0);
    });

    it("stops a drained task immediately when no client is connected", async () => {
      const runner = await start(serving("a"));
      runner.assign(served(serving("a", TASK_SHUTDOWN), true));
      await settle();
      expect(stopped("a")).to.equal(true);
      expect(host.reports.map((r) => r.status!.message)).not.to.include("draining");
    });

    /** On the fake clock. The view has the task as drained after `removalMs`. */
    const drain = async (drainMs: number, removalMs: number, endpoint = {}) => {
      const warnings: string[] = [];
      const { runner } = await host.agent({ logger: { ...silentLogger, warn: (text) => warnings.push(text) } });
      runner.assign(served(serving("a", TASK_RUNNING, drainMs)));
      await settle();
      const services = new Map([["service/n/s", ServiceEndpoint.fromPartial({ ...service, ...endpoint })]]);
      const networks = new Map([["n", { spec: { driver: "overlay" } }]]);
      const backends = new Map([["n/s", new Map(endpoint.backends?.map((backend) => [backend.taskId, backend]))]]);
      for (let ms = 0; ms < 60_000; ms += 100) {
        runner.assign({
          ...served(serving("a", TASK_SHUTDOWN, drainMs), ms >= removalMs),
          services,
          networks,
          backends,
        });
        await settle();
        if (stopped("a")) return { ms, warnings: warnings.length, interrupted: runner.interruptedConnections() };
        host.pass(100);
      }
    };

    for (const [what, drainMs, removalMs, ms, warnings] of [
      ["after its drain time", 700, 0, 700, 0],
      ["a short drain time after the last node has removed it", 700, 2_000, 2_700, 0],
      ["after a long drain time, which includes the wait for nodes", 11_000, 2_000, 11_000, 0],
      ["with a warning if a node never removes it", 700, Infinity, 10_000, 1],
    ])
      it(`stops a task with connections ${what}`, async () => {
        host.connections = 1;
        expect(await drain(drainMs, removalMs, { backends })).to.eql({ ms, warnings, interrupted: 1 });
      });

    it("does not prolong the outage of a last backend for a node that never removes it", async () =>
      expect(await drain(700, Infinity)).to.include({ ms: 700 }));

    const backends = [{ taskId: "b" }];
    for (const [what, drainMs, endpoint, ms] of [
      ["when cached DNS answers with its address have expired", 10_000, { backends }, 5_200],
      ["after its drain time, despite cached DNS answers", 700, { backends }, 900],
      ["at once behind a virtual IP", 10_000, { backends, vip4: "10.0.0.2" }, 200],
      ["at once if its name has no other address", 10_000, {}, 200],
    ])
      it(`stops an idle task ${what}`, async () => {
        expect(await drain(drainMs, 200, endpoint)).to.eql({ ms, warnings: 0, interrupted: 0 });
      });

    it("does not restart the drain time with a new agent", async () => {
      const runner = await start(serving("a"));
      runner.assign(served(serving("a", TASK_SHUTDOWN)));
      await settle();
      host.pass(9_000);
      await settle();
      runner.close();
      const next = (await host.agent()).runner;
      next.assign(served(serving("a", TASK_SHUTDOWN)));
      await settle();
      expect(stopped("a")).to.equal(false);
      // Draining is only recorded after 300 ms. The fake clock jumped by 9 s, so the record is 9 s late.
      host.pass(10_000);
      await settle();
      expect(stopped("a")).to.equal(true);
    });

    it("stops a task immediately without a drain time, and when its service is removed", async () => {
      const runner = await start(serving("a", TASK_RUNNING, 0));
      host.connections = 1;
      runner.assign(served(serving("a", TASK_SHUTDOWN, 0)));
      await settle();
      expect(stopped("a")).to.equal(true);
      runner.assign(served(serving("b")));
      await settle();
      runner.assign(served(serving("b", TASK_SHUTDOWN)));
      await settle();
      expect(stopped("b")).to.equal(false);
      runner.assign(view(serving("b", TASK_SHUTDOWN)));
      await settle();
      expect(stopped("b")).to.equal(true);
    });

    it("reports a task as running when it listens", async () => {
      const { runner } = await host.agent();
      host.listening = false;
      runner.assign(
        served({ ...serving("a"), ports: [PortConfig.fromPartial({ target: 80, protocol: PortProtocol.TCP })] }),
      );
      await settle();
      expect(starts("a")).to.equal(1);
      expect(states("a").at(-1)).to.equal(TaskState.TASK_STARTING);
      host.listening = true;
      host.pass(100);
      await settle();
      expect(states("a").at(-1)).to.equal(TASK_RUNNING);
    });

    describe("and a route", () => {
      const LISTENING = { ports: ["80/tcp"] };
      const routed = (task: Task): AssignedView => ({
        ...served(task),
        routes: new Map([["routes/n/s", RoutedService.fromPartial({ serviceId: "s", routes: [{ port: 80 }] })]]),
      });
      const pass = async (ms: number): Promise<TaskStatus> => {
        for (let passed = 0; passed < ms; passed += 2_000) {
          await settle();
          host.pass(2_000);
        }
        await settle();
        return host.reports.at(-1)!.status!;
      };

      it("reports where the first task listens, also after it counts as running", async () => {
        host.listening = false;
        (await host.agent()).runner.assign(routed(serving("a")));
        expect(await pass(110_000)).to.include({ state: TASK_RUNNING });
        host.listening = true;
        expect((await pass(14_000)).listening).to.eql(LISTENING);
      });

      it("keeps a later task starting until it listens there too, and reports when that takes too long", async () => {
        host.listening = false;
        (await host.agent()).runner.assign(routed({ ...serving("a"), formerListening: LISTENING }));
        expect(await pass(110_000)).to.include({ state: TaskState.TASK_STARTING, error: "" });
        expect((await pass(14_000)).error).to.contain("does not listen on 80/tcp");
        expect(stopped("a")).to.equal(false);
        host.listening = true;
        expect(await pass(2_000)).to.include({ state: TASK_RUNNING, error: "" });
      });
    });

    it("reports a task as running after a while if it never listens, and as failed if it ends before", async () => {
      const { runner } = await host.agent();
      host.listening = false;
      const ports = [PortConfig.fromPartial({ target: 80, protocol: PortProtocol.TCP })];
      runner.assign(view({ ...serving("a"), ports }, { ...serving("b"), ports }));
      await settle();
      host.runtime.exit("b", 3);
      for (let ms = 0; ms < 6_000; ms += 100) {
        await settle();
        host.pass(100);
      }
      await settle();
      expect(states("a").at(-1)).to.equal(TASK_RUNNING);
      expect(states("b").at(-1)).to.equal(TASK_FAILED);
    });
  });

  /**
   * Assigns one view after the other. Kills the agent at its n-th step and starts a new one. Returns whether it was
   * killed.
   */
  const runWithCrash = async (n: number, phases: readonly (() => AssignedView)[]): Promise<boolean> => {
    let agent = await host.agent();
    let wasKilled = false;
    host.crashAfter(n);
    for (const phase of phases) {
      const tasks = phase();
      agent.runner.assign(tasks);
      await settle();
      if (!agent.dead()) continue;
      wasKilled = true;
      agent = await host.agent();
      // A new session begins with all statuses.
      host.reports.push(...agent.runner.statuses());
      agent.runner.assign(tasks);
      await settle();
    }
    return wasKilled;
  };

  const resetHost = () => {
    host.close();
    host = createFakeHost();
  };
  const expectAscendingStates = (id: string, at: string) => {
    const all = states(id);
    expect(all, at).to.deep.equal([...all].sort((a, b) => a - b));
  };

  it("runs and stops a service's task exactly once when the agent is killed at any step", async () => {
    const mounting = (desiredState?: TaskState): Task => {
      const mounts = [{ type: "image", source: "checked:1", target: "/x" }];
      return Task.fromPartial({ ...fakeTask("a", desiredState), spec: { container: { image: "app:1", mounts } } });
    };
    let n = 1;
    for (; ; n++) {
      resetHost();
      const killed = await runWithCrash(n, [
        () => view(mounting()),
        () => {
          expect(states("a").at(-1), `killed at step ${n}`).to.equal(TASK_RUNNING);
          return view(mounting(TASK_SHUTDOWN));
        },
        () => {
          expect(states("a").at(-1), `killed at step ${n}`).to.equal(TASK_SHUTDOWN);
          return view();
        },
      ]);
      expect(starts("a"), `killed at step ${n}`).to.equal(1);
      expectAscendingStates("a", `killed at step ${n}`);
      await expectNothingLeft();
      if (!killed) break;
    }
    expect(n).to.be.greaterThan(20);
  });

  it("runs a job exactly once when the agent is killed at any step", async () => {
    let n = 1;
    for (; ; n++) {
      resetHost();
      const killed = await runWithCrash(n, [
        () => view(fakeTask("a")),
        () => {
          host.runtime.exit("a", 0);
          return view(fakeTask("a"));
        },
        () => {
          expect(states("a").at(-1), `killed at step ${n}`).to.equal(TASK_COMPLETE);
          return view();
        },
      ]);
      expect(starts("a"), `killed at step ${n}`).to.equal(1);
      expectAscendingStates("a", `killed at step ${n}`);
      await expectNothingLeft();
      if (!killed) break;
    }
    expect(n).to.be.greaterThan(20);
  });

  it("leaves nothing of a removed task when the agent is killed at any step", async () => {
    for (let n = 1; ; n++) {
      resetHost();
      const agent = await host.agent();
      host.crashAfter(n);
      agent.runner.assign(view(fakeTask("a")));
      await settle();
      const killed = agent.dead();
      host.crashAfter(Number.POSITIVE_INFINITY);
      const { runner } = killed ? await host.agent() : agent;
      runner.assign(view());
      await settle();
      await expectNothingLeft(`killed at step ${n}`);
      if (!killed) break;
    }
  });
});
