// Containers keep their names while a worker is upgraded from the released build, and downgraded. Then Debian's dnsmasq runs in
// containers with its default binding, port 53 of all addresses. The tests tell one story.
import { globSync } from "node:fs";
import { dirname } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { createRouter } from "#test-cluster/release/hosts/outside.ts";
import { type Build, buildCommit, RELEASE_0_4, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import { type Client, createMixedCluster, type MixedCluster } from "#test-cluster/release/upgrade/mixed-cluster.ts";

const TOOLS = "localhost/tools:1";
const OWN = { name: "own.test", address: "192.0.2.7" };
const TRANSPORTS = ["+notcp", "+tcp"];
// No image has dnsmasq, so the containers run that of this machine, with its libraries.
const LOADER = `/host${globSync("/usr/lib/*-linux-gnu/ld-linux-{x86-64,aarch64}.so.*")[0]}`;
const DNSMASQ = [
  `--mount type=bind,source=/usr,target=/host/usr,readonly ${TOOLS} ${LOADER} --library-path ${dirname(LOADER)}`,
  `/host/usr/sbin/dnsmasq -d --conf-file=/dev/null --host-record=${OWN.name},${OWN.address}`,
].join(" ");

describe("DNS in containers", function () {
  this.timeout(300_000);
  let cluster: MixedCluster;
  let released: Build;
  let tsctl: Client;
  let vip: string;

  const dig = (server: string, name: string, transport: string): string[] =>
    `dig @${server} +short +tries=1 +time=10 ${transport} ${name}`.split(" ");
  const create = (name: string, rest: string): Promise<string> =>
    tsctl(`service create --name ${name} --network app --constraint node.hostname==node2 ${rest}`);
  const switchTo = async (build: Build, node: string): Promise<void> => {
    await cluster.stop(node);
    await cluster.start(build, node);
  };
  const expectNamesIn = (count: number): void => {
    const containers = liveContainers(cluster.hosts);
    expect(containers).to.have.lengthOf(count);
    for (const container of containers)
      for (const transport of TRANSPORTS)
        expect(inNetworkOf(container, ...dig("127.0.0.11", "first", transport)).trim()).to.equal(vip);
  };

  before(async () => {
    released = buildCommit(RELEASE_0_4);
    cluster = await createMixedCluster("tswowndns", 104, 2);
    for (const node of ["node1", "node2"]) await cluster.start(released, node);
    await cluster.init(released, "node1");
    await cluster.join(released, "node2", "worker", "node1");
    const { archive } = (await ensureImages()).images.find(({ name }) => name === TOOLS)!;
    await cluster.client(released, "node2")("image load --input", archive);
    tsctl = cluster.client(released, "node1");
    await tsctl("network create -d overlay app");
    await create("first", TOOLS);
    vip = await eventually(
      "the service has a name",
      10_000,
      async () => (await tsctl("exec first.1 dig +short first")).trim() || undefined,
    );
  });
  after(() => cluster?.hosts.down());

  it("resolves names in old and new containers after an upgrade", async () => {
    await switchTo(WORKING_TREE, "node2");
    await create("second", TOOLS);
    expectNamesIn(2);
  });

  it("resolves names in both after a downgrade, and after the next upgrade", async () => {
    await switchTo(released, "node2");
    expectNamesIn(2);
    for (const node of ["node2", "node1"]) await switchTo(WORKING_TREE, node);
    tsctl = cluster.client(WORKING_TREE, "node1");
    expectNamesIn(2);
  });

  it("lets dnsmasq answer other containers, and forward the cluster's names", async () => {
    await create("dns", `-p 53:53/udp -p 53:53/tcp ${DNSMASQ}`);
    await create("unprivileged", `--userns auto ${DNSMASQ}`);
    for (const server of ["dns", "unprivileged"])
      for (const transport of TRANSPORTS) {
        const ask = async (name: string) => (await tsctl("exec second.1", ...dig(server, name, transport))).trim();
        await eventually(`${server} answers`, 10_000, async () => (await ask(OWN.name)) === OWN.address);
        expect(await ask("first"), `${server} ${transport}`).to.equal(vip);
      }
    expectNamesIn(4);
  });

  it("lets dnsmasq answer on the published port 53 of each node", async () => {
    await createRouter(cluster.hosts);
    const { switchNetns, nodes } = cluster.hosts.layout;
    for (const { ipv4 } of nodes)
      for (const transport of TRANSPORTS)
        expect(run("ip", ["netns", "exec", switchNetns, ...dig(ipv4, OWN.name, transport)]).trim()).to.equal(
          OWN.address,
        );
  });

  it("resolves names beside dnsmasq after a crash of the agent", async () => {
    process.kill(cluster.hosts.agentPid("node2"), "SIGKILL");
    await eventually("the agent has ended", 10_000, () => cluster.hosts.agentPid("node2") === 0);
    await cluster.start(WORKING_TREE, "node2");
    expectNamesIn(4);
  });

  it("is no fault for net doctor and net why", async () => {
    await eventually("the doctor finds nothing", 20_000, () => tsctl("net doctor"));
    const why = (path: string): Promise<string> =>
      tsctl(`net why --timeout 60s ${path}`).catch((error: { stdout: string }) => `failed: ${error.stdout}`);
    for (const path of ["second.1 dns:53/udp", "dns.1 unprivileged:53"]) {
      const answer = await why(path);
      expect(answer, answer).not.to.match(/^failed/);
    }
    expect(await why("dns.1 second:53")).to.match(/no program .* listens on port 53\/tcp(?!, only)/);
  });
});
