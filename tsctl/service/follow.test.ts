import { once } from "node:events";
import { setImmediate } from "node:timers/promises";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { RolloutPhase, ServiceRollout } from "#proto/gen/control.ts";
import { Service, Task, TaskState, UpdateState } from "#proto/gen/types.ts";
import { followChanged } from "#tsctl/service/follow.ts";
import { failureOf, isScaledBesideCanary } from "#tsctl/service/followed.ts";
import { askedWhole } from "#tsctl/service/overtaken.ts";
import { FakeCluster, NOW, tsctl } from "#tsctl/testing/fake-cluster.ts";

const { TASK_COMPLETE, TASK_FAILED, TASK_PENDING, TASK_RUNNING } = TaskState;
const { ROLLOUT_ARRIVED, ROLLOUT_PAUSED, ROLLOUT_ROLLED_BACK } = RolloutPhase;
const create = ["service", "create", "--name", "web", "--replicas", "2"];
const set = (cluster: FakeCluster, change: Partial<Service>): void => {
  const [service] = [...cluster.services.values()];
  cluster.putService({ ...service!, ...change });
};
const status = (state: UpdateState, message = "") => ({
  updateStatus: { state, startedAt: NOW - 300_000, completedAt: NOW - 180_000, message },
});

describe("waiting for services", () => {
  it("exits with 0 when jobs have completed, and with 1 when they have failed permanently", async () => {
    for (const [state, code] of [
      [TASK_COMPLETE, 0],
      [TASK_FAILED, 1],
    ] as const) {
      const cluster = new FakeCluster();
      cluster.onTask = () => [{ state: TASK_RUNNING }, { state, error: state === TASK_FAILED ? "task: exit 3" : "" }];
      const ran = await tsctl(cluster, [...create, "--restart-condition", "none", "i"]);
      expect(ran.code, ran.out + ran.err).to.equal(code);
      expect(ran.out).to.not.contain("failure");
      if (code === 1) expect(ran.err).to.match(/\d tasks?: exit 3\n[\s\S]*not restarted/);
      expect((await tsctl(cluster, ["service", "wait", "web"])).code).to.equal(code);
    }
  });

  it("says whether a paused update or rollback continues by itself", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-d", "i"]);
    for (const state of [UpdateState.UPDATE_PAUSED, UpdateState.UPDATE_ROLLBACK_PAUSED])
      for (const resumeMessage of ["", undefined]) {
        set(cluster, { updateStatus: { ...status(state, "port in use").updateStatus, resumeMessage } });
        const { err, code } = await tsctl(cluster, ["service", "wait", "web"]);
        expect([code, err.includes("continues by itself")], err).to.eql([1, resumeMessage !== undefined]);
      }
  });

  it("prints for which replica an update waits, and does not take that for a failure", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-d", "i"]);
    const reasons = [{ error: "waits for web.1, which does not serve", slots: 1 }];
    async function* followService() {
      yield ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_WORKING, desired: 2, reasons });
      yield ServiceRollout.fromPartial({ phase: ROLLOUT_ARRIVED, desired: 2, updated: 2 });
    }
    const { out, err, code } = await tsctl(cluster, ["service", "wait", "web"], { control: { followService } });
    expect(out).to.include("held up: waits for web.1").and.not.include("help:");
    expect([code, err]).to.eql([0, ""]);
  });

  const waitThrough = async (flags, ...rollouts) => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-d", "i"]);
    async function* followService(_, { signal }) {
      for (const each of rollouts)
        if (!signal.aborted) yield ServiceRollout.fromPartial({ phase: ROLLOUT_ARRIVED, ...each });
    }
    return tsctl(cluster, ["service", "wait", ...flags, "web"], { control: { followService } });
  };

  it("waits for former tasks only with --stopped", async () => {
    expect((await waitThrough([], { stopping: 1 })).code).to.equal(0);
    const { out, code } = await waitThrough(["--stopped"], { stopping: 1 }, { stopping: 0 });
    expect([code, /has not stopped.*converged/s.test(out)], out).to.eql([0, true]);
  });

  it("does not call a task old whose container has just exited", async () => {
    const crashed = { phase: RolloutPhase.ROLLOUT_WORKING, desired: 1, running: 1, outdated: 0 };
    expect((await waitThrough([], crashed, {})).out).not.to.include("old version");
  });

  it("advises no rollback of a migration", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "-d", "--restart-condition", "none", "i"]);
    set(cluster, status(UpdateState.UPDATE_PAUSED, "1 of 2 tasks failed"));
    const { err } = await tsctl(cluster, ["service", "wait", "web"]);
    expect(err).to.include("tsctl service update --force web").and.not.include("rollback");
  });

  it("exits with 124 after --timeout, and reports what it waited for", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PENDING, error: "no suitable node" }];
    await tsctl(cluster, [...create, "-d", "i"]);
    while ([...cluster.tasks.values()].filter(({ status }) => status?.error).length < 2)
      await new Promise((resolve) => setTimeout(resolve, 1));
    const ran = await tsctl(cluster, ["service", "wait", "--timeout", "30s", "web"]);
    expect(ran.code).to.equal(124);
    expect(ran.err).to.equal(
      "  2 tasks: no suitable node\nTimed out waiting for web: 0 out of 2 tasks. " +
        "The operation continues in the background. Watch it with: tsctl service wait web\n",
    );
    expect(ran.out).to.contain("help: See `tsctl describe service web`. Ctrl-C ends only this display\n");
    const bad = await tsctl(undefined, ["service", "wait", "--timeout", "soon", "web"]);
    expect(bad.err).to.contain('--timeout: "soon" is not a duration');
  });

  it("waits for a removed replica with data, also beside a canary", () => {
    const isOver = (awaitsRemoval) =>
      isScaledBesideCanary({
        asked: { isScaling: true },
        rollout: { isCanary: true, running: 1, desired: 1, awaitsRemoval },
      });
    expect([isOver(true), isOver(undefined)]).to.eql([false, true]);
  });

  describe("whose update waits for a migration", () => {
    const { ROLLOUT_BLOCKED, ROLLOUT_WORKING } = RolloutPhase;
    const waiting = { isWaiting: true, desired: 3, running: 3, reasons: [{ error: "waits for migrate" }] };
    const updateStatus = { state: UpdateState.UPDATE_UPDATING, stable: { specVersion: 1 } };
    const labels = { "com.docker.stack.namespace": "shop" };
    const serviceOf = (id, dependsOn) =>
      Service.fromPartial({ id, specVersion: 2, updateStatus, spec: { annotations: { name: id, labels }, dependsOn } });
    const services = {
      web: serviceOf("web", [{ service: "migrate", completed: true }]),
      migrate: serviceOf("migrate"),
    };
    /** Returns the outcome and the messages. The streams stay open after their last rollout. */
    const follow = async (rollouts, options, later?) => {
      const control = {
        async *followService({ id }, { signal }) {
          for (const rollout of rollouts[id]) {
            await setImmediate();
            if (!signal.aborted) yield ServiceRollout.fromPartial({ ...(id === "web" && waiting), ...rollout });
          }
          if (!signal.aborted) await once(signal, "abort");
        },
        getService: async ({ ref }) => ({ service: later ?? services[ref] }),
      };
      const said = [];
      const cli = {
        control: async () => control,
        monotonic: () => 0,
        sleep: async () => {},
        interrupt: () => new AbortController().signal,
        out: {},
        err: { write: (text) => said.push(text) },
        exit: () => {},
      };
      const asked = Object.keys(rollouts).map((id) => ({
        service: services[id],
        changes: [],
        isWhole: later !== undefined,
      }));
      return [await followChanged(cli, asked, { quiet: true, ...options }), ...said].join();
    };

    for (const [what, image, expected] of [
      ["its own revision", "", /^stable$/],
      ["an earlier one", "web:0", /^overtaken(?!.*tasks failed).*replaced or taken back/s],
    ])
      it(`does not report the failure of a later change that was rolled back to ${what}`, async () => {
        const spec = { ...services.web.spec, task: image ? { container: { image } } : undefined };
        const later = Service.fromPartial({ ...services.web, specVersion: 4, spec });
        const web = [{ phase: RolloutPhase.ROLLOUT_ROLLED_BACK, message: "1 of 1 tasks failed" }];
        expect(await follow({ web }, {}, later)).to.match(expected);
      });

    for (const phase of [ROLLOUT_BLOCKED, ROLLOUT_WORKING]) {
      it(`ends when they have a rotated secret, in phase ${phase}`, async () => {
        const web = [ROLLOUT_WORKING, ROLLOUT_WORKING, RolloutPhase.ROLLOUT_ARRIVED].map((own) => ({
          phase,
          rotation: ServiceRollout.fromPartial({ phase: own }),
        }));
        expect(await follow({ web }, { awaitsRotation: true })).to.equal("stable");
      });
    }

    for (const [what, rollout, expected] of [
      ["warns of the former version", { phase: RolloutPhase.ROLLOUT_ARRIVED }, /^stable.*keeps its former version/],
      [
        "promises no version at 0",
        { phase: RolloutPhase.ROLLOUT_ARRIVED, desired: 0 },
        /^stable.*may start no replica/,
      ],
      ["advises no forced update", { phase: RolloutPhase.ROLLOUT_FAILED, running: 0 }, /^failed(?!.*(--force|keeps))/s],
    ])
      it(`${what} if that wait is accepted`, async () => {
        expect(await follow({ web: [{ ...rollout, acceptedWait: "migrate" }] }, {})).to.match(expected);
      });

    it("gives up if the migration's update is paused", async () => {
      const said = await follow({ web: [{ phase: ROLLOUT_WORKING }], migrate: [{ phase: ROLLOUT_PAUSED }] }, {});
      expect(said).to.match(/^failed.*web is not stable yet: it waits for migrate.*migrate is paused/s);
      expect(said).not.to.include("To wait longer");
      expect(said).to.include("tsctl stack rollback shop").and.not.to.include("service rollback");
    });
  });

  describe("of a deployment", () => {
    const service = (id, image, specVersion) =>
      Service.fromPartial({ id, specVersion, spec: { annotations: { name: id }, task: { container: { image } } } });
    /** `web` is stable first. It then becomes `later`, and `db` becomes stable. `phases`: how each rollout of `web` ends. */
    const follow = async (later, phases) => {
      const services = { web: service("web", "v1", 1), db: service("db", "v1", 1) };
      const asked = Object.values(services).map(askedWhole);
      const webWasRead = Promise.withResolvers<void>();
      const control = {
        async *followService({ id }) {
          if (id === "db") {
            await webWasRead.promise;
            services.web = later;
          }
          yield ServiceRollout.fromPartial({ phase: id === "db" ? ROLLOUT_ARRIVED : phases.shift() });
        },
        async getService({ ref }) {
          webWasRead.resolve();
          return { service: services[ref] };
        },
      };
      const said = [];
      const cli = {
        control: async () => control,
        monotonic: () => 0,
        sleep: async () => {},
        interrupt: () => new AbortController().signal,
        out: {},
        err: { write: (text) => said.push(text) },
        exit: (code) => said.push(code),
      };
      return [await followChanged(cli, asked, { quiet: true }), ...said].join();
    };

    it("fails if a stable one is changed while the command waits for another one", async () => {
      const outcome = await follow(service("web", "v2", 2), [ROLLOUT_ARRIVED]);
      expect(outcome).to.match(/^overtaken.*service web was replaced.*in image.*,1$/s);
    });

    it("waits again for one that was changed and taken back meanwhile", async () => {
      const outcome = await follow(service("web", "v1", 3), [ROLLOUT_ARRIVED, ROLLOUT_PAUSED]);
      expect(outcome).to.match(/^failed.*web is paused/);
    });

    it("succeeds if an earlier rollback ends with the deployed spec", async () => {
      expect(await follow(service("web", "v1", 1), [ROLLOUT_ROLLED_BACK])).to.equal("stable");
    });
  });

  it("gives up on a service that keeps failing", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PENDING }];
    await tsctl(cluster, [...create, "-d", "i"]);
    const reasons = [{ error: "task: exit 3", slots: 2 }];
    const control = fakeControl({
      // The countdown lets 10 s pass on the fake clock after each message.
      followService: async function* (_: never, { signal }: { signal: AbortSignal }) {
        for (let restarts = 1; !signal.aborted; restarts++) {
          yield ServiceRollout.fromPartial({ desired: 2, failing: 2, restarts, reasons, stableInMs: 10_000 });
          await new Promise((resolve) => setTimeout(resolve, 21));
          if (restarts === 12) cancel.abort();
        }
      },
    });
    const cancel = new AbortController();
    const ran = await tsctl(cluster, ["service", "wait", "web"], { control, interrupt: cancel.signal });
    expect(ran.code).to.equal(1);
    expect(ran.err).to.match(/^ {2}2 tasks: exit 3\ntsctl: service web keeps failing/);
  });

  it("says how to find out more about a service with more tasks than it lists", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PENDING, error: "no suitable node" }];
    await tsctl(cluster, [...create, "--replicas", "25", "-d", "i"]);
    while ([...cluster.tasks.values()].filter(({ status }) => status?.error).length < 25)
      await new Promise((resolve) => setTimeout(resolve, 1));
    const ran = await tsctl(cluster, ["service", "wait", "--timeout", "30s", "web"]);
    expect(ran.code).to.equal(124);
    expect(ran.out).to.contain("help: See `tsctl describe service web`");
  });

  it("fails after an automatic rollback, but not after a requested one", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i"]);
    set(cluster, status(UpdateState.UPDATE_ROLLBACK_COMPLETED, "1 of 2 tasks failed"));
    const ran = await tsctl(cluster, ["service", "wait", "web"]);
    expect(ran.code).to.equal(1);
    expect(ran.err).to.contain("was rolled back: 1 of 2 tasks failed");
    set(cluster, status(UpdateState.UPDATE_ROLLBACK_COMPLETED));
    expect((await tsctl(cluster, ["service", "wait", "web"])).code).to.equal(0);
  });

  it("reports an automatic rollback whose end it does not see", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i"]);
    set(cluster, status(UpdateState.UPDATE_ROLLBACK_STARTED, "this rollback removes allow_from of web"));
    const { err } = await tsctl(cluster, ["service", "wait", "--timeout", "30s", "web"]);
    expect(err).to.contain("a rollback of service web has begun: this rollback removes allow_from of web");
  });

  it("explains how to continue a paused rollback", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i"]);
    set(cluster, { ...status(UpdateState.UPDATE_ROLLBACK_PAUSED, "1 of 2 tasks failed"), previousSpec: undefined });
    const { code, err } = await tsctl(cluster, ["service", "wait", "web"]);
    expect(code).to.equal(1);
    expect(err).to.contain("the rollback of service web is paused: 1 of 2 tasks failed");
    expect(err).to.contain("tsctl service update web").and.not.to.contain("tsctl service rollback");
    expect((await tsctl(cluster, ["service", "ls"])).out).to.contain("2/2 (rollback paused)");
  });

  it("fails if a service waits for another one that can't run", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = () => [{ state: TASK_PENDING }];
    await tsctl(cluster, [...create, "-d", "i"]);
    set(cluster, { waitsFor: "db, which has failed", blocked: true });
    const { code, err } = await tsctl(cluster, ["service", "wait", "web"]);
    expect([code, err]).to.deep.equal([1, "tsctl: service web can't start: it waits for db, which has failed\n"]);
    expect((await tsctl(cluster, ["service", "ps", "web"])).err).to.equal("web waits for db, which has failed\n");
    expect((await tsctl(cluster, ["service", "ls"])).out).to.contain("0/2 (waits for db, which has failed)");
  });

  it("does not say that a service can't start while its former version runs", () => {
    const reasons = [{ error: "waits for db, which has failed" }];
    const rollout = { phase: RolloutPhase.ROLLOUT_BLOCKED, running: 2, updated: 0, reasons };
    expect(failureOf({ name: "web", rollout })).to.equal(
      "service web keeps its former version, because its update waits for db, which has failed",
    );
  });

  it("says why tasks have no node, also where the table truncates it", async () => {
    const cluster = new FakeCluster();
    const error = `no suitable node (insufficient resources on ${"node-1, ".repeat(20)}node-2)`;
    await tsctl(cluster, ["service", "create", "--name", "web", "--replicas", "0", "-d", "i"]);
    const serviceId = [...cluster.services.keys()][0]!;
    const status = { state: TASK_PENDING, error };
    for (const slot of [1, 2])
      cluster.putTask(Task.fromPartial({ id: `t${slot}`, name: `web.${slot}`, serviceId, slot, status }));
    const ps = async (tty: boolean, ...flags: string[]) =>
      (await tsctl(cluster, ["service", "ps", "web", ...flags], { tty })).err;
    expect(await ps(true)).to.equal(`web.1 and 1 more: ${error}\n`);
    expect([await ps(true, "--no-trunc"), await ps(true, "-q"), await ps(false)]).to.deep.equal(["", "", ""]);
  });

  it("follows several services at once, and fails if one of them fails", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = (task) => [task.serviceName === "b" ? { state: TASK_FAILED, error: "exit 3" } : { state: 512 }];
    for (const name of ["a", "b"])
      await tsctl(cluster, ["service", "create", "-d", "--name", name, "--restart-condition", "none", "i"]);
    const ran = await tsctl(cluster, ["service", "wait", "a", "b"]);
    expect(ran.out).to.contain("a: 1 out of 1 tasks, converged\n").and.to.contain("b: 0 out of 1 tasks, failed\n");
    expect(ran.err).to.contain("service b has failed tasks");
    expect(ran.code).to.equal(1);
  });

  it("says why one of several services does not start", async () => {
    const cluster = new FakeCluster();
    cluster.onTask = (task) => [task.serviceName === "b" ? { state: TASK_PENDING, error: "no node" } : { state: 512 }];
    for (const name of ["a", "b"]) await tsctl(cluster, ["service", "create", "-d", "--name", name, "i"]);
    while (![...cluster.tasks.values()].some(({ status }) => status?.error))
      await new Promise((resolve) => setTimeout(resolve, 1));
    const ran = await tsctl(cluster, ["service", "wait", "--timeout", "30s", "a", "b"]);
    expect(ran.out).to.contain("b: 0 out of 1 tasks, no node\n");
  });

  it("prints its help once, although services fail by turns", async () => {
    const cluster = new FakeCluster();
    const names = ["a", "b"];
    for (const name of names) await tsctl(cluster, ["service", "create", "-d", "--name", name, "i"]);
    async function* followService() {
      for (const failing of [1, 0, 1, 0, 1]) yield ServiceRollout.fromPartial({ desired: 1, failing });
      yield ServiceRollout.fromPartial({ phase: RolloutPhase.ROLLOUT_FAILED });
    }
    const control = fakeControl({ followService });
    const { out } = await tsctl(cluster, ["service", "wait", ...names], { control });
    expect(out.match(/describe service a/g)).to.have.length(1);
  });

  it("does not regard a service as stable while the stream is interrupted", async () => {
    const cluster = new FakeCluster();
    let streams = 0;
    const control = fakeControl({
      followService: async function* (request: never, options: never) {
        for await (const rollout of cluster.control.followService(request, options)) {
          yield rollout;
          if (rollout.updated === 2 && streams++ === 0) throw new TswarmError("unavailable", "no leader");
        }
      },
    });
    expect((await tsctl(cluster, [...create, "i"], { control })).code).to.equal(0);
    expect(streams).to.be.greaterThan(1);
  });

  it("other commands also show paused updates and why no task runs", async () => {
    const cluster = new FakeCluster();
    await tsctl(cluster, [...create, "i"]);
    const replicas = async () => (await tsctl(cluster, ["service", "ls", "--format", "{{.Replicas}}"])).out.trim();
    expect(await replicas()).to.equal("2/2");
    const inspect = (...options: string[]) => tsctl(cluster, ["service", "inspect", ...options, "web"]);
    expect((await inspect("--format", "{{.updateStatus}}|{{.UpdateStatus.State}}")).out).to.equal("|\n");
    set(cluster, status(UpdateState.UPDATE_PAUSED, "1 of 2 tasks failed"));
    expect(await replicas()).to.equal("2/2 (update paused)");
    expect((await tsctl(cluster, ["service", "ps", "web"])).err).to.equal(
      "Update of web: paused 3 minutes ago: 1 of 2 tasks failed\n",
    );
    expect((await inspect("--pretty")).out).to.match(/^Update status: +paused 3 minutes ago: 1 of 2 tasks failed$/m);
    set(cluster, { updateStatus: undefined });
    for (const task of cluster.tasks.values())
      cluster.putTask({ ...task, status: { ...task.status!, state: TASK_PENDING, error: "no suitable node" } });
    expect(await replicas()).to.equal("0/2 (no suitable node)");
  });
});
