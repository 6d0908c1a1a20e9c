// The cluster in which faults are planted: two nodes, and a router that also plays all machines outside.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { tsctl } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, polling, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { type LiveContainer, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

/** The third host does not join the cluster. */
const ROUTER = "node3";
/** Addresses of the router. `shop.example` is the name of the server. */
export const OUTSIDE = { server: "203.0.113.10", resolver: "203.0.113.53", client: "198.51.100.7" } as const;
/** The router drops all packets to this address. */
export const SILENT = "203.0.113.99";
export const FRONT = "10.77.0.0/24";
export const TOOLS = "localhost/tools:1";
export const WEB = "localhost/web:1";

const on = (node: string, replicas = 1): object => ({
  deploy: { replicas, placement: { constraints: [`node.hostname==${node}`] } },
});

const STACK = {
  networks: { front: { attachable: true, ipam: { config: [{ subnet: FRONT }] } }, back: { attachable: true } },
  services: {
    client: { image: TOOLS, networks: ["front"], ...on("node1") },
    web: { image: WEB, networks: { front: {}, back: { aliases: ["store"] } }, ports: ["8080:80"], ...on("node2") },
    pool: { image: WEB, networks: ["front"], ...on("node2", 3) },
    db: { image: WEB, networks: ["back"], ...on("node1") },
    off: { image: WEB, networks: ["front"], ...on("node1", 0) },
  },
};

/** Runs `tsctl` on the first node. */
export const ask = (site: TestCluster, ...args: string[]): string => tsctl(site.node("node1"), ...args);

export const containerOf = (site: TestCluster, name: string): LiveContainer => {
  const id = polling(() => ask(site, "inspect", "--format", "{{.Id}}", name)).trim();
  const found = liveContainers(site).find(({ taskId }) => id.startsWith(taskId));
  if (found === undefined) throw new Error(`${name} is not running`);
  return found;
};

const enter = (site: TestCluster, place: string): string[] => {
  if (place === "switch") return ["nsenter", `--net=/run/netns/${site.layout.switchNetns}`];
  if (place === "router") return site.command(ROUTER, "env");
  if (/^node\d$/.test(place)) return site.command(place, "env");
  return ["nsenter", `--net=/proc/${containerOf(site, place).pid}/ns/net`];
};

/**
 * Runs a script with the machine's programs in the network of `place`: a node, a container, `switch` or `router`.
 * $NODE1, $NODE2 and $ROUTER are the addresses of the hosts.
 */
export const runIn = (site: TestCluster, place: string, script: string): string => {
  const [NODE1, NODE2, ROUTER] = site.layout.nodes.map(({ ipv4 }) => ipv4);
  const [program, ...args] = [...enter(site, place), "sh", "-ec", script];
  return run(program!, args, { env: { ...process.env, NODE1, NODE2, ROUTER } });
};

const startOutside = (site: TestCluster): void => {
  const router = site.node(ROUTER);
  for (const address of Object.values(OUTSIDE)) runIn(site, "router", `ip addr add ${address}/32 dev lo`);
  runIn(site, "router", `sysctl -qw net.ipv4.ip_forward=1; ip route add blackhole ${SILENT}`);
  writeFileSync(join(router.dir, "index.html"), "outside\n");
  startInNode(router, ["busybox", "httpd", "-f", "-p", "80", "-h", router.dir], "httpd.log");
  const zone = [`--host-record=shop.example,${OUTSIDE.server}`, `--address=/wild.example/${SILENT}`, "--local=/#/"];
  const alone = ["--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--bind-interfaces"];
  startInNode(router, ["dnsmasq", "-d", ...alone, `--listen-address=${OUTSIDE.resolver}`, ...zone], "dnsmasq.log");
};

export const startSite = async (name: string, number: number): Promise<TestCluster> => {
  await findCluster(name)?.down();
  const site = await createCluster({ name, number, nodes: 3, images: await usualArchives(), kind: "namespaces" });
  try {
    startOutside(site);
    const nodes = site.layout.nodes.filter((node) => node.name !== ROUTER);
    for (const node of nodes) {
      const file = join(node.dir, "resolv.conf");
      writeFileSync(file, `nameserver ${OUTSIDE.resolver}\n`);
      runIn(site, node.name, `mount --bind ${file} /etc/resolv.conf; ip route add default via $ROUTER`);
    }
    await formCluster({ ...site, layout: { ...site.layout, nodes } }, 1);
    const stack = join(site.layout.dir, "stack.json");
    writeFileSync(stack, JSON.stringify(STACK));
    ask(site, "stack", "deploy", "--detach=false", "-c", stack, "n");
    return site;
  } catch (error) {
    await site.down();
    throw error;
  }
};
