import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { realClock } from "#base/node/system.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createControlService } from "#control-plane/api/control/control-service.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { type ControlDefinition, DeployStackRequest } from "#proto/gen/control.ts";
import { NetworkSpec, type Service, ServiceSpec } from "#proto/gen/types.ts";
import type { Handlers, RpcContext } from "#proto/rpc/server.ts";
import { CLUSTER_VERSION, PREVIOUS_VERSION } from "#proto/versions.ts";

const specOf = (name: string, replicas = 1): ServiceSpec =>
  ServiceSpec.fromPartial({ annotations: { name }, replicas, task: { container: { image: "localhost/web:1" } } });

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

  it("are refused for each kind of spec", async () => {
    const older = by(PREVIOUS_VERSION);
    const { state } = manager.replicated;
    const service = await create(specOf("a"));
    const spec = NetworkSpec.fromPartial({ annotations: { name: "n" }, driver: "overlay", ipv4: true });
    const { network } = await control.createNetwork({ spec }, older);
    const unchanged = ({ id, meta, spec }) => ({ id, version: meta.version, spec });
    const { index } = state;
    for (const change of [
      () => update(service, specOf("a", 2), PREVIOUS_VERSION),
      () => control.deployStack(DeployStackRequest.fromPartial({ name: "s", services: [specOf("s_a")] }), older),
      () => control.updateNetwork(unchanged(network), older),
      () => control.updateNode(unchanged(state.get("node", "w1")), older),
      () => control.updateCluster(unchanged(state.cluster()), older),
    ])
      expect(await refusalOf(change())).to.match(/^unsupported: tsctl: it is older than the cluster.*Upgrade tsctl/);
    expect(state.index).to.equal(index);
  });

  it("may roll back, because the managers have the previous spec", async () => {
    const service = await create(specOf("b"));
    await update(service, specOf("b", 2));
    expect(await refusalOf(update(service, undefined, PREVIOUS_VERSION))).to.equal("accepted");
  });

  it("don't include clients of this or a later version, or without one", async () => {
    const service = await create(specOf("c"));
    for (const version of [CLUSTER_VERSION, CLUSTER_VERSION + 1, undefined])
      expect(await refusalOf(update(service, specOf("c", 2), version))).to.equal("accepted");
  });

  it("are accepted from the previous release during an upgrade", async () => {
    const service = await create(specOf("d"));
    await manager.replicated.write((tx) => tx.put("cluster", { ...tx.cluster()!, requiredVersion: PREVIOUS_VERSION }));
    expect(await refusalOf(update(service, specOf("d", 2), PREVIOUS_VERSION))).to.equal("accepted");
    expect(await refusalOf(update(service, specOf("d", 3), PREVIOUS_VERSION - 1))).to.match(/^unsupported/);
  });
});
