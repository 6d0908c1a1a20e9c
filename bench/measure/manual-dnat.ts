// The least that published ports can cost with netfilter: two hosts without tswarm, each with a single rule. One reaches the
// server over a veth, and the other over VXLAN and that veth. There is no bridge and no filter.
import { execFileSync } from "node:child_process";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import type { ClusterLayout } from "#test-cluster/harness/namespaces/layout.ts";

export type ManualDnat = {
  readonly serverNs: string;
  /** The addresses of the hosts. They translate all TCP ports. */
  readonly sameHost: string;
  readonly otherHost: string;
  remove(): void;
};

/** Connects the hosts to the cluster's switch. */
export const createManualDnat = ({ switchNetns, nodes }: ClusterLayout): ManualDnat => {
  const namespaces = [scratchNetns(), scratchNetns(), scratchNetns()] as const;
  const [server, same, other] = namespaces.map(({ name }) => name);
  const lan = nodes[0]!.ipv4.replace(/\.\d+$/, "");
  // The server has an address for each host, so its answers find their way back without marks.
  const script = `
    host() {
      ip -n ${switchNetns} link add manual$2 up master br0 type veth peer name eth0 netns $1
      ip -n $1 link set eth0 up
      ip -n $1 address add ${lan}.$2/24 dev eth0
      ip -n $1 link add vxlan0 up mtu 1450 type vxlan id 77 dstport 4789 local ${lan}.$2 remote ${lan}.$3 nolearning
      ip -n $1 address add 10.78.1.$2/24 dev vxlan0
      ip netns exec $1 sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.vxlan0.rp_filter=0
      ip netns exec $1 nft "table ip manual { chain ports {
        type nat hook prerouting priority -100; ip daddr ${lan}.$2 ip protocol tcp dnat to 10.78.0.$2; }; }"
    }
    host ${same} 101 102
    host ${other} 102 101
    ip -n ${same} link add server up mtu 1450 type veth peer name eth0 mtu 1450 netns ${server}
    ip -n ${same} address add 10.78.0.1/24 dev server
    ip -n ${server} link set eth0 up
    for n in 101 102; do ip -n ${server} address add 10.78.0.$n/24 dev eth0; done
    ip -n ${server} route add default via 10.78.0.1
    ip -n ${other} route add 10.78.0.102 via 10.78.1.101
    ip -n ${same} rule add from 10.78.0.102 lookup 100
    ip -n ${same} route add default via 10.78.1.102 table 100`;
  const remove = (): void => {
    for (const ns of namespaces) ns.remove();
  };
  try {
    execFileSync("sh", ["-ec", script]);
  } catch (error) {
    remove();
    throw error;
  }
  return { serverNs: namespaces[0].path, sameHost: `${lan}.101`, otherHost: `${lan}.102`, remove };
};
