// Publishes ports with tswarm and with Docker, on hosts of one switch. The last host is the client of both.
import { readFileSync } from "node:fs";
import { unlessMissing } from "#base/node/files.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import type { NodeLayout } from "#test-cluster/harness/namespaces/layout.ts";
import { cgroupProcesses, run } from "#test-cluster/harness/namespaces/system.ts";
import { engineClient } from "../engine-client.ts";
import { initCluster, joinCluster } from "../engine-nodes.ts";
import { createOverlay } from "../engine-services.ts";
import { type Orchestrator, SWARM, TSWARM } from "../orchestrators.ts";
import { COMMAND, IMAGE } from "../tasks.ts";
import { until } from "../timing.ts";
import type { TrafficPath } from "../turns.ts";
import { type PublishedPath, verifyPath } from "./verify.ts";

/** Docker's path is the first. */
type Comparison = { readonly title: string; readonly paths: readonly TrafficPath[] };

export type Scenario = { readonly hosts: number; create(hosts: TestCluster): Promise<Comparison[]> };

type Port = Pick<PublishedPath, "port" | "target">;

/** The same path twice. Their ratio shows the noise. */
type Twice<T> = readonly [T, T];

let usedPorts = 0;

/** Each path has its own ports, so that its connections never meet the TIME_WAIT of another's. */
const nextPort = (): Port => ({ target: 7000 + usedPorts, port: 17_000 + usedPorts++ });

const nextPorts = (): Twice<Port> => [nextPort(), nextPort()];

/** Docker loads br_netfilter, which then acts in all namespaces. A switch, or a host with only tswarm, would not have it. */
const disableBridgeNetfilter = (netns: string): void => {
  const settings = ["ip", "ip6", "arp"].map((family) => `net.bridge.bridge-nf-call-${family}tables=0`);
  run("ip", ["netns", "exec", netns, "sysctl", "-qe", ...settings]);
};

const startDaemon = async (system: Orchestrator, hosts: TestCluster, node: NodeLayout): Promise<void> => {
  if (system === TSWARM) disableBridgeNetfilter(node.netns);
  await system.start(hosts, node);
};

const loadImage = (node: NodeLayout): Promise<void> =>
  engineClient(node).post("/images/load?quiet=1", readFileSync(testImages.find(({ name }) => name === IMAGE)!.archive));

/** Waits until the node runs a container with the label `bench=name`. Returns its network namespace. */
const namespaceOf = async (node: NodeLayout, name: string): Promise<string> => {
  const client = engineClient(node);
  const filters = encodeURIComponent(JSON.stringify({ label: [`bench=${name}`], status: ["running"] }));
  const list = () => client.get<{ Id: string }[]>(`/containers/json?filters=${filters}`);
  await until(`${name} runs on ${node.name}`, async () => (await list()).length === 1);
  const { State } = await client.get<{ State: { Pid: number } }>(`/containers/${(await list())[0]!.Id}/json`);
  return `/proc/${State.Pid}/ns/net`;
};

/** Runs a service's only task on a manager. Returns its network namespace. */
const runService = async (
  node: NodeLayout,
  mode: "ingress" | "host",
  published: readonly Port[],
  networks: readonly string[] = [],
): Promise<string> => {
  const name = `port-${published[0]!.port}`;
  await engineClient(node).post("/services/create", {
    Name: name,
    EndpointSpec: {
      Ports: published.map(({ port, target }) => ({
        Protocol: "tcp",
        PublishMode: mode,
        PublishedPort: port,
        TargetPort: target,
      })),
    },
    TaskTemplate: {
      ContainerSpec: { Image: IMAGE, Args: COMMAND, Labels: { bench: name } },
      Placement: { Constraints: [`node.hostname==${node.name}`] },
      Networks: networks.map((id) => ({ Target: id })),
    },
  });
  return namespaceOf(node, name);
};

/** Does what `docker run -d -p` does. Returns the container's network namespace. */
const runContainer = async (node: NodeLayout, published: readonly Port[]): Promise<string> => {
  const name = `port-${published[0]!.port}`;
  const client = engineClient(node);
  const bindings = published.map(({ port, target }) => [`${target}/tcp`, [{ HostPort: String(port) }]] as const);
  const { Id } = await client.post<{ Id: string }>("/containers/create", {
    Image: IMAGE,
    Cmd: COMMAND,
    Labels: { bench: name },
    ExposedPorts: Object.fromEntries(bindings.map(([target]) => [target, {}])),
    HostConfig: { PortBindings: Object.fromEntries(bindings) },
  });
  await client.post(`/containers/${Id}/start`);
  return namespaceOf(node, name);
};

/** Verifies and returns the paths from the client over the node `entry` to a container. */
const pathsTo = async (
  { layout }: TestCluster,
  entry: NodeLayout,
  ports: Twice<Port>,
  container: Pick<PublishedPath, "name" | "server" | "leavesEntry" | "balancer">,
): Promise<TrafficPath[]> => {
  const client = `/run/netns/${layout.nodes.at(-1)!.netns}`;
  const path = { ...container, client, entry: `/run/netns/${entry.netns}`, address: entry.ipv4 };
  const [first, second] = [
    { ...path, ...ports[0] },
    { ...path, ...ports[1] },
  ];
  const mtu = await verifyPath(first);
  return [
    { ...first, name: `${path.name}, MTU ${mtu}` },
    { ...second, name: "  a second port" },
  ];
};

const dockerRunPaths = async (hosts: TestCluster, node: NodeLayout): Promise<TrafficPath[]> => {
  const ports = nextPorts();
  return pathsTo(hosts, node, ports, { name: "docker run -p", server: await runContainer(node, ports) });
};

const hostModePaths = async (hosts: TestCluster, node: NodeLayout, overlay?: string): Promise<TrafficPath[]> => {
  const ports = nextPorts();
  const server = await runService(node, "host", ports, overlay === undefined ? [] : [overlay]);
  return pathsTo(hosts, node, ports, { name: overlay === undefined ? "tswarm" : "tswarm, on an overlay", server });
};

/**
 * Stops all processes of these hosts, which neither system needs for its traffic. A machine with one CPU would leave them no
 * time for heartbeats during the rounds.
 */
const suspend = (nodes: readonly NodeLayout[]): void => {
  for (const pid of nodes.flatMap(({ cgroup }) => cgroupProcesses(cgroup)))
    unlessMissing(() => process.kill(pid, "SIGSTOP"), ["ESRCH"]);
};

/** Each kind of container has its own host, so that it passes no rules of another. dockerd is in no swarm. */
export const HOST_PORTS: Scenario = {
  hosts: 4,
  async create(hosts) {
    const [theirs, ours, withOverlay] = hosts.layout.nodes as [NodeLayout, NodeLayout, NodeLayout];
    disableBridgeNetfilter(hosts.layout.switchNetns);
    await startDaemon(SWARM, hosts, theirs);
    for (const node of [ours, withOverlay]) {
      await startDaemon(TSWARM, hosts, node);
      await initCluster(node);
    }
    for (const node of [theirs, ours, withOverlay]) await loadImage(node);
    const overlay = await createOverlay(engineClient(withOverlay), "bench");
    const paths = [
      ...(await dockerRunPaths(hosts, theirs)),
      ...(await hostModePaths(hosts, ours)),
      ...(await hostModePaths(hosts, withOverlay, overlay)),
    ];
    suspend(hosts.layout.nodes);
    return [{ title: "mode host", paths }];
  },
};

/**
 * Swarm's namespace with IP_VS must forward packets. On a host of its own it inherits that from the first namespace of the
 * machine, where dockerd has enabled it. Returns the command line that enters the namespace.
 */
const prepareBalancer = async (hosts: TestCluster, { name }: NodeLayout): Promise<string[]> => {
  const enter = ["nsenter", "--net=/run/docker/netns/ingress_sbox"] as const;
  const enable = async () => hosts.onHost(name, ...enter, "sysctl", "-n", "net.ipv4.ip_forward=1").trim() === "1";
  await until(`${name} has Swarm's load balancer`, enable);
  return hosts.command(name, ...enter);
};

/** Forms a cluster of two nodes, whose manager has the containers. */
const createMesh = async (system: Orchestrator, hosts: TestCluster, manager: NodeLayout, worker: NodeLayout) => {
  for (const node of [manager, worker]) await startDaemon(system, hosts, node);
  await initCluster(manager);
  system.trustNetwork(manager);
  await joinCluster(worker, manager, "Worker");
  await loadImage(manager);
  const [near, far] = [nextPorts(), nextPorts()];
  const server = await runService(manager, "ingress", [...near, ...far]);
  const through = async (entry: NodeLayout, ports: Twice<Port>): Promise<TrafficPath[]> => {
    const balancer = system === SWARM ? await prepareBalancer(hosts, entry) : undefined;
    return pathsTo(hosts, entry, ports, { name: system.name, server, leavesEntry: entry === worker, balancer });
  };
  const hostPort = await (system === SWARM ? dockerRunPaths : hostModePaths)(hosts, manager);
  const paths = { hostPort, sameNode: await through(manager, near), otherNode: await through(worker, far) };
  suspend([manager, worker]);
  return paths;
};

export const MESHES: Scenario = {
  hosts: 5,
  async create(hosts) {
    const { nodes, switchNetns } = hosts.layout;
    disableBridgeNetfilter(switchNetns);
    const theirs = await createMesh(SWARM, hosts, nodes[0]!, nodes[1]!);
    const ours = await createMesh(TSWARM, hosts, nodes[2]!, nodes[3]!);
    return [
      { title: "routing mesh, task on the same node", paths: [...theirs.sameNode, ...ours.sameNode] },
      { title: "routing mesh, task on another node", paths: [...theirs.otherNode, ...ours.otherNode] },
      { title: "mode host, on nodes of these meshes", paths: [...theirs.hostPort, ...ours.hostPort] },
    ];
  },
};
