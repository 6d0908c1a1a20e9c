// Two servers and two homes. Compares an overlay through a tunnel with VXLAN by hand over the same WireGuard, in alternating rounds.
// Then it measures the pause of an open TCP connection between the homes, when one gets another public address, and when the relay is lost.
// Usage, as root: node bench/tunnels.ts [rounds = 5]

import { eventually, list } from "#test-cluster/e2e/fixture.ts";
import { containerOf, createEchoServer, startEchoes } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { changePublicAddress, formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import type { Host } from "#test-cluster/release/hosts/host.ts";
import { createNamespace, inNamespace, runAt } from "#test-cluster/release/hosts/outside.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { mediansOfParts, printFigures } from "./measure/figures.ts";

const ROUNDS = parseCount("rounds", process.argv[2] ?? "5", 1);
/** The agents may report only so often, and the session of a home needs a while to return. */
const REST_MS = 15_000;

type End = { readonly pid: number; readonly address: string };

const enter = ({ pid }: Pick<End, "pid">) => ({ enter: inNamespace(`/proc/${pid}/ns/net`) });

const tunnelAddress = async (host: Host): Promise<string> =>
  JSON.parse(await host.sh("ip -4 -j addr show tswg0"))[0].addr_info[0].local;

/** A bridge with a VXLAN device and a container's veth. The tunnel admits the port, and no encrypted network uses it here. */
const byHand = async (host: Host, peer: Host, address: string): Promise<End> => {
  const [bridge, pid] = [await createNamespace(host.cluster), await createNamespace(host.cluster)];
  await host.sh(
    `ip link add vx netns ${bridge} mtu 1370 type vxlan id 1 dstport 4790 remote ${await tunnelAddress(peer)}`,
  );
  const script = `sysctl -qe net.bridge.bridge-nf-call-iptables=0; ip link add br0 up type bridge; ip link set vx master br0 up
    ip link add port master br0 mtu 1370 up type veth peer name eth0 netns ${pid}`;
  await runAt(enter({ pid: bridge }), "sh", "-ec", script);
  await runAt(enter({ pid }), "sh", "-ec", `ip link set eth0 mtu 1370 up; ip addr add ${address}/24 dev eth0`);
  return { pid, address };
};

const megabits = async ([from, to]: readonly End[]): Promise<number> => {
  const report = await runAt(enter(from!), "iperf3", "--json", "--time=1", "--client", to!.address);
  return JSON.parse(report).end.sum_received.bits_per_second / 1e6;
};

const compareThroughput = async (home: Host, server: Host): Promise<void> => {
  const ours = [home, server].map(({ cluster, name }) => containerOf(cluster, name));
  const theirs = [await byHand(home, server, "10.99.0.1"), await byHand(server, home, "10.99.0.2")];
  for (const [, to] of [ours, theirs]) server.start(enter(to!).enter("iperf3", "--server"), "iperf3.log");
  await sleep(1_000);
  const rounds: [number, number][] = [];
  for (let i = 0; i < 6 * ROUNDS; i++) rounds.push([await megabits(ours), await megabits(theirs)]);
  printFigures("overlay through a tunnel", mediansOfParts(rounds.map(([own]) => own)), "Mbit/s", 0);
  printFigures("compared with VXLAN by hand", mediansOfParts(rounds.map(([own, other]) => own / other)), "times");
};

const measure = async (cluster: TestCluster): Promise<void> => {
  const hosts = await placeHosts(cluster, ["server", "server", { site: "a" }, { site: "b", isStrict: true }]);
  const [manager, server, homeA, homeB] = hosts as [Host, Host, Host, Host];
  await formCluster(cluster, 1, ["--tunnel"], formOptionsOf(hosts));
  loadImages(cluster, await usualArchives());
  tsctl(manager, "network", "create", "back");
  for (const { name } of [server, homeA, homeB]) createEchoServer(cluster, name);
  await compareThroughput(homeA, server);

  const pauses = async (fault: (round: number, relay: Host) => Promise<unknown>): Promise<number[]> => {
    const seconds: number[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      await sleep(REST_MS);
      const paths = await eventually("all tunnels answer", 30_000, () => list(cluster, "node1", "net", "tunnels"));
      const relay = hosts.find(({ name }) => paths.some(({ Path }) => Path === `relay ${name}`))!;
      using echoes = startEchoes(cluster, homeA.name, homeB.name);
      await echoes.continues();
      await fault(round, relay);
      seconds.push((await echoes.continues()) / 1_000);
      await relay.sh("nft 'add table inet cut; delete table inet cut'");
    }
    return seconds;
  };
  printFigures(
    "pause after a new public address",
    await pauses((round) => changePublicAddress(homeB, 210 + (round % 2))),
    "s",
  );
  const cut = "nft 'table inet cut { chain in { type filter hook input priority 0; udp dport 4793 drop; }; }'";
  printFigures("pause after the loss of the relay", await pauses((_, relay) => relay.sh(cut)), "s");
};

await withHosts(4, measure, { name: "tswtunnelbench", number: 235 });
