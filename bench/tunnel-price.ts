// What the tunnels of a new cluster cost, between containers on two nodes.
// First an overlay takes turns with VXLAN by hand in the same tunnel. Then the cluster switches between its default and
// --trusted-network, and each phase measures throughput, the round trip, and the start of a service.
// Usage, as root: node bench/tunnel-price.ts [--rounds 5] [--replicas 50]
// With TSWARM_TEST_CLUSTER=machines the nodes are virtual machines, which have the kernel's WireGuard. --replicas 0 starts no service.
import { parseArgs } from "node:util";
import { containerOf, createEchoServer } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { mediansOfParts, printFigures } from "./measure/figures.ts";
import { COMMAND, IMAGE, STOP_SIGNAL } from "./measure/tasks.ts";
import { secondsFor, until } from "./measure/timing.ts";

const { values } = parseArgs({
  options: { rounds: { type: "string", default: "5" }, replicas: { type: "string", default: "50" } },
});
const ROUNDS = parseCount("rounds", values.rounds);
const REPLICAS = parseCount("replicas", values.replicas, 0);
const NODES = ["node1", "node2"] as const;
const TURNS_PER_ROUND = 6;

/** A process on a node, and the address of its network namespace. */
type End = { readonly node: string; readonly pid: number; readonly address: string };
type Path = readonly [from: End, to: End];

const measure = async (cluster: TestCluster): Promise<void> => {
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const inside = ({ node, pid }: End, script: string): string =>
    cluster.onHost(node, "nsenter", "-n", `-t${pid}`, "sh", "-ec", script);

  const container = (node: string): End => ({ node, ...containerOf(cluster, node) });

  /** A container without a network holds the namespace, so that it ends with the cluster. */
  const createNamespace = (node: string): number => {
    const id = at(`run --detach --network none --node ${node} ${IMAGE} ${COMMAND.join(" ")}`).trim();
    return JSON.parse(at(`inspect ${id}`))[0].status.pid;
  };

  /** A bridge with a VXLAN device and a container's veth. The tunnel admits the port, and no encrypted network uses it here. */
  const byHand = (node: string, peer: string, address: string): End => {
    const [{ tunnel }] = JSON.parse(at(`node inspect ${peer}`));
    const [{ mtu }] = JSON.parse(inside(container(node), "ip -j link show eth0"));
    const [bridge, pid] = [createNamespace(node), createNamespace(node)];
    const script = `ip link add vx netns ${bridge} mtu ${mtu} type vxlan id 1 dstport 4790 remote ${tunnel.address}
      nsenter -n -t${bridge} sh -ec 'sysctl -qe net.bridge.bridge-nf-call-iptables=0; ip link add br0 up type bridge
        ip link set vx master br0 up; ip link add port master br0 mtu ${mtu} up type veth peer name eth0 netns ${pid}'
      nsenter -n -t${pid} sh -ec 'ip link set eth0 mtu ${mtu} up; ip addr add ${address}/24 dev eth0'`;
    cluster.onHost(node, "sh", "-ec", script);
    return { node, pid, address };
  };

  const megabits = ([from, to]: Path): number => {
    inside(to, "iperf3 --server --one-off --daemon; until ss -Htln sport = :5201 | grep -q .; do sleep 0.02; done");
    return (
      JSON.parse(inside(from, `iperf3 --json --time=1 --client ${to.address}`)).end.sum_received.bits_per_second / 1e6
    );
  };
  const roundTripMicros = ([from, to]: Path): number =>
    1_000 * Number(/= [\d.]+\/([\d.]+)\//.exec(inside(from, `ping -qA -c1000 ${to.address}`))![1]);

  const startSeconds = async (): Promise<number> => {
    const flags = `--quiet --replicas ${REPLICAS} --network back --stop-signal ${STOP_SIGNAL} --update-monitor 1ms`;
    const seconds = await secondsFor(async () =>
      at(`service create --name many ${flags} ${IMAGE} ${COMMAND.join(" ")}`),
    );
    at("service rm many");
    await until("its containers are gone", async () => !at("ps --all").includes("many."));
    return seconds;
  };

  await formCluster(cluster, 1, [], { hasDefaults: true });
  loadImages(cluster, await usualArchives());
  at("network create back");
  for (const node of NODES) createEchoServer(cluster, node);
  const overlay: Path = [container("node1"), container("node2")];
  const link = cluster.onHost("node1", "ip", "-d", "link", "show", "tswg0");
  console.log(/^ +wireguard /m.test(link) ? "The kernel's WireGuard" : "wireguard-go");

  const manual: Path = [byHand("node1", "node2", "10.99.0.1"), byHand("node2", "node1", "10.99.0.2")];
  // The order changes with each turn, because the second one could profit from the first.
  const ratios = Array.from({ length: TURNS_PER_ROUND * ROUNDS }, (_, turn) =>
    turn % 2 === 0 ? megabits(overlay) / megabits(manual) : 1 / (megabits(manual) / megabits(overlay)),
  );
  printFigures("throughput ÷ VXLAN by hand in the tunnel", mediansOfParts(ratios), "×");

  const figures = [
    { what: "throughput", unit: "Mbit/s", sample: async () => megabits(overlay) },
    { what: "round trip", unit: "µs", sample: async () => roundTripMicros(overlay) },
    ...(REPLICAS > 0 ? [{ what: `start of ${REPLICAS} replicas`, unit: "s", sample: startSeconds }] : []),
  ].map((figure) => ({ ...figure, tunnel: [] as number[], "trusted-network": [] as number[] }));
  // The first containers of a node have one-time costs.
  if (REPLICAS > 0) await startSeconds();
  for (let round = 0; round < ROUNDS; round++)
    for (const mode of ["trusted-network", "tunnel"] as const) {
      at(`cluster update --${mode}`);
      for (const figure of figures) figure[mode].push(await figure.sample());
    }
  for (const { what, unit, tunnel, "trusted-network": trusted } of figures) {
    printFigures(`${what}: default`, tunnel, unit);
    printFigures(`${what}: --trusted-network`, trusted, unit);
    printFigures(
      `${what}: ratio`,
      tunnel.map((value, round) => value / trusted[round]!),
      "×",
    );
  }
};

await withHosts(NODES.length, measure, { name: "tswpricebench", number: 235 });
