import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { type ControlDefinition, DeployStackRequest } from "#proto/gen/control.ts";
import { type ContainerSpec, NetworkSpec, type Service, ServiceSpec } from "#proto/gen/types.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";

const ULIMITS = { ulimits: [{ name: "nofile", soft: 100, hard: 100 }] };

const specOf = (name: string, container: Partial<ContainerSpec> = {}, replicas = 1): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas,
    task: { container: { image: "localhost/web:1", ...container } },
  });

/** The context of a call by a client of this version. Undefined: by a client of another maker. */
const by = (clientVersion?: number): RpcContext => ({ clientVersion }) as RpcContext;

const refusalOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => "accepted",
    (error) => `${TswarmError.from(error).code}: ${error.message}`,
  );

describe("changes by an older client", () => {
  let manager: TestManager;
  let control: Handlers<ControlDefinition>;
  before(async () => {
    manager = await startTestManager();
    control = createControlService({ ...manager, clock: realClock, random: seededRandom(1) });
  });
  after(() => manager.close());

  const create = async (spec: ServiceSpec): Promise<Service> =>
    (await control.createService({ spec, noResolveImage: true }, by())).service!;
  const update = ({ id }: Service, spec: ServiceSpec | undefined, version?: number) => {
    const { meta } = manager.replicated.state.get("service", id)!;
    const request = { id, version: meta!.version, spec, rollback: spec === undefined, noResolveImage: true };
    return control.updateService(request, by(version));
  };
  const stack = (name: string, services: ServiceSpec[], networks: NetworkSpec[] = []): DeployStackRequest =>
    DeployStackRequest.fromPartial({ name, services, networks });

  it("are refused with the settings that they would remove", async () => {
    const service = await create(specOf("a", { ...ULIMITS, groups: ["audio"] }));
    expect(await refusalOf(update(service, specOf("a", {}, 2), 1))).to.equal(
      "unsupported: service a: this tsctl is too old, and would remove settings that it does not know: " +
        "task.container.ulimits, task.container.groups. Upgrade tsctl, and run the command again.",
    );
    expect(manager.replicated.state.get("service", service.id)!.spec).to.deep.equal(service.spec);
  });

  it("are refused if a grace period of 0 would become the default", async () => {
    const service = await create(specOf("b", { stopGraceMs: 0 }));
    expect(await refusalOf(update(service, specOf("b"), 1))).to.contain("task.container.stopGraceMs");
    expect(await refusalOf(update(service, specOf("b", { stopGraceMs: 1_000 }), 1))).to.equal("accepted");
  });

  it("are accepted if there are no newer settings, or if the client keeps them", async () => {
    expect(await refusalOf(update(await create(specOf("c")), specOf("c", {}, 2), 1))).to.equal("accepted");
    const service = await create(specOf("d", ULIMITS));
    expect(await refusalOf(update(service, specOf("d", ULIMITS, 2), 1))).to.equal("accepted");
  });

  it("may roll back, because the managers have the previous spec", async () => {
    const service = await create(specOf("e"));
    await update(service, specOf("e", ULIMITS));
    expect(await refusalOf(update(service, undefined, 1))).to.equal("accepted");
  });

  it("may remove settings that the client knows, and so may clients without a version", async () => {
    for (const version of [2, 3, 99, undefined]) {
      const name = `f-${version}`;
      const { service } = await update(await create(specOf(name, ULIMITS)), specOf(name), version);
      expect(service!.spec!.task!.container!.ulimits).to.deep.equal([]);
    }
  });

  it("are refused for a whole stack, with each service and network", async () => {
    const network = (options = {}) =>
      NetworkSpec.fromPartial({ annotations: { name: "s_n" }, driver: "overlay", ipv4: true, options });
    await control.deployStack(stack("s", [specOf("s_a", ULIMITS), specOf("s_b")], [network({ encrypted: "" })]), by());
    const older = stack("s", [specOf("s_a"), specOf("s_b", {}, 2), specOf("s_c")], [network()]);
    for (const call of [control.deployStack, control.planStack])
      expect(await refusalOf(call(older, by(1)))).to.match(
        /2 problems:\nnetwork s_n: .*options\.encrypted.*\nservice s_a: .*task\.container\.ulimits/,
      );
    expect(manager.replicated.state.serviceByName("s_c")).to.equal(undefined);
    expect(await refusalOf(control.deployStack(stack("s", [specOf("s_b", {}, 2)]), by(1)))).to.equal("accepted");
    // The services of a removed stack have no settings to lose.
    await control.removeStack({ name: "s" }, by(1));
    expect(await refusalOf(control.deployStack(stack("s", [specOf("s_a")]), by(1)))).to.equal("accepted");
  });

  it("are refused for a network", async () => {
    const spec = NetworkSpec.fromPartial({ annotations: { name: "n" }, driver: "overlay", ipv4: true });
    const { network } = await control.createNetwork({ spec: { ...spec, dockerSettings: "{}" } }, by());
    const request = { id: network!.id, version: network!.meta!.version, spec };
    expect(await refusalOf(control.updateNetwork(request, by(1)))).to.match(/network n: .*dockerSettings/);
  });

  it("are refused for the cluster once it has newer settings", async () => {
    const change = (allowPrivileged: boolean, version: number): Promise<string> => {
      const { meta, spec } = manager.replicated.state.cluster()!;
      const request = { version: meta!.version, spec: { ...spec!, taskHistory: 2, allowPrivileged } };
      return refusalOf(control.updateCluster(request, by(version)));
    };
    expect(await change(false, 1)).to.equal("accepted");
    expect(await change(true, 2)).to.equal("accepted");
    expect(await change(false, 1)).to.match(/cluster: .*allowPrivileged/);
  });
});
