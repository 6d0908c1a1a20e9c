import { expect } from "chai";
import {
  type DeepPartial,
  FailureAction,
  PortMode,
  RestartCondition,
  ServiceMode,
  ServiceSpec,
  UpdateOrder,
} from "#proto/gen/types.ts";
import { withDefaults } from "#specs/service.ts";
import { serviceChanges } from "#specs/spec-changes.ts";
import { withEffectivePolicies } from "#specs/update-policy.ts";

const { START_FIRST, STOP_FIRST } = UpdateOrder;
const { FAILURE_PAUSE: PAUSE, FAILURE_ROLLBACK: ROLLBACK } = FailureAction;
const routes = [{ host: "a.test", port: 80 }];
const volume = (readOnly: boolean) => ({
  container: { mounts: [{ type: "volume", source: "v", target: "/v", readOnly }] },
});
const stored = (spec: DeepPartial<ServiceSpec>): ServiceSpec =>
  withDefaults(ServiceSpec.fromPartial({ replicas: 1, ...spec }));

describe("the order and the failure action of updates", () => {
  const cases: Record<string, [DeepPartial<ServiceSpec>, UpdateOrder, FailureAction]> = {
    "a worker": [{}, STOP_FIRST, PAUSE],
    "a route": [{ routes }, START_FIRST, ROLLBACK],
    "an ingress port": [{ ports: [{ target: 80 }] }, START_FIRST, PAUSE],
    "only a host port": [{ ports: [{ target: 80, mode: PortMode.HOST }] }, STOP_FIRST, PAUSE],
    "a route and data": [{ routes, task: volume(false) }, STOP_FIRST, PAUSE],
    "a route and a read-only volume": [{ routes, task: volume(true) }, START_FIRST, ROLLBACK],
    "a route and a pinned address": [{ routes, task: { networks: [{ ipv4: ["10.0.0.5"] }] } }, STOP_FIRST, ROLLBACK],
    "a task that runs once": [
      { routes, task: { restart: { condition: RestartCondition.RESTART_NONE } } },
      STOP_FIRST,
      ROLLBACK,
    ],
    "a route and a device": [
      { routes, task: { container: { devices: [{ source: "/dev/ttyUSB0" }] } } },
      STOP_FIRST,
      ROLLBACK,
    ],
    "a job": [{ routes, serviceMode: ServiceMode.REPLICATED_JOB }, STOP_FIRST, PAUSE],
    "stated values": [{ routes, update: { order: STOP_FIRST, failureAction: PAUSE } }, STOP_FIRST, PAUSE],
  };
  for (const [name, [spec, order, failureAction]] of Object.entries(cases))
    it(`follow from ${name}`, () => {
      expect(withEffectivePolicies({ spec: stored(spec) }).update).to.include({ order, failureAction });
    });

  it("let no rollback overlap tasks if the update says that they must not", () => {
    const spec = stored({ routes, update: { order: STOP_FIRST } });
    expect(withEffectivePolicies({ spec }).rollback.order).to.equal(STOP_FIRST);
  });

  it("are not stored unless they are stated", () => {
    const { update, rollback } = stored({ routes, update: { parallelism: 2 } });
    for (const config of [update, rollback]) expect(config).to.include({ order: 0, failureAction: 0 });
  });

  it("appear in a plan with the value that applies", () => {
    const before = stored({ routes, update: { parallelism: 1, order: STOP_FIRST } });
    expect(serviceChanges(String, before, stored({ routes }))).to.eql([
      { field: "deploy.update_config.order", before: "stop-first", after: "start-first (default)" },
    ]);
  });
});
