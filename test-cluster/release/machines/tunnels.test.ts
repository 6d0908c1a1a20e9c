// Tunnels with the kernel's WireGuard, which also carry ESP.
import { expect } from "chai";
import { eventually, exec, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout } from "#test-cluster/harness/namespaces/cluster.ts";

describe("tunnels between machines", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster = null;
  const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
  const untilBothPass = async () => {
    for (const network of ["plain", "secure"])
      await eventually(`large pings pass on ${network}`, 10_000, () =>
        exec(cluster, "on-node1.1", "ping", "-nc1", "-W2", "-s5000", `tasks.on-node2.${network}`),
      );
  };

  before(async () => {
    cluster = await startCluster("tswwg", 234, 2, 1);
    at("network create plain");
    at("network create --opt encrypted secure");
    for (const node of ["node1", "node2"])
      at(
        `service create --name on-${node} --network plain --network secure --constraint node.hostname==${node} localhost/tools:1 socat tcp-listen:7,fork pipe`,
      );
  });
  after(() => cluster?.down());

  for (const node of ["node2", "node1"])
    it(`carry plain and encrypted overlays when ${node} has one`, async () => {
      at(`node update --tunnel --timeout 5m ${node}`);
      expect(cluster.onHost(node, "ip", "-d", "link", "show", "tswg0")).to.match(/^ +wireguard /m);
      await untilBothPass();
      expect(list(cluster, "node1", "net", "tunnels").map(({ Path }) => Path)).to.eql(["direct", "direct"]);
    });

  it("are stations of net why", () => {
    expect(at("net why --timeout 2m on-node1 on-node2")).to.contain("in WireGuard to node2");
  });

  it("let a VPN client into the encrypted overlay", async () => {
    const file = at("vpn add laptop --node node1 --network secure --allow-to on-node2");
    const setting = (key) => new RegExp(`^${key} = ([^,\\n]+)`, "m").exec(file)[1];
    // The client is a namespace of node2. Its link keeps the socket on the host.
    const dial = `ip netns add laptop; ip link add wg0 mtu ${setting("MTU")} type wireguard
      echo "$1" | grep -Ev '^(Address|DNS|MTU) ' | wg setconf wg0 /proc/self/fd/0; ip link set wg0 netns laptop
      ip -n laptop addr add ${setting("Address")} dev wg0; ip -n laptop link set wg0 up; ip -n laptop route add default dev wg0`;
    cluster.onHost("node2", "sh", "-ec", dial, "sh", file);
    const server = exec(cluster, "on-node1.1", "dig", "+short", "tasks.on-node2.secure").trim();
    const echo = `head -c 30000 /dev/zero | timeout 30 ip netns exec laptop socat -t10 - tcp:${server}:7 | wc -c`;
    await eventually("the server answers", 10_000, () => Number(cluster.onHost("node2", "sh", "-c", echo)) === 30_000);
  });

  it("return after their link was deleted, and leave the doctor nothing to find", async () => {
    cluster.onHost("node2", "ip", "link", "del", "tswg0");
    await untilBothPass();
    await eventually("the doctor succeeds", 10_000, () => at("net doctor"));
  });
});
