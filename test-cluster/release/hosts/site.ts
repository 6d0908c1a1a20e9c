// Starts a cluster whose hosts have profiles, with the machines around it and the services of the grid.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { allOf, eventually, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { setKernelParameters } from "#test-cluster/harness/machines/machine-hosts.ts";
import { ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { formOptionsOf, type Location, placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { type Host, hostOf, makeFilesPrivate } from "#test-cluster/release/hosts/host.ts";
import {
  behindRouter,
  connectToRouter,
  createBackEnd,
  createNeighbour,
  createRouter,
  DENIED_PORT,
  INTERNET,
  type Peer,
  type Place,
  runAt,
  SERVER_PORT,
  serverCommand,
  startRouter,
} from "#test-cluster/release/hosts/outside.ts";
import { type Additions, type ForeignContainer, has, type Profile } from "#test-cluster/release/hosts/profiles.ts";
import { gridStack, ROLES, type Role, STACK, serviceOf } from "#test-cluster/release/hosts/stack.ts";

export type Container = Place & { readonly addresses: readonly string[] };

/** A node with everything around it. */
export type Site = Host & {
  readonly profiles: readonly Profile[];
  readonly hasIpv6: boolean;
  readonly neighbour: Peer;
  readonly backEnd: Peer;
  /** All outside machines, including those two. */
  readonly peers: readonly Peer[];
  readonly foreignContainers: readonly ForeignContainer[];
  readonly containers: Readonly<Record<Role, Container>>;
  /** The result of `firewallRules` before tswarm was installed. */
  readonly originalRules: readonly string[];
};

/** For clusters with tunnels. */
export type Topology = { readonly locations?: readonly Location[]; readonly initFlags?: readonly string[] };

type Prepared = Omit<Site, "containers" | "originalRules">;

export const tswarmFirewall = (host: Host, verb: "add" | "remove", ...flags: string[]): Promise<string> =>
  host.sh('"$@"', join(ROOT, "bin/tswarm-firewall"), verb, "--trusted-network", ...flags);

// Without what has no effect: counters, comments, and built-in chains that accept.
const FIREWALL_RULES = `
for program in iptables-nft ip6tables-nft iptables-legacy ip6tables-legacy; do
  $program-save 2>/dev/null | sed -nE "/^:[A-Z]+ ACCEPT/d; s/ \\[[0-9:]+\\]$//; s/^[-:]/$program &/p"
done
nft --stateless list table inet firewalld 2>/dev/null || true
grep -hs '^-A' /etc/ufw/user.rules /etc/ufw/user6.rules || true
find /etc/firewalld -type f 2>/dev/null || true`;

/** ufw fills its chains for rate limits when it rewrites its files. The chain DOCKER-USER is Docker's, whoever creates it. */
const NOT_OURS = /-A ufw6?-user-limit|:DOCKER-USER /;

/** The rules of all firewalls except tswarm's own, in the kernel and in their files. */
export const firewallRules = async (host: Host): Promise<string[]> =>
  (await host.sh(FIREWALL_RULES)).split("\n").filter((line) => !NOT_OURS.test(line));

const runStep = async (site: Prepared, step: "prepare" | "finish"): Promise<Prepared> => {
  const additions: Additions[] = [];
  for (const profile of site.profiles) additions.push((await profile[step]?.(site)) ?? {});
  return {
    ...site,
    peers: [...site.peers, ...additions.flatMap(({ peers = [] }) => peers)],
    foreignContainers: [...site.foreignContainers, ...additions.flatMap(({ containers = [] }) => containers)],
  };
};

const prepare = async (host: Host, profiles: readonly Profile[]): Promise<Prepared> => {
  const hasIpv6 = !has(profiles, "lacksIpv6");
  if (has(profiles, "kernelParameters")) {
    setKernelParameters(host, profiles.flatMap(({ kernelParameters }) => kernelParameters ?? []).join(" "));
    await host.cluster.kill(host.name);
    await host.cluster.boot(host.name);
  }
  await makeFilesPrivate(host);
  await connectToRouter(host, hasIpv6);
  const neighbour = await createNeighbour(host);
  const backEnd = await createBackEnd(host, hasIpv6);
  const peers = [neighbour, backEnd, await behindRouter(host, "internet", INTERNET)];
  const site = await runStep(
    { ...host, profiles, hasIpv6, neighbour, backEnd, peers, foreignContainers: [] },
    "prepare",
  );
  // The server can't bind an address during duplicate address detection.
  await eventually(
    "the host has its addresses",
    5000,
    async () => !(await host.sh("ip addr show scope global")).includes("tentative"),
  );
  host.start(serverCommand(host.name, SERVER_PORT, DENIED_PORT), "server.log");
  return site;
};

// The folder is in the first place with cgroup v2, and in the second with v1.
const FIRST_PROCESS =
  "cat /sys/fs/cgroup/$1*/cgroup.procs /sys/fs/cgroup/pids/$1*/cgroup.procs 2>/dev/null | head -n 1";

const findContainer = async (host: Host, name: Role, taskId: string): Promise<Container> => {
  const pid = Number(await host.sh(FIRST_PROCESS, `${host.cgroup}/containers/${taskId}`));
  const enter: Place["enter"] = (...command) =>
    host.cluster.command(host.name, "nsenter", `--net=/proc/${pid}/ns/net`, ...command);
  const links: { ifname: string; addr_info: { local?: string }[] }[] = JSON.parse(
    await runAt({ enter }, "ip", "-j", "addr", "show", "scope", "global"),
  );
  const own = links.filter(({ ifname }) => ifname.startsWith("eth"));
  return { name, enter, addresses: own.flatMap((link) => link.addr_info.flatMap(({ local }) => local ?? [])) };
};

const deploy = async (cluster: TestCluster, sites: readonly Prepared[]): Promise<void> => {
  const file = join(cluster.layout.dir, "grid.json");
  writeFileSync(file, gridStack(sites));
  tsctl(cluster.node("node1"), "stack", "deploy", "--detach", "-c", file, STACK);
  await eventually("all services run", 15_000, () =>
    allOf(list(cluster, "node1", "service", "ls"), ({ Replicas }) => Replicas === "1/1"),
  ).catch((cause) => {
    throw new Error(`not all services run:\n${tsctl(cluster.node("node1"), "stack", "ps", "--no-trunc", STACK)}`, {
      cause,
    });
  });
};

/**
 * Gives each host of a new cluster its profiles, and sets it up as an installation does. The first node is the manager.
 * @param profiles those of each node
 */
export const startSites = async (
  cluster: TestCluster,
  profiles: readonly (readonly Profile[])[],
  { locations, initFlags }: Topology = {},
): Promise<Site[]> => {
  await createRouter(cluster);
  const hosts = locations
    ? await placeHosts(cluster, locations)
    : cluster.layout.nodes.map(({ name }) => hostOf(cluster, name));
  const prepared = await Promise.all(
    hosts.map(async (host, i) => {
      const site = await prepare(host, profiles[i]!);
      const originalRules = has(site.profiles, "blocksContainers") ? await firewallRules(site) : [];
      if (has(site.profiles, "blocksContainers")) await tswarmFirewall(site, "add", "--tunnels");
      return { ...site, originalRules };
    }),
  );
  startRouter(cluster);
  await formCluster(cluster, 1, initFlags, { ...formOptionsOf(hosts), ...(!locations && { hasDefaults: true }) });
  await deploy(cluster, prepared);
  const tasks = list(cluster, "node1", "stack", "ps", STACK).filter((task) => task.CurrentState!.startsWith("Running"));
  return Promise.all(
    prepared.map(async (site) => {
      const containers = ROLES.map(async (role) => {
        const task = tasks.find(({ Name }) => Name === `${STACK}_${serviceOf(site.name, role)}.1`)!;
        return [role, await findContainer(site, role, task.ID!)];
      });
      const found = Object.fromEntries(await Promise.all(containers));
      return { ...site, ...(await runStep(site, "finish")), containers: found };
    }),
  );
};
