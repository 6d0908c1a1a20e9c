// What the agent of a simulated host reports about the load of its tasks, and about the requests of its proxy.
import type { Client } from "@grpc/grpc-js";
import type { StreamRequest } from "#proto/gen/dispatcher.ts";
import { type EarlierRequests, NodeRouteStats, ServiceLoad, type Tally } from "#proto/gen/traffic.ts";
import type { Task } from "#proto/gen/types.ts";
import { LOAD_INTERVAL_MS } from "#proto/model/autoscale.ts";
import { addTally, noSides } from "#proto/model/canary.ts";
import { answerStream } from "#test-cluster/simulators/control-plane/answer-stream.ts";

/** What a task has used in an interval, and its connections. Undefined: the host reports nothing about its service. */
export type LoadOf = (task: Task) => (Tally & { readonly nanoCpus: number }) | undefined;

type Agent = { tasks(): readonly Task[]; wait(ms: number): Promise<unknown> };

export const reportLoad = async (
  loadOf: LoadOf,
  agent: Agent,
  stream: StreamRequest,
  channel: Client,
): Promise<void> => {
  if (stream.request?.$case !== "load") return;
  const { services } = stream.request.value;
  const measure = (serviceId: string): ServiceLoad | [] => {
    const [connections, nanoCpus] = [noSides(), {} as Record<string, number>];
    for (const task of agent.tasks().filter((each) => each.serviceId === serviceId)) {
      const load = loadOf(task);
      if (load === undefined) return [];
      nanoCpus[task.id] = Math.round(load.nanoCpus);
      addTally(task.isCanary ? connections.canary : connections.former, load);
    }
    return ServiceLoad.fromPartial({ serviceId, connections, nanoCpus });
  };
  await answerStream(stream, channel, async (send, over) => {
    for (await agent.wait(LOAD_INTERVAL_MS); !over.aborted; await agent.wait(LOAD_INTERVAL_MS))
      send({ $case: "load", value: { services: services.flatMap(({ id }) => measure(id)) } });
  });
};

/** Undefined: the host does not answer. */
export type RequestsOf = (asked: EarlierRequests) => Partial<NodeRouteStats> | undefined;

export const reportRequests = async (requestsOf: RequestsOf, stream: StreamRequest, channel: Client): Promise<void> => {
  const asked = stream.request?.$case === "routeStats" ? stream.request.value.earlier : undefined;
  const stats = asked && requestsOf(asked);
  if (stats === undefined) return;
  const value = NodeRouteStats.fromPartial(stats);
  await answerStream(stream, channel, async (send) => send({ $case: "routeStats", value }));
};
