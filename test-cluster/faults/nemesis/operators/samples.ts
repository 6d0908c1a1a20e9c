// Reads plain fields of the cluster's state, for what no container can see: tasks without a node, and policies.
import { ControlDefinition } from "#proto/gen/control.ts";
import { type Node, NodeAvailability, NodeState, type Service, TaskState } from "#proto/gen/types.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import type { Sample } from "#test-cluster/faults/nemesis/operators/evidence.ts";

const hostnameOf = (node: Node): string => node.description!.hostname;
const nameOf = (service: Service): string => service.spec!.annotations!.name;
const isConnected = ({ status }: Node): boolean => status?.state === NodeState.NODE_READY;
const isActive = (node: Node): boolean => isConnected(node) && node.spec?.availability !== NodeAvailability.DRAIN;
const isDegraded = ({ description }: Node): boolean => description!.componentErrors.length > 0;
const isClosed = ({ spec }: Service): boolean => spec?.task?.policy?.allowFrom !== undefined;

export class Sampler {
  readonly samples: Sample[] = [];
  readonly createdAt: Record<string, number> = {};
  readonly #channel: ReturnType<typeof openChannel>;

  constructor(socket: string) {
    this.#channel = openChannel(`unix:${socket}`);
  }

  async takeSample(): Promise<void> {
    const control = createClient(ControlDefinition, this.#channel);
    const startedAt = Date.now();
    const [nodeList, serviceList, { tasks }] = await Promise.all([
      control.listNodes({ filters: [] }),
      control.listServices({ filters: [] }),
      control.listTasks({ filters: [] }),
    ]);
    const nodes = nodeList.nodes.map(({ node }) => node!);
    const services = serviceList.services.map(({ service }) => service!);
    for (const { id, meta } of tasks) this.createdAt[id] = meta!.createdAt;
    // A task of a global service has its node from the start, and is pending until it fits there.
    const unplaced = tasks
      .filter(({ desiredState }) => desiredState < TaskState.TASK_SHUTDOWN)
      .filter(({ status }) => status?.state === TaskState.TASK_PENDING)
      .map(({ id, serviceName, slot, nodeId, status }) => {
        const node = nodes.find((candidate) => candidate.id === nodeId);
        return {
          id,
          service: serviceName,
          slot: slot === 0 && node ? hostnameOf(node) : `${slot}`,
          error: status!.error,
        };
      });
    this.samples.push({
      startedAt,
      endedAt: Date.now(),
      silent: nodes.filter((node) => !isConnected(node)).map(hostnameOf),
      active: nodes.filter(isActive).map(hostnameOf),
      degraded: nodes.filter(isDegraded).map(hostnameOf),
      unplaced,
      waiting: services.filter(({ waitsFor }) => waitsFor !== "").map(nameOf),
      open: services.filter((service) => !isClosed(service)).map(nameOf),
      closed: services.filter(isClosed).map(nameOf),
    });
  }

  close(): void {
    this.#channel.close();
  }
}
