// Objects as Docker's API shows them, for templates. Fields that only the node of an object knows are left out.
import { containerInspect } from "#engine-api/translate/container/inspect.ts";
import { engineInfo } from "#engine-api/translate/info.ts";
import { metaToDocker } from "#engine-api/translate/meta.ts";
import { containersOf, networkToDocker } from "#engine-api/translate/networks.ts";
import { nodeToDocker } from "#engine-api/translate/nodes.ts";
import { serviceToDocker } from "#engine-api/translate/services.ts";
import { taskToDocker } from "#engine-api/translate/tasks.ts";
import type { NetworkView, NodeView } from "#proto/gen/control.ts";
import type { InfoResponse } from "#proto/gen/node.ts";
import { Cluster, type Network, type Service, type ServiceSpec, type Task } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";

export { fileToDocker } from "#engine-api/translate/files.ts";
export { volumeToDocker } from "#engine-api/translate/volumes.ts";

export const readNetworks = async (cli: Cli): Promise<ReadonlyMap<string, Network>> => {
  const { networks } = await (await cli.control()).listNetworks({ filters: [] });
  return new Map(networks.map((network) => [network.id, network]));
};

/** A task is also a container. It lacks the defaults of its image, and has the names of volumes instead of their paths. */
export const taskView = (task: Task, networks: ReadonlyMap<string, Network>): object => {
  const volumes = new Map(task.spec!.container!.mounts.map(({ source }) => [source, source]));
  const container = containerInspect(task, { networks, images: new Map(), volumes, now: 0 });
  const { State, Image, RestartCount, Config, HostConfig, Mounts, NetworkSettings } = container;
  // Docker only has addresses here for the default network.
  const [first] = Object.values(NetworkSettings.Networks);
  const parts = { State, Image, RestartCount, Config, HostConfig, Mounts };
  return { ...taskToDocker(task, networks), ...parts, NetworkSettings: { ...NetworkSettings, ...first } };
};

/** Templates get the image as it was written. Only clients that send a service back need its digest there. */
const withWrittenImage = (spec: ServiceSpec | undefined): ServiceSpec | undefined =>
  spec?.task?.container
    ? { ...spec, task: { ...spec.task, container: { ...spec.task.container, imageDigest: "" } } }
    : spec;

export const serviceViews = async (cli: Cli, services: readonly Service[]): Promise<object[]> => {
  const networks = await readNetworks(cli);
  return services.map((service) => {
    const [spec, previousSpec] = [service.spec, service.previousSpec].map(withWrittenImage);
    return serviceToDocker({ ...service, spec, previousSpec }, networks, true);
  });
};

/** Without the certificate of the cluster, which would need another call. */
export const nodeView = (view: NodeView): object => {
  const node = nodeToDocker(view, Cluster.fromPartial({}));
  const { TLSInfo: _, ...Description } = (node as { Description: Record<string, unknown> }).Description;
  return { ...node, Description };
};

/** With the containers of all nodes. */
export const networkView = ({ network, tasks }: NetworkView): object => ({
  ...metaToDocker(network!),
  ...networkToDocker(network!),
  Containers: containersOf(tasks, network!.id),
});

export const infoView = (info: InfoResponse): object => {
  const { ServerVersion, Swarm } = engineInfo({ info, tasks: [], images: 0, swarm: undefined, now: 0 });
  return { ServerVersion, Swarm: { ...Swarm, Cluster: { ID: info.clusterId } } };
};
