// Runs idle services on tswarm or Swarm through the Engine API.
import { existsSync } from "node:fs";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type EngineClient, engineClient } from "./engine-client.ts";
import { COMMAND, IMAGE, STOP_SIGNAL, SUBNET } from "./tasks.ts";
import { until } from "./timing.ts";

/** Without IP_VS, Swarm reports services with a virtual IP as running, but never programs their load balancer. */
export const ENDPOINT_MODE: "vip" | "dnsrr" = existsSync("/proc/net/ip_vs") ? "vip" : "dnsrr";

const ENDED_STATES = ["complete", "shutdown", "failed", "rejected", "orphaned"];

export type EngineTask = {
  readonly NodeID?: string;
  readonly Status: { readonly State: string; readonly Err?: string };
};

export const isRunning = (task: EngineTask): boolean => task.Status.State === "running";

export const listTasks = (manager: EngineClient): Promise<EngineTask[]> => manager.get("/tasks");

/** Two minutes, and a second for each replica. */
const limitMsFor = (replicas: number): number => 120_000 + 1_000 * replicas;

/** Waits until exactly `replicas` tasks run and all others have ended. Ignores the tasks of the nodes with `lostIds`. */
export const untilRunning = (manager: EngineClient, replicas: number, lostIds: readonly string[] = []): Promise<void> =>
  until(
    `${replicas} replicas run`,
    async () => {
      const tasks = (await listTasks(manager)).filter(({ NodeID = "" }) => !lostIds.includes(NodeID));
      const active = tasks.filter(({ Status }) => !ENDED_STATES.includes(Status.State));
      if (active.length === replicas && active.every(isRunning)) return true;
      const failure = tasks.find(({ Status }) => Status.Err)?.Status.Err;
      if (failure !== undefined) throw new Error(failure);
      return false;
    },
    limitMsFor(replicas),
  );

/** Waits until only `replicas` task records and containers are left. */
export const untilRemoved = async (hosts: TestCluster, replicas: number): Promise<void> => {
  const clients = hosts.layout.nodes.map(engineClient);
  await until("task records are removed", async () => (await listTasks(clients[0]!)).length === replicas);
  await until("containers are removed", async () => {
    const lists = await Promise.all(clients.map((client) => client.get<object[]>("/containers/json?all=1")));
    return lists.flat().length === replicas;
  });
};

/** Returns the id of the network. */
export const createOverlay = async (manager: EngineClient, name: string): Promise<string> => {
  const network = { Name: name, Driver: "overlay", IPAM: { Driver: "default", Config: [{ Subnet: SUBNET }] } };
  return (await manager.post<{ Id: string }>("/networks/create", network)).Id;
};

const modeOf = (replicas: number): object => ({ Replicated: { Replicas: replicas } });

/**
 * Creates a service whose containers only sleep, and waits until all run. It must be the only service. Returns its id.
 * @param started delays polling until it resolves
 */
export const runService = async (
  manager: EngineClient,
  network: string,
  replicas: number,
  started?: Promise<void>,
): Promise<string> => {
  const { ID } = await manager.post<{ ID: string }>("/services/create", {
    Name: "bench",
    Mode: modeOf(replicas),
    EndpointSpec: { Mode: ENDPOINT_MODE },
    TaskTemplate: {
      ContainerSpec: { Image: IMAGE, Args: COMMAND, StopSignal: STOP_SIGNAL },
      Networks: [{ Target: network }],
    },
  });
  await started;
  await untilRunning(manager, replicas);
  return ID;
};

/** Changes the number of replicas, and waits until that many run. Polling begins when `started` resolves. */
export const scaleService = async (
  manager: EngineClient,
  id: string,
  replicas: number,
  started?: Promise<void>,
): Promise<void> => {
  const { Version, Spec } = await manager.get<{ Version: { Index: number }; Spec: object }>(`/services/${id}`);
  await manager.post(`/services/${id}/update?version=${Version.Index}`, { ...Spec, Mode: modeOf(replicas) });
  await started;
  await untilRunning(manager, replicas);
};
