// From the calls for services to what `tsctl status` says about them.
import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { findingsOf } from "#diagnosis/findings/findings.ts";
import { emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { serviceRecord, taskRecord } from "#diagnosis/records/records-of.ts";
import {
  HealthState,
  RestartCondition,
  ScheduleOverlap,
  ServiceMode,
  SharedFileSpec,
  TaskState,
} from "#proto/gen/types.ts";
import { serviceHandlers } from "./handlers/services.ts";

const HOUR = 3_600_000;

describe("services and their findings", () => {
  let c: ReturnType<typeof operatedCluster>;
  let api: ReturnType<typeof serviceHandlers>;
  const findings = () => {
    const records = emptyRecords();
    records.source.set("state", { at: 1 });
    for (const view of api.listServices({ filters: [] }).services)
      records.service.set(view.service.id, serviceRecord(view.service, view));
    for (const task of c.state.all("task")) records.task.set(task.id, taskRecord(task));
    return findingsOf(clusterOf(records, c.ctx.now));
  };
  const codes = () => findings().map(({ kind, code }) => `${kind} ${code}`);
  const update = async (name, request) => {
    const { id, meta, spec } = c.service(name);
    const { warnings } = await api.updateService({ id, version: meta.version, spec, ...request }, {});
    c.settle();
    return warnings.join();
  };
  const report = (status) => {
    const [task] = c.live("web");
    c.run((tx) => tx.put("task", { ...task, status: { ...task.status, at: c.ctx.now, ...status } }));
  };

  beforeEach(() => {
    c = operatedCluster(1);
    const write = (_, operation) => c.run((tx) => operation(tx, c.ctx));
    const access = { state: c.state, read: (from) => from(c.state), write, current: (_, object) => object };
    api = serviceHandlers(access, {}, { now: () => c.ctx.now }, async () => new Map());
  });

  for (const [kind, serviceMode] of Object.entries({
    migration: ServiceMode.REPLICATED,
    job: ServiceMode.REPLICATED_JOB,
  }))
    describe(`of a ${kind} that returns to a spec with which it has completed`, () => {
      const version = (number) => {
        const container = { env: { number }, secrets: [{ name: "key", target: "key" }] };
        return { serviceMode, task: { container, restart: { condition: RestartCondition.RESTART_NONE } } };
      };
      const runsAfter = (fate, change) => {
        c.cluster.fate = () => fate;
        const known = [...c.state.all("task")].map(({ id }) => id);
        change();
        c.settle();
        return c.tasks("m").filter(({ id }) => !known.includes(id)).length;
      };
      const deploy = (value) => {
        const files = [
          SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from(value) }),
        ];
        const stack = { name: "s", networks: [], services: [c.specOf("m", version("1"))], files, prune: false };
        c.run((tx) => finish(ops.deployStack(tx, c.ctx, stack)));
      };
      beforeEach(() => runsAfter("complete", () => deploy("a")));

      for (const fate of ["complete", "fail"])
        it(`show a new run if a deployed secret that lets it ${fate} is taken back`, () => {
          runsAfter(fate, () => deploy("b"));
          expect([runsAfter("complete", () => deploy("a")), codes()]).to.eql([1, []]);
        });

      it("no longer have the failure that was rolled back", () => {
        runsAfter("fail", () => c.update("m", version("2")));
        runsAfter("complete", () => c.rollBack("m"));
        expect(codes()).to.eql([]);
      });
    });

  it("advise a rollback only while it would be accepted", () => {
    const spec = SharedFileSpec.fromPartial({ annotations: { name: "key" }, secret: true, data: Buffer.from("x") });
    const createSecret = () => c.run((tx) => ops.createFile(tx, c.ctx, { spec }));
    const networks = [{ target: "bridge", mac: "02:00:00:00:00:07" }];
    const expectRefusal = (text) => {
      expect(findings()[0].command).to.equal("tsctl service ps --no-trunc web");
      expect(findings()[0].text).to.include(text);
    };
    createSecret();
    c.create("web", { task: { networks, container: { secrets: [{ name: "key", target: "key" }] } } });
    c.settle();
    c.update("web", { task: { container: { env: { version: "bad" } } } });
    c.settle();
    c.run((tx) => ops.removeFile(tx, { kind: "secret", ref: "key" }));
    expectRefusal("tsctl secret create key FILE");
    createSecret();
    expect(findings()[0].command).to.equal("tsctl service rollback web");
    c.create("other", { task: { networks } });
    expectRefusal("other has 02:00:00:00:00:07");
  });

  it("name the runs that later ones have stopped, until a run has ended in time", () => {
    const schedule = { cron: "0 * * * *", overlap: ScheduleOverlap.OVERLAP_REPLACE };
    c.create("backup", { serviceMode: ServiceMode.REPLICATED_JOB, schedule });
    c.settle(HOUR);
    expect(codes()).to.eql([]);
    c.settle(2 * HOUR);
    expect([codes(), findings()[0]?.args.runs]).to.eql([["advice run_replaced"], 2]);
    c.cluster.fate = () => "complete";
    c.settle(HOUR);
    expect(codes()).to.eql([]);
  });

  for (const [what, status] of Object.entries({
    "start period": { health: { state: HealthState.HEALTH_STARTING, results: [] } },
    unpacking: { transfer: { image: "web:1", source: "", totalBytes: 1, receivedBytes: 1 } },
  }))
    it(`name a long ${what} without calling it wrong`, () => {
      c.cluster.fate = () => "hang";
      c.create("web");
      c.settle(0);
      report({ ...status, startedAt: status.health ? c.ctx.now : 0 });
      c.settle(59_000);
      expect(codes()).to.eql(["change service_starting"]);
      // Each failed check with another output is reported.
      if (status.health) report({});
      c.settle(1_000);
      expect(codes()).to.eql(["change service_starting", "advice task_slow"]);
    });

  it("repeat a failed migration when Docker's client deploys it again, but not one that has succeeded", async () => {
    const services = [c.specOf("migrate", { task: { restart: { condition: RestartCondition.RESTART_NONE } } })];
    c.cluster.fate = () => "fail";
    c.run((tx) => finish(ops.deployStack(tx, c.ctx, { name: "s", networks: [], services, prune: false })));
    c.settle();
    c.cluster.fate = () => "complete";
    await update("migrate", {});
    const { annotations, ...rest } = c.service("migrate").spec;
    const spec = { ...rest, annotations: { ...annotations, labels: { ...annotations.labels, team: "a" } } };
    await update("migrate", { allowMissingImage: true, spec });
    expect(codes()).to.eql(["wrong task_failing"]);
    for (let i = 0; i < 2; i++) await update("migrate", { allowMissingImage: true });
    expect(c.tasks("migrate").map(({ status }) => status.state)).to.have.members([
      TaskState.TASK_FAILED,
      TaskState.TASK_COMPLETE,
    ]);
    expect(codes()).to.eql([]);
  });

  it("warn of a rollback to 0 replicas", async () => {
    c.create("web", { replicas: 0 });
    c.update("web", { replicas: 2 });
    expect(await update("web", { rollback: true })).to.include("tsctl service scale web=2");
  });
});
