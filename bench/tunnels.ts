// Two servers and two homes. Measures the pause of an open TCP connection between the homes, when one gets another public address,
// and when the relay is lost. It also measures how soon `tsctl status` names that loss.
// Usage, as root: node bench/tunnels.ts [rounds = 5]

import { eventually, list } from "#test-cluster/e2e/fixture.ts";
import { createEchoServer, startEchoes } from "#test-cluster/e2e/tunnel-traffic.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";
import { changePublicAddress, formOptionsOf, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import type { Host } from "#test-cluster/release/hosts/host.ts";
import { parseCount } from "./measure/arguments.ts";
import { withHosts } from "./measure/cluster.ts";
import { printFigures } from "./measure/figures.ts";
import { secondsFor, until } from "./measure/timing.ts";

const ROUNDS = parseCount("rounds", process.argv[2] ?? "5", 1);
/** The agents may report only so often, and the session of a home needs a while to return. */
const REST_MS = 15_000;

const measure = async (cluster: TestCluster): Promise<void> => {
  const hosts = await placeHosts(cluster, ["server", "server", { site: "a" }, { site: "b", isStrict: true }]);
  const [manager, , homeA, homeB] = hosts as [Host, Host, Host, Host];
  await formCluster(cluster, 1, ["--tunnel"], formOptionsOf(hosts));
  loadImages(cluster, await usualArchives());
  tsctl(manager, "network", "create", "back");
  for (const { name } of [homeA, homeB]) createEchoServer(cluster, name);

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
  const untilNamed: number[] = [];
  const isNamed = async (): Promise<boolean> => {
    try {
      tsctl(manager, "status");
      return false;
    } catch (error) {
      return /lost its tunnel|connects no nodes/.test((error as { stdout: string }).stdout);
    }
  };
  const loseRelay = async (_: number, relay: Host): Promise<void> => {
    await relay.sh(cut);
    untilNamed.push(await secondsFor(() => until("status names the loss", isNamed)));
  };
  printFigures("pause after the loss of the relay", await pauses((_, relay) => relay.sh(cut)), "s");
  // In rounds of their own, because asking delays the echoes.
  await pauses(loseRelay);
  printFigures("until status names it", untilNamed, "s");
};

await withHosts(4, measure, { name: "tswtunnelbench", number: 235 });
