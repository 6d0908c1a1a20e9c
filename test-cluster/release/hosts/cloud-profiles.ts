// Profiles for three kinds of hosting. They imitate what the providers document. The switch of the cluster plays the provider.
import { expect } from "chai";
import { withPort } from "#base/text/host-port.ts";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { nodesWith } from "#test-cluster/e2e/floating-lan.ts";
import type { Host } from "#test-cluster/release/hosts/host.ts";
import {
  behindRouter,
  createLinkedMachine,
  routerOf,
  runAt,
  SERVER_PORT,
} from "#test-cluster/release/hosts/outside.ts";
import type { Profile } from "#test-cluster/release/hosts/profiles.ts";
import { publishedPort } from "#test-cluster/release/hosts/stack.ts";

const atProvider = (host: Host, script: string): Promise<string> => runAt(routerOf(host.cluster), "sh", "-ec", script);

const numberOf = ({ ipv4 }: Host): number => Number(ipv4.split(".")[3]);

/** Stands for the metadata service, at ordinary test addresses. */
const ONE_HOP_SERVER = { 4: "198.51.100.200", 6: "2001:db8:9::200" };
const INTERNET_CLIENT = "198.51.100.10";

/**
 * Like EC2 with nodes in two regions. Links have an MTU of 9001, and the switch silently drops what exceeds its own of 1500. It
 * lowers the MSS of the hosts' TCP connections, which does not help those in VXLAN.
 */
export const natAndJumboFrames: Profile = {
  name: "1:1 NAT, jumbo frames on a smaller path, and a hop limit of 2",
  async prepare(host) {
    const publicAddress = `198.51.100.${100 + numberOf(host)}`;
    // A veth passes packets of any size that are still to be segmented.
    await host.sh("ip link set eth0 mtu 9001 gso_max_segs 1");
    await atProvider(
      host,
      `sysctl -qe net.bridge.bridge-nf-call-iptables=0 net.bridge.bridge-nf-call-ip6tables=0
      ip route add ${publicAddress} dev br0
      nft 'table bridge ${host.name} {
        chain mss { type filter hook forward priority 0; tcp flags & syn != 0 tcp option maxseg size set 1440; }
      }
      table inet ${host.name} {
        chain to_node { type nat hook output priority -100; ip daddr ${publicAddress} dnat ip to ${host.ipv4}; }
        chain from_node {
          type nat hook input priority 100
          ip saddr ${host.ipv4} ip daddr ${INTERNET_CLIENT} snat ip to ${publicAddress}
        }
        chain hop_limit {
          type filter hook output priority 0
          ip saddr ${ONE_HOP_SERVER[4]} th sport ${SERVER_PORT} ip ttl set 2
          ip6 saddr ${ONE_HOP_SERVER[6]} th sport ${SERVER_PORT} ip6 hoplimit set 2
        }
      }'`,
    );
    const client = await behindRouter(host, "machine beyond the NAT", { 4: INTERNET_CLIENT });
    const server = await behindRouter(host, "server with a hop limit of 2", ONE_HOP_SERVER);
    return { peers: [{ ...client, node: { 4: publicAddress } }, server] };
  },
};

const GATEWAY = { 4: "172.31.1.1", 6: "fe80::1", private: "10.0.0.1" };

/** Like Hetzner. A host is alone in its subnets, so even the other nodes are behind the gateway. */
export const singleAddress: Profile = {
  name: "a /32 address, an on-link gateway, and a route to 10.0.0.0/8",
  async prepare(host) {
    await atProvider(
      host,
      `sysctl -q net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
      ip addr replace ${GATEWAY[4]}/32 dev br0; ip addr replace ${GATEWAY[6]}/64 dev br0 nodad`,
    );
    const own = `10.0.0.${1 + numberOf(host)}`;
    const machine = { name: "machine in the private network", addresses: { 4: GATEWAY.private }, node: { 4: own } };
    const peer = await createLinkedMachine(host, "eth2", machine, "ip link set eth0 mtu 1450");
    await host.sh(`sysctl -q net.ipv4.conf.all.accept_redirects=0 net.ipv4.conf.eth0.accept_redirects=0 net.ipv6.conf.eth0.accept_redirects=0
      for link in eth0 eth2; do ip addr flush dev $link scope global; done
      ip addr add ${host.ipv4}/32 dev eth0; ip route replace default via ${GATEWAY[4]} dev eth0 onlink
      ip addr add ${host.ipv6}/128 dev eth0 nodad; ip route replace ::/0 via ${GATEWAY[6]} dev eth0
      ip link set eth2 mtu 1450; ip addr add ${own}/32 dev eth2
      ip route add ${GATEWAY.private} dev eth2; ip route add 10.0.0.0/8 via ${GATEWAY.private}`);
    return { peers: [peer] };
  },
};

const HOOK = "/usr/local/bin/move-address";

/** Instead of calling an API, the hook changes the switch itself. Hosts have their own /run, so it finds it by this process. */
const hookScript = (host: Host): string => `#!/bin/sh -e
[ "$2" = ${host.name} ]
provider() { nsenter --net=/proc/${process.pid}/root/run/netns/${host.cluster.layout.switchNetns} "$@"; }
case $1 in *:*) set=owned6 via=${host.ipv6};; *) set=owned4 via=${host.ipv4};; esac
for node in ${host.cluster.layout.nodes.map(({ name }) => name).join(" ")}; do
  provider nft "add element bridge $node $set { $1 }; delete element bridge $node $set { $1 }"
done
provider nft "add element bridge $2 $set { $1 }"
provider ip route replace "$1" via $via`;

const moveByHook = async (hosts: readonly Host[]): Promise<void> => {
  const [manager] = hosts as [Host];
  const onLan = manager.ipv4.replace(/\d+$/, "50");
  const addresses = [onLan, "198.51.100.50", "2001:db8:50::50"];
  const update = (...flags: string[]): string => tsctl(manager, "cluster", "update", ...flags);
  const holderOf = (address: string): string | undefined => nodesWith(manager.cluster, address)[0];
  const findings = (): string => {
    try {
      return tsctl(manager, "status");
    } catch (error) {
      // Findings make the exit code 1.
      return (error as { stdout: string }).stdout;
    }
  };
  const ask = (address: string, { name }: Host): Promise<string> => {
    const url = `http://${withPort(address, publishedPort(name, "ingress port"))}/`;
    return runAt(routerOf(manager.cluster), "curl", "-fsSm1", "--noproxy", "*", url);
  };
  const served = (by: Host): Promise<string[]> =>
    eventually("all floating addresses answer", 15_000, () => Promise.all(addresses.map((each) => ask(each, by))));

  update("--floating-address", addresses.join());
  await eventually("a node holds the address on the LAN", 10_000, () => holderOf(onLan));
  expect(await ask(onLan, manager).catch(() => "lost")).to.equal("lost");

  update("--floating-address-hook", "/usr/local/bin/missing");
  await eventually("the missing hook is a finding", 10_000, () =>
    /hook for the floating address 198\.51\.100\.50 fails.*missing: it does not exist/s.test(findings()),
  );
  update("--floating-address-hook", HOOK);
  await served(manager);
  await eventually("the finding is gone", 10_000, () => !findings().includes("floating"));

  const former = holderOf(onLan)!;
  tsctl(manager, "node", "update", "--availability", "drain", "--allow-downtime", former);
  await eventually("the addresses have moved", 15_000, () =>
    addresses.every((address) => ![former, undefined].includes(holderOf(address))),
  );
  const holder = hosts.find(({ name }) => name !== former)!;
  await served(holder);

  await atProvider(manager, addresses.map((address) => `ip route del ${address}`).join("\n"));
  process.kill(manager.cluster.agentPid(holder.name), "SIGKILL");
  await eventually("the agent has ended", 10_000, () => manager.cluster.agentPid(holder.name) === 0);
  await manager.cluster.startAgent(holder.name);
  await served(holder);
};

/** Like EC2, and OpenStack with port security. A port may use only the addresses that the provider has assigned to it. */
export const strictSwitch: Profile = {
  name: "a switch that drops foreign addresses and ignores announcements",
  async prepare(host) {
    await atProvider(
      host,
      `nft 'table bridge ${host.name} {
        set owned4 { type ipv4_addr; elements = { ${host.ipv4} }; }
        set owned6 { type ipv6_addr; elements = { ${host.ipv6}, :: }; }
        chain port {
          type filter hook prerouting priority 0
          iifname != "${host.port}" accept
          arp saddr ip != ${host.ipv4} drop
          icmpv6 type nd-neighbor-advert ip6 daddr ff02::1 drop
          ip saddr != @owned4 drop
          ip6 saddr != fe80::/10 ip6 saddr != @owned6 drop
        }
      }'`,
    );
    await host.sh(`printf '%s\\n' "$1" >${HOOK}; chmod +x ${HOOK}`, hookScript(host));
  },
  lastTest: { title: "moves floating addresses by a hook, also after a drain and a crash", run: moveByHook },
};

export const CLOUD_PROFILES: readonly Profile[] = [natAndJumboFrames, singleAddress, strictSwitch];
