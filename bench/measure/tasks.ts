// Follows the tasks of services on the watch stream, without polling.

import { EndpointMode, NetworkSpec, ServiceSpec, type Task, TaskState } from "#proto/gen/types.ts";
import type { Control } from "./cluster.ts";

const LIMIT_MS = 180_000;

/** Large enough for 300 tasks and those that they replace. */
export const SUBNET = "10.77.0.0/20";

export const IMAGE = "localhost/busybox:1";
export const COMMAND = ["sleep", "infinity"];
/** `sleep` ignores SIGTERM, because it is the first process of its PID namespace. */
export const STOP_SIGNAL = "SIGKILL";

export type TaskWatch = {
  /** Waits until the condition holds for the service's tasks (default: all), and returns the time (performance.now). */
  until(what: string, holds: (tasks: readonly Task[]) => boolean, serviceId?: string): Promise<number>;
  close(): void;
};

export const isRunning = (task: Task): boolean => task.status?.state === TaskState.TASK_RUNNING;

export const watchTasks = async (control: Control): Promise<TaskWatch> => {
  const tasks = new Map<string, Task>();
  const abort = new AbortController();
  let check = (): void => {};
  let fail = (_: unknown): void => {};
  const stream = control.watch(
    { selectors: [{ table: "task", id: "", serviceId: "", nodeId: "" }] },
    { signal: abort.signal },
  );
  const iterator = stream[Symbol.asyncIterator]();
  await iterator.next();
  for (const task of (await control.listTasks({ filters: [] })).tasks) tasks.set(task.id, task);
  void (async () => {
    for (let m = await iterator.next(); !m.done; m = await iterator.next()) {
      for (const { action, object } of m.value.events) {
        if (object?.object?.$case !== "task") continue;
        const task = object.object.value;
        if (action === "remove") tasks.delete(task.id);
        else tasks.set(task.id, task);
      }
      check();
    }
  })().catch((error) => fail(error));
  return {
    until: (what, holds, serviceId) =>
      new Promise((resolve, reject) => {
        fail = reject;
        const mine = () => [...tasks.values()].filter((t) => serviceId === undefined || t.serviceId === serviceId);
        const limit = setTimeout(() => {
          check = () => {};
          const states = Map.groupBy(mine(), (t) => `${t.desiredState}/${t.status?.state} ${t.status?.error}`);
          const counts = [...states].map(([state, list]) => `${list.length} × ${state}`).join(", ");
          reject(new Error(`not within ${LIMIT_MS} ms: ${what} (${counts})`));
        }, LIMIT_MS);
        check = () => {
          if (!holds(mine())) return;
          check = () => {};
          clearTimeout(limit);
          resolve(performance.now());
        };
        check();
      }),
    close: () => abort.abort(),
  };
};

export const createOverlay = async (control: Control, name: string, subnet: string = SUBNET): Promise<string> => {
  const ipam = [{ subnet }];
  const spec = NetworkSpec.fromPartial({ annotations: { name }, driver: "overlay", ipv4: true, ipam });
  return (await control.createNetwork({ spec })).network!.id;
};

/** A service on one network whose containers only sleep. */
export const idleService = (name: string, networkId: string, replicas: number): ServiceSpec =>
  ServiceSpec.fromPartial({
    annotations: { name },
    replicas,
    endpointMode: EndpointMode.VIP,
    task: {
      container: { image: IMAGE, args: COMMAND, stopSignal: STOP_SIGNAL },
      networks: [{ target: networkId }],
    },
  });

/** The content of a stack file with such services on one overlay network. */
export const idleStack = (services: number, replicas: number): object => {
  const service = { image: IMAGE, command: COMMAND, stop_signal: STOP_SIGNAL, deploy: { replicas } };
  return {
    services: Object.fromEntries(Array.from({ length: services }, (_, i) => [`s${i}`, service])),
    networks: { default: { ipam: { config: [{ subnet: SUBNET }] } } },
  };
};
