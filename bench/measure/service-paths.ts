// The paths to a service in a cluster of three nodes: its backend's address, its virtual IP and its published ports.
import { PortMode, PortProtocol, ServiceSpec } from "#proto/gen/types.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { Control } from "./cluster.ts";
import { createOverlay, idleService, isRunning, watchTasks } from "./tasks.ts";
import type { TrafficPath } from "./turns.ts";

const IPERF = 5201;
/**
 * The server has a port for each path. With the same port, connections of two paths could have the same addresses and
 * ports on the server, and a new connection would have to wait for the end of an old one's TIME_WAIT.
 */
export const ACCEPT = [7000, 7001, 7002] as const;
/** The difference between a published port and its target port. */
const PUBLISHED = 10_000;

export type Path = {
  readonly name: string;
  readonly from: string;
  readonly to: string;
  readonly serverNs: string;
  readonly ports: { iperf: number; accept: number };
};

/** The ports of a path that does not translate them. */
export const plainPorts = (path: 0 | 1 | 2): Path["ports"] => ({ iperf: IPERF, accept: ACCEPT[path] });

type Paths = Readonly<Record<"direct" | "vip" | "onNode" | "sameNode" | "otherNode", Path>>;

/** Starts a server on the second node and a client on the first. The third node is the client from outside. */
export const createPaths = async (cluster: TestCluster, control: Control): Promise<Paths> => {
  const [one, two, three] = cluster.layout.nodes;
  const watch = await watchTasks(control);
  const network = await createOverlay(control, "bench");
  const start = async (name: string, node: string, ports: ServiceSpec["ports"] = []) => {
    const base = idleService(name, network, 1);
    const placement = {
      constraints: [`node.hostname==${node}`],
      spread: [],
      maxReplicasPerNode: 0,
      platforms: [],
      avoid: [],
    };
    const { service } = await control.createService({ spec: { ...base, ports, task: { ...base.task!, placement } } });
    await watch.until(`${name} running`, (tasks) => tasks.some(isRunning), service!.id);
    const { tasks } = await control.listTasks({ filters: [{ key: "service", values: [name] }] });
    const { service: made } = await control.getService({ ref: name });
    return { task: tasks[0]!, vip: made!.vips.find((v) => v.networkId === network)!.ipv4 };
  };
  const ports = ServiceSpec.fromPartial({
    ports: [IPERF, ...ACCEPT].map((target) => ({
      protocol: PortProtocol.TCP,
      mode: PortMode.INGRESS,
      target,
      published: PUBLISHED + target,
    })),
  }).ports;
  const server = await start("server", two!.name, ports);
  const client = await start("client", one!.name);
  watch.close();
  const nsOf = (pid: number): string => `/proc/${pid}/ns/net`;
  const serverNs = nsOf(server.task.status!.pid);
  const clientNs = nsOf(client.task.status!.pid);
  const outside = `/run/netns/${three!.netns}`;
  const nodeNs = `/run/netns/${two!.netns}`;
  const direct = server.task.attachments.find((a) => a.networkId === network)!.ipv4.split("/")[0]!;
  const published = (path: 0 | 1 | 2) => ({ iperf: PUBLISHED + IPERF, accept: PUBLISHED + ACCEPT[path] });

  const byPort = { from: outside, serverNs };
  return {
    direct: { name: "container, backend's address", from: clientNs, to: direct, serverNs, ports: plainPorts(0) },
    vip: { name: "container, virtual IP", from: clientNs, to: server.vip, serverNs, ports: plainPorts(1) },
    onNode: {
      name: "outside, server on the node itself",
      from: outside,
      to: two!.ipv4,
      serverNs: nodeNs,
      ports: plainPorts(0),
    },
    sameNode: { name: "outside, published port of the same node", ...byPort, to: two!.ipv4, ports: published(1) },
    otherNode: { name: "outside, published port of another node", ...byPort, to: one!.ipv4, ports: published(2) },
  };
};

/** The path as turns.ts takes it. Paths of several clusters can take turns with each other. */
export const trafficPathOf = ({ name, from, to, serverNs, ports }: Path): TrafficPath => ({
  name,
  client: from,
  server: serverNs,
  address: to,
  port: ports.accept,
  target: ports.accept % PUBLISHED,
});
