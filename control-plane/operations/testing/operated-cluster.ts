// A fake cluster that tests change with the operations of users.
import { finish } from "#base/testing/finish-steps.ts";
import * as ops from "#control-plane/operations/index.ts";
import { createFakeCluster } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { type DeepPartial, Network, type Node, type Service, ServiceSpec, type Task } from "#proto/gen/types.ts";
import { hasEnded, isLive, isRunning } from "#proto/model/task.ts";

type Settings = DeepPartial<ServiceSpec>;

/** Tasks fail if their variable `version` is "bad". Nodes report no volumes unless a test says so. */
export const operatedCluster = (nodes: number) => {
  const cluster = createFakeCluster(1, nodes);
  const { state, ctx } = cluster;
  cluster.fate = (task) => (task.spec?.container?.env.version === "bad" ? "fail" : "run");
  const run = <T>(operation: (tx: Tx) => T): T => {
    let result: T | undefined;
    cluster.commit((tx) => {
      result = operation(tx);
    });
    return result!;
  };
  const bridge = { annotations: { name: "bridge" }, driver: "bridge" };
  run((tx) => tx.put("network", Network.fromPartial({ id: "bridge", predefined: true, spec: bridge })));
  const service = (name: string): Service => state.serviceByName(name)!;
  const tasks = (name: string): Task[] => cluster.tasks(service(name).id);
  const specOf = (name: string, { task, ...rest }: Settings): ServiceSpec => {
    const container = { image: "localhost/web:1", ...task?.container };
    return ServiceSpec.fromPartial({ annotations: { name }, replicas: 1, ...rest, task: { ...task, container } });
  };
  const change = (name: string, spec: ServiceSpec | undefined): Service => {
    const { id, meta } = service(name);
    return run((tx) => ops.updateService(tx, ctx, { id, version: meta!.version, spec, rollback: spec === undefined }));
  };
  return {
    cluster,
    state,
    ctx,
    run,
    service,
    tasks,
    specOf,
    settle: (ms = 60_000): void => cluster.settle(ms),
    /** The tasks whose containers run, also if they are about to be stopped. */
    running: (name: string): Task[] => tasks(name).filter((task) => isRunning(task) && !hasEnded(task)),
    live: (name: string): Task[] => tasks(name).filter(isLive),
    create: (name: string, settings: Settings = {}): Service =>
      run((tx) => ops.createService(tx, ctx, { spec: specOf(name, settings) })),
    /** With replicas that have not chosen whether they share their volumes, which 0.4.0 has accepted. */
    createUndecided: (name: string, settings: Settings): void =>
      run((tx) => {
        const service = ops.createService(tx, ctx, { spec: specOf(name, { ...settings, replicas: 1 }) });
        tx.put("service", { ...service, spec: { ...service.spec!, replicas: settings.replicas ?? 1 } });
      }),
    update: (name: string, settings: Settings): Service => change(name, specOf(name, settings)),
    rollBack: (name: string): Service => change(name, undefined),
    rotate: (ref: string, value: string) =>
      run((tx) => finish(ops.rotateFile(tx, ctx, { kind: "secret", ref, data: Buffer.from(value) }))),
    changeNode: (id: string, edit: (node: Node) => Node): void =>
      run((tx) => tx.put("node", edit(tx.get("node", id)!))),
  };
};
