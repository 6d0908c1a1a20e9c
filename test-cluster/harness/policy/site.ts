// Twelve services in two stacks on a cluster of three nodes, and a machine outside.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { allOf, eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { outside } from "#test-cluster/e2e/networks/reachability-stack.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { addressesOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import type { Policy } from "#test-cluster/harness/policy/oracle.ts";
import { PORTS } from "#test-cluster/harness/policy/random-policy.ts";

export type Driver = "overlay" | "bridge" | "macvlan";

/** Something that has servers and clients. The first address of each family is the one that clients use. */
export type Place = {
  readonly name: string;
  readonly netns: string;
  readonly addresses: readonly string[];
  /** As in the oracle. */
  readonly peers: readonly string[];
};
export type ServicePlace = Place & { readonly index: number; readonly vips: readonly string[] };

export type Site = {
  readonly cluster: TestCluster;
  readonly driver: Driver;
  readonly services: readonly ServicePlace[];
  /** The nodes and the machine outside. */
  readonly machines: readonly Place[];
};

/** Those from index 9 on share no network with any other: they leave by an overlay, a bridge and the ingress network. */
const APART = [["far"], ["near"], ["closed"]];

const SERVICES = Array.from({ length: 9 + APART.length }, (_, index) => ({
  index,
  stack: index < 5 ? "a" : "b",
  key: `s${index}`,
  role: `r${index % 4}`,
  networks: APART[index - 9] ?? (index % 5 < 2 ? ["all", "some"] : ["all"]),
}));

/** Services on a macvlan publish no ports. */
const servicesWith = (driver: Driver): typeof SERVICES => (driver === "macvlan" ? SERVICES.slice(0, 9) : SERVICES);

/** The service on `far` is only a client, so it is not on the ingress network. */
export const portMode = (index: number): "none" | "host" | "ingress" => {
  if (index === 9) return "none";
  return index === 8 || index === 10 ? "host" : "ingress";
};

export const nodeOf = (driver: Driver, index: number): string =>
  `node${driver === "bridge" && index < 9 ? 1 : 1 + (index % 3)}`;

export const publishedPort = (index: number, port: number): number => 10_000 + 100 * index + (port % 100);

/** @param policies by the index of the service */
export const deploy = ({ cluster, driver }: Pick<Site, "cluster" | "driver">, policies: readonly Policy[]): void => {
  const definition = ({ index, role, networks }: (typeof SERVICES)[number]): object => ({
    image: "localhost/tools:1",
    command: "sleep infinity",
    labels: { role },
    networks,
    deploy: { placement: { constraints: [`node.hostname==${nodeOf(driver, index)}`] } },
    ports: PORTS.flatMap((port) =>
      ["tcp", "udp"].map((protocol) => ({
        published: publishedPort(index, port),
        target: port,
        protocol,
        mode: portMode(index),
      })),
    ),
    ...((driver === "macvlan" || portMode(index) === "none") && { ports: [] }),
    ...(Object.keys(policies[index] ?? {}).length > 0 && { "x-policy": policies[index] }),
  });
  for (const [stack, members] of Map.groupBy(servicesWith(driver), (service) => service.stack)) {
    const services = Object.fromEntries(members.map((service) => [service.key, definition(service)]));
    const networks = Object.fromEntries(
      members.flatMap((one) => one.networks).map((name) => [name, { external: true }]),
    );
    const text = JSON.stringify({ services, networks });
    const file = join(cluster.layout.dir, `${stack}.json`);
    // Services of the same stack get their short names.
    writeFileSync(file, text.replaceAll(`"${stack}_s`, '"s'));
    tsctl(cluster.node("node1"), "stack", "deploy", "--detach", "--allow-opening", "-c", file, stack);
  }
};

const ALL = ["10.201.0.", "fd77:201::"];
const isOnAll = (address: string): boolean => ALL.some((start) => address.startsWith(start));

const servicesOf = (cluster: TestCluster, driver: Driver): ServicePlace[] => {
  const containers = liveContainers(cluster);
  return servicesWith(driver).map(({ index, stack, key, role, networks }) => {
    const name = `${stack}_${key}`;
    const [task] = list(cluster, "node1", "service", "ps", name);
    const container = containers.find(({ taskId }) => taskId.startsWith(task!.ID!))!;
    const [{ vips = [] }] = JSON.parse(tsctl(cluster.node("node1"), "service", "inspect", name));
    return {
      index,
      name,
      netns: `/proc/${container.pid}/ns/net`,
      addresses: addressesOf(container).sort((a, b) => Number(isOnAll(b)) - Number(isOnAll(a))),
      vips: vips.flatMap(({ ipv4 = "", ipv6 = "" }) => [ipv4, ipv6]).filter(isOnAll),
      peers: [name, `stack:${stack}`, `label:role=${role}`, ...networks.map((network) => `network:${network}`)],
    };
  });
};

const machinesOf = ({ layout }: TestCluster, number: number): Place[] => {
  const { 4: ipv4, 6: ipv6 } = outside(number);
  run("ip", ["-n", layout.switchNetns, "addr", "add", `${ipv4}/24`, "dev", "br0"]);
  run("ip", ["-n", layout.switchNetns, "addr", "add", `${ipv6}/64`, "dev", "br0", "nodad"]);
  // Nested prefixes: rules for the wider ones also hold within the narrower ones.
  const prefixes = [`${ipv4}/32`, `192.168.${number}.240/28`, `${ipv6}/127`, `fd77:${number}::f0/124`];
  return [
    {
      name: "outside",
      netns: `/run/netns/${layout.switchNetns}`,
      addresses: [ipv4, ipv6],
      peers: ["outside", ...prefixes],
    },
    ...layout.nodes.map((node) => ({
      name: node.name,
      netns: `/run/netns/${node.netns}`,
      addresses: [node.ipv4, node.ipv6],
      peers: ["nodes"],
    })),
  ];
};

export const startSite = async (name: string, number: number, driver: Driver): Promise<Site> => {
  const cluster = await startCluster(name, number, 3, 1, ["--dispatcher-heartbeat", "30s"]);
  try {
    const create = (...args: string[]): string => tsctl(cluster.node("node1"), "network", "create", "--ipv6", ...args);
    const options = driver === "macvlan" ? ["--opt", "parent=eth0"] : [];
    create("--driver", driver, ...options, "--subnet", `${ALL[0]}0/24`, "--subnet", `${ALL[1]}/64`, "all");
    create("--driver", "overlay", "some");
    create("--driver", "overlay", "far");
    create("--driver", "bridge", "near");
    create("--driver", "overlay", "--internal", "closed");
    deploy({ cluster, driver }, []);
    await eventually("all services run", 60_000, () =>
      allOf(list(cluster, "node1", "service", "ls"), ({ Replicas }) => Replicas === "1/1"),
    );
    // The subnet of the macvlan has no router.
    const machines = driver === "macvlan" ? [] : machinesOf(cluster, number);
    return { cluster, driver, services: servicesOf(cluster, driver), machines };
  } catch (error) {
    await cluster.down();
    throw error;
  }
};
