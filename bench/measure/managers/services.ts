// Creates and updates services on simulated agents. Each service has its own overlay network.
import { NetworkSpec, ServiceSpec, UpdateState } from "#proto/gen/types.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { SIMULATED_IMAGE, SIMULATED_ONLY } from "#test-cluster/release/scale/simulated-agents.ts";
import type { Control } from "../cluster.ts";

export const REPLICAS = 100;
const PARALLELISM = 20;

const specOf = (index: number): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name: `svc${index}` },
    replicas: REPLICAS,
    update: { parallelism: PARALLELISM, monitorMs: 1 },
    task: {
      container: { image: SIMULATED_IMAGE, env: { VERSION: "1" } },
      networks: [{ target: `net${index}` }],
      placement: { constraints: [SIMULATED_ONLY] },
    },
  });

/** Waits until all replicas run and no update is in progress. */
const settled = async (control: Control): Promise<void> => {
  for (;;) {
    const { services } = await control.listServices({ filters: [] });
    const isDone = services.every(
      ({ running, service }) =>
        running === REPLICAS &&
        (service!.updateStatus?.state ?? UpdateState.UPDATE_COMPLETED) === UpdateState.UPDATE_COMPLETED,
    );
    if (isDone) return;
    // Each request looks at all tasks.
    await sleep(500);
  }
};

const update = async (control: Control, index: number): Promise<void> => {
  const { service } = await control.getService({ ref: `svc${index}` });
  const { task } = service!.spec!;
  const container = { ...task!.container!, env: { VERSION: "2" } };
  const spec = { ...service!.spec!, task: { ...task!, container } };
  await control.updateService({ id: service!.id, version: service!.meta!.version, spec, rollback: false });
};

/** Resolves when all tasks run. */
export const createServices = async (control: Control, count: number): Promise<void> => {
  for (let index = 0; index < count; index++) {
    const ipam = [{ subnet: `10.${64 + (index >> 4)}.${(index & 15) << 4}.0/20` }];
    const spec = NetworkSpec.fromPartial({ annotations: { name: `net${index}` }, driver: "overlay", ipv4: true, ipam });
    await control.createNetwork({ spec });
    await control.createService({ spec: specOf(index) });
  }
  await settled(control);
};

/** Resolves when all tasks of the first `count` services are replaced. */
export const updateServices = async (control: Control, count: number): Promise<void> => {
  for (let index = 0; index < count; index++) await update(control, index);
  await settled(control);
};
