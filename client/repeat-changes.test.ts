import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import { repeatChanges } from "#client/repeat-changes.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { applyNodeSession } from "#control-plane/operations/index.ts";
import { ControlDefinition, DeployStackRequest, ResolveImage, RunContainerRequest } from "#proto/gen/control.ts";
import { ClusterSpec, NodeDescription } from "#proto/gen/types.ts";
import { createClient } from "#proto/rpc/client.ts";

const LOST = new TswarmError("unknown_outcome", "the leader changed");
const codeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "",
    ({ code }) => code,
  );

let now = 0;
const TIME = {
  monotonic: () => now,
  sleep: async (ms: number) => {
    now += ms;
  },
};

describe("a change with an unknown outcome", () => {
  let manager: TestManager;
  let control: Control;
  const clientOf = async (nodeId: string, role: "manager" | "worker"): Promise<Control> =>
    repeatChanges(createClient(ControlDefinition, manager.dial(await manager.identity(nodeId, role))), undefined, TIME);
  const container = (node: string): RunContainerRequest =>
    RunContainerRequest.fromPartial({ node, noStart: true, spec: { container: { image: "localhost/web:1" } } });

  beforeEach(async () => {
    manager = await startTestManager(600_000);
    const description = NodeDescription.fromPartial({ images: [{ digest: "sha256:1", names: ["localhost/web:1"] }] });
    await manager.replicated.write((tx, ctx) => applyNodeSession(tx, ctx, "w1", { description, addr: "" }));
    control = await clientOf("m1", "manager");
  });
  afterEach(() => manager.close());

  for (const when of ["before", "after"] as const) {
    it(`takes effect once if the leader is lost ${when} the commit`, async () => {
      manager.log.failNext(when, LOST);
      const { task } = await control.runContainer(container("m1"));
      expect([...manager.replicated.state.all("task")].map(({ id }) => id)).to.deep.equal([task!.id]);
      manager.log.failNext(when, LOST);
      expect(await control.removeContainer({ ref: task!.id, force: true })).to.deep.equal({ id: task!.id });
    });

    it(`reports what a deployment did if the leader is lost ${when} the commit`, async () => {
      const services = [{ annotations: { name: "shop_web" }, task: { container: { image: "localhost/web:1" } } }];
      const request = DeployStackRequest.fromPartial({
        name: "shop",
        services,
        resolveImage: ResolveImage.RESOLVE_NEVER,
      });
      manager.log.failNext(when, LOST);
      const { actions } = await control.deployStack(request);
      const { id } = manager.replicated.state.serviceByName("shop_web")!;
      expect(actions.map((action) => [action.id, action.action])).to.deep.equal([[id, "create"]]);
    });
  }

  it("returns the unlock key that the first attempt has set", async () => {
    const { meta, spec } = manager.replicated.state.cluster()!;
    manager.log.failNext("after", LOST);
    const request = { version: meta!.version, spec: ClusterSpec.fromPartial({ ...spec, autolock: true }) };
    const { unlockKey } = await control.updateCluster(request);
    expect(unlockKey).to.equal(manager.replicated.state.cluster()!.unlockKey).and.not.equal("");
  });

  it("is repeated for a worker, although what it removed can no longer be checked", async () => {
    const { task } = await control.runContainer(container("w1"));
    const worker = await clientOf("w1", "worker");
    manager.log.failNext("after", LOST);
    expect(await worker.removeContainer({ ref: task!.id, force: true })).to.deep.equal({ id: task!.id });
  });

  it("does not give its result to another node that sends the same id", async () => {
    const call = async (nodeId: string, role: "manager" | "worker", requestId: string) =>
      createClient(ControlDefinition, manager.dial(await manager.identity(nodeId, role))).runContainer(
        container("w1"),
        {
          requestId,
        },
      );
    const first = await call("m1", "manager", "0123456789abcdef");
    expect((await call("m1", "manager", "0123456789abcdef")).task!.id).to.equal(first.task!.id);
    expect((await call("w1", "worker", "0123456789abcdef")).task!.id).not.to.equal(first.task!.id);
    expect(await codeOf(call("m1", "manager", "short"))).to.equal("invalid");
  });

  it("removes the data of a stack anew, since each attempt finds other work", async () => {
    const ids: unknown[] = [];
    const result = { actions: [], warnings: ["done"], errors: [] };
    const failing = fakeControl({
      removeStackData: async (_, options) => {
        if (ids.push(options?.requestId) === 1) throw LOST;
        return result;
      },
      getRepeatWindow: async () => ({ windowMs: 60_000 }),
    });
    const request = { name: "shop", volumes: true, images: true };
    expect(await repeatChanges(failing, undefined, TIME).removeStackData(request)).to.equal(result);
    expect(ids).to.deep.equal([undefined, undefined]);
  });

  for (const code of ["unsupported", "forbidden", "unavailable"] as const)
    it(`stays unknown if the question about repeating fails with ${code}`, async () => {
      let attempts = 0;
      const failing = fakeControl({
        removeService: async () => {
          attempts++;
          throw LOST;
        },
        getRepeatWindow: () => Promise.reject(new TswarmError(code, "no")),
      });
      const error = await repeatChanges(failing, undefined, TIME)
        .removeService({ ref: "web" })
        .catch((thrown) => thrown);
      expect([error, attempts]).to.deep.equal([LOST, 1]);
    });
});
