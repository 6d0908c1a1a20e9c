// A cluster whose containers get their addresses from the DHCP server of the LAN that connects its nodes.
import { expect } from "chai";
import { createDnsmasq, type Dnsmasq } from "#node-agent/network/reconciler/testing/dnsmasq.ts";
import { allOf, eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const ROUTER = "192.168.77.1";

describe("addresses from the LAN in a cluster", () => {
  let cluster: TestCluster;
  let server: Dnsmasq;
  const ctl = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);

  before(async () => {
    cluster = await startCluster("dhcp", 84, 2, 1);
    const { switchNetns } = cluster.layout;
    run("ip", ["-n", switchNetns, "addr", "add", `${ROUTER}/24`, "dev", "br0"]);
    server = createDnsmasq(switchNetns);
    await server.start("--dhcp-range=192.168.77.100,192.168.77.150,1h");
    ctl("network", "create", "-d", "macvlan", "--ipam-driver", "dhcp", "--opt", "parent=eth0", "--attachable", "lan");
  });
  after(async () => {
    await server?.remove();
    await cluster?.down();
  });

  /** The addresses of the running tasks, as the managers know them. */
  const addresses = (): string[] =>
    JSON.parse(ctl("network", "inspect", "lan"))[0]
      .tasks.map((task: { ipv4: string }) => task.ipv4.split("/")[0])
      .sort();
  /** The addresses that a container gets for the name of the service. */
  const resolved = (): string[] =>
    [...exec(cluster, "web.1", "nslookup", "web", "127.0.0.11").matchAll(/^Address.*?(192\.168\.77\.\d+)/gm)]
      .map(([, address]) => address!)
      .sort();
  const count = (type: string): number => server.messages().filter((message) => message === type).length;

  it("belong to the names of services, on every node", () => {
    ctl("service", "create", "--name", "web", "--replicas", "2", "--network", "lan", "localhost/web:1");
    expect(addresses()).to.have.length(2);
    expect(allOf(addresses(), (address) => /^192\.168\.77\.1\d\d$/.test(address))).to.equal(true);
    expect(resolved()).to.deep.equal(addresses());
    for (const address of addresses())
      expect(exec(cluster, "web.1", "ping", "-c1", "-W2", address)).to.contain(" 0% packet loss");
  });

  it("are given to a running container that is connected to the LAN", async () => {
    ctl("run", "-d", "--name", "box", "localhost/web:1");
    const before = addresses();
    ctl("network", "connect", "lan", "box");
    await eventually("address", 20_000, () => allOf(addresses(), (address) => address !== ""));
    const own = addresses().find((address) => !before.includes(address))!;
    expect(exec(cluster, "box", "ip", "addr")).to.contain(`inet ${own}/24`);
    expect(exec(cluster, "box", "cat", "/etc/hosts")).to.contain(own);
    const released = count("DHCPRELEASE");
    ctl("network", "disconnect", "lan", "box");
    await eventually("release", 20_000, () => count("DHCPRELEASE") > released);
  });

  it("stay when the containers are replaced", () => {
    const before = addresses();
    ctl("service", "update", "--force", "web");
    expect(addresses()).to.deep.equal(before);
    expect(list(cluster, "node1", "service", "ps", "web").filter(({ Error: error }) => error !== "")).to.deep.equal([]);
  });

  it("stay when an agent is killed, and are released when the service is scaled down", async () => {
    const before = addresses();
    const [asked, released] = [count("DHCPDISCOVER"), count("DHCPRELEASE")];
    process.kill(cluster.agentPid("node2"), "SIGKILL");
    await cluster.startAgent("node2");
    ctl("service", "scale", "web=1");
    await eventually("release by the next agent", 60_000, () => count("DHCPRELEASE") > released);
    expect(before).to.include(addresses()[0]);
    expect(count("DHCPDISCOVER")).to.equal(asked);
  });

  it("are missing with a reason if the server is away", async () => {
    await server.stop();
    expect(refused(cluster, "node1", "run", "--rm", "--network", "lan", "localhost/web:1")).to.contain(
      "network lan: no address within 15 s, because no DHCP server answers. Check that",
    );
  });
});
