// Routes and floating addresses on hosts with profiles, and where the keys of routes end up.
import { expect } from "chai";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { curlArgs } from "#test-cluster/harness/routes/visitor.ts";
import { runAt } from "#test-cluster/release/hosts/outside.ts";
import { docker, firewalld, ipv6Off, networkManager, ufw } from "#test-cluster/release/hosts/profiles.ts";
import { type Site, startSites } from "#test-cluster/release/hosts/site.ts";

const NAME = "tswroutehosts";
const PROFILES = [[ufw, networkManager], [firewalld], [ipv6Off, docker]];
const FLOATING = "192.168.55.250";

describe("routes on hosts with profiles", () => {
  let cluster: TestCluster;
  let sites: Site[];
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const reachesAllTasks = async ({ neighbour }: Site, address: string): Promise<void> => {
    const tasks = new Set<string>();
    await eventually(`all tasks answer at ${address}`, 10_000, async () => {
      const answer = await runAt(neighbour, "curl", "--insecure", ...curlArgs(address, "https://shop.test/"));
      const { task, headers } = JSON.parse(answer);
      expect(headers["x-forwarded-for"]).to.be.oneOf(Object.values(neighbour.addresses));
      return tasks.add(task).size === sites.length;
    });
  };
  const isServed = async (): Promise<void> => {
    for (const site of sites)
      for (const address of [site.ipv4, FLOATING, ...(site.hasIpv6 ? [site.ipv6] : [])])
        await reachesAllTasks(site, address);
  };

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 55, nodes: PROFILES.length, images: await usualArchives() });
    sites = await startSites(cluster, PROFILES);
    at("service", "create", "--name=shop", "--mode=global", "-p", "shop.test:8000/https", ...APP);
    at("cluster", "update", "--floating-address", FLOATING);
  });
  after(() => findCluster(NAME)?.down());

  it("are served at all addresses, with the client's address", isServed);

  it("are served after firewalls and network managers have reloaded", async () => {
    for (const site of sites) for (const { reload } of site.profiles) await reload?.(site);
    await isServed();
  });

  it("have their keys in no data folder and in no log", async () => {
    for (const site of sites) {
      const file = (await site.sh('ls "$1"/run/files/proxy/haproxy/*.pem', site.dir)).trim();
      const search = 'grep -rlF -e "$(sed -n "/BEGIN PRIVATE/{n;n;p}" "$1")" "$1" "$2/data" "$2/agent.log" || true';
      expect((await site.sh(search, file, site.dir)).trim()).to.equal(file);
    }
  });
});
