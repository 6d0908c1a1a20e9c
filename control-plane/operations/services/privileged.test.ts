import { expect } from "chai";
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { refused, report, start } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx, service } from "#control-plane/operations/testing/network-fixture.ts";
import type { State } from "#control-plane/state/types.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import { type DeepPartial, type ServiceSpec, type TaskSpec, TaskState } from "#proto/gen/types.ts";
import { DEFAULT_PATHS } from "#specs/container/system-paths.ts";

const allow = (state: State, allowPrivileged: boolean) => {
  const { meta, spec } = state.cluster()!;
  commit(state, (tx) =>
    ops.updateCluster(tx, ctx, { version: meta!.version, spec: { ...spec!, allowPrivileged }, freshKey: "" }),
  );
};
const FUSE = { source: "/dev/fuse", target: "/dev/fuse", permissions: "rwm" };
const task = (container: object): DeepPartial<TaskSpec> => ({ container: { image: "localhost/web:1", ...container } });
const plain = service("web", []);
const privileged = service("web", [], { task: task({ privileged: true }) });
const withDevice = service("web", [], { task: task({ devices: [FUSE] }) });

const create = (state: State, spec: ServiceSpec) => commit(state, (tx) => ops.createService(tx, ctx, { spec }));
/** Updates the service, or rolls it back if no spec is given. */
const update = (state: State, spec?: ServiceSpec) => {
  const { id, meta } = state.serviceByName("web")!;
  const input = { id, version: meta!.version, spec, rollback: spec === undefined };
  return commit(state, (tx) => ops.updateService(tx, ctx, input));
};
const run = (container: object) =>
  RunContainerRequest.fromPartial({ name: "box", node: "node1", spec: task(container) });

describe("privileged containers and devices", () => {
  it("are refused by default, with the command that allows them", () => {
    const state = cluster();
    expect(refused(() => create(state, privileged))).to.deep.equal({
      code: "forbidden",
      field: "task.container.privileged",
      reason: "the cluster's setting allow-privileged is off, so containers can't be privileged",
      remedy: "If they may control their node, turn it on with `tsctl cluster update --allow-privileged`",
    });
    expect(refused(() => create(state, withDevice))).to.include({ code: "forbidden", field: "task.container.devices" });
    expect(refused(() => start(state, run({ devices: [FUSE] })))).to.include({ field: "task.container.devices" });
    const hook = { command: ["mount"], privileged: true };
    for (const container of [
      { deviceRules: ["c 189:* rwm"] },
      { securityOpts: ["systempaths=unconfined"] },
      { securityOpts: ['seccomp={"defaultAction":"SCMP_ACT_ALLOW"}'] },
      { securityOpts: ["seccomp=builtin", "seccomp={}"] },
      { maskedPaths: { paths: ["/proc/kcore"] } },
      { readonlyPaths: { paths: [] } },
      { postStart: [hook] },
      { preStop: [hook] },
    ])
      expect(refused(() => start(state, run(container))).field).to.equal(`task.container.${Object.keys(container)[0]}`);
    const stack = { name: "s", networks: [], services: [service("a", []), withDevice], prune: false };
    const field = "services[1].task.container.devices";
    expect(refused(() => finish(ops.deployStack(state.begin(), ctx, stack)))).to.include({ code: "forbidden", field });
    create(state, plain);
    expect(refused(() => update(state, privileged))).to.include({ code: "forbidden" });
  });

  it("are not needed to protect more paths than usual", () => {
    const maskedPaths = { paths: [...DEFAULT_PATHS.masked, "/proc/cpuinfo"] };
    start(cluster(), run({ maskedPaths }));
    const relative = run({ readonlyPaths: { paths: [...DEFAULT_PATHS.readOnly, "etc"] } });
    expect(refused(() => start(cluster(), relative))).to.include({ field: "task.container.readonlyPaths" });
  });

  it("are accepted if the cluster allows them", () => {
    const state = cluster();
    allow(state, true);
    expect(create(state, privileged).spec!.task!.container!.privileged).to.equal(true);
    expect(update(state, withDevice).spec!.task!.container!.devices).to.deep.equal([FUSE]);
    expect(start(state, run({ privileged: true })).nodeId).to.equal("node1");
  });

  it("must be gone before the cluster stops allowing them", () => {
    const state = cluster();
    allow(state, true);
    create(state, withDevice);
    const box = start(state, run({ privileged: true }));
    expect(refused(() => allow(state, false))).to.deep.equal({
      code: "conflict",
      field: "allowPrivileged",
      reason: "there are privileged containers, or containers with devices: box and web",
      remedy: "Update or remove them first, and wait until their tasks have ended",
    });
    update(state, plain);
    expect(refused(() => allow(state, false)).reason).to.match(/: box$/);
    report(state, box, TaskState.TASK_COMPLETE);
    allow(state, false);
    expect(state.cluster()!.spec!.allowPrivileged).to.equal(false);
  });

  it("do not start again after the cluster has stopped allowing them", () => {
    const state = cluster();
    allow(state, true);
    report(state, start(state, run({ privileged: true })), TaskState.TASK_COMPLETE);
    allow(state, false);
    for (const operation of [ops.startContainer, ops.restartContainer])
      expect(refused(() => operation(state.begin(), ctx, { ref: "box", awaitAttach: false, signal: "" }))).to.include({
        code: "forbidden",
        field: "task.container.privileged",
      });
  });

  it("do not come back with a rollback after the cluster has stopped allowing them", () => {
    const state = cluster();
    allow(state, true);
    create(state, privileged);
    update(state, plain);
    allow(state, false);
    // The orchestrator restores this spec too, if an update fails.
    expect(state.serviceByName("web")!.previousSpec).to.equal(undefined);
    expect(refused(() => update(state))).to.include({
      code: "conflict",
      field: "rollback",
      reason: "there is no previous spec: the cluster does not allow its previous containers any more",
    });
    // The version that has not been rolled out must not take the place of the one that worked.
    expect(update(state, service("web", [], { task: task({ env: { V: "2" } }) })).previousSpec).to.equal(undefined);
    commit(state, (tx) => tx.put("service", { ...state.serviceByName("web"), updateStatus: undefined }));
    allow(state, true);
    update(state, privileged);
    expect(update(state).spec!.task!.container!.privileged).to.equal(false);
  });
});
