// Detects the features of this kernel by using them in a temporary namespace.
import { closeFd } from "#base/linux/descriptors.ts";
import { assemble, call, exit } from "#net/codec/bpf.ts";
import { encodeQdiscReplace, TC_ROOT } from "#net/codec/tc.ts";
import { loadPacketProgram, SCHED_CLS } from "./bpf.ts";
import { NetlinkSocket } from "./netlink-socket.ts";
import { withFreshNetns } from "./netns.ts";
import { runNft } from "./nft.ts";
import { type LinkKindSpec, Rtnl } from "./rtnl.ts";
import { Xfrm } from "./xfrm.ts";

export const CAPABILITIES = [
  "veth",
  "bridge",
  "vxlan",
  "macvlan",
  "ipvlan",
  "8021q",
  "nftables",
  "nft-nat",
  "nft-bridge",
  "esp",
  "netem",
  "bandwidth",
  "policy",
  "dns-filter",
] as const;
export type Capability = (typeof CAPABILITIES)[number];

/**
 * Returns for each feature "" when the kernel supports it, else the reason why it is unavailable. Synchronous. Takes
 * about 10 ms, and longer when the kernel has to load modules. Needs root.
 */
export const probeCapabilities = (): Readonly<Record<Capability, string>> =>
  withFreshNetns(() => {
    using rtnl = Rtnl.open(null);
    const link = (name: string, spec: LinkKindSpec) => () => rtnl.linkAdd({ name, spec });
    return {
      veth: reasonOf(link("p0", { kind: "veth", peer: { name: "p1" } })),
      bridge: reasonOf(link("p2", { kind: "bridge" })),
      vxlan: reasonOf(link("p3", { kind: "vxlan", id: 1, port: 4789, learning: false, proxy: true })),
      macvlan: reasonOf(link("p4", { kind: "macvlan", mode: "bridge", parent: "p0" })),
      // Not on p0, because ipvlan and macvlan can't share a parent.
      ipvlan: reasonOf(link("p5", { kind: "ipvlan", mode: "l2", parent: "p1" })),
      "8021q": reasonOf(link("p6", { kind: "vlan", id: 5, parent: "p0" })),
      nftables: reasonOf(() => runNft(null, "add table inet probe")),
      "nft-nat": reasonOf(() => runNft(null, NAT_RULES)),
      "nft-bridge": reasonOf(() => runNft(null, BRIDGE_RULES)),
      esp: reasonOf(probeEsp),
      bandwidth: reasonOf(() => probeBandwidth(rtnl)),
      policy: reasonOf(() => probePolicy(rtnl)),
      "dns-filter": reasonOf(() => rtnl.dnsFilterSet()),
      netem: reasonOf(() => probeNetem(rtnl.linkIndex("lo"))),
    };
  });

const NAT_RULES = `table inet probe {
  chain c {
    type nat hook postrouting priority srcnat
    ip daddr 192.0.2.0/24 masquerade
  }
}`;

const BRIDGE_RULES = `table bridge probe {
  chain c {
    type filter hook prerouting priority -300
    ether type arp arp saddr ip 192.0.2.1 drop
  }
}`;

const reasonOf = (probe: () => void): string => {
  try {
    probe();
    return "";
  } catch (error) {
    return (error as Error).message;
  }
};

/** Adds an ESP state of the kind that encrypted overlays need. */
const probeEsp = (): void => {
  using xfrm = Xfrm.open(null);
  const keyAndSalt = new Uint8Array(20);
  const limits = { replayWindow: 32, softPacketLimit: 1n };
  xfrm.stateAdd({
    source: "192.0.2.1",
    destination: "192.0.2.2",
    spi: 256,
    reqid: 1,
    port: 9,
    udpPort: 0,
    keyAndSalt,
    ...limits,
  });
};

const probeBandwidth = (rtnl: Rtnl): void => {
  rtnl.linkAdd({ name: "p7", spec: { kind: "ifb" } });
  rtnl.queueSet("p7", { bytesPerSecond: 1e6, burstBytes: 1e4, limitBytes: 1e5 });
  rtnl.stampAdd("p0");
  rtnl.redirectAdd("p0", "p7");
};

/** The newest helper that the program of policies calls (Linux 5.11). */
const BPF_KTIME_GET_COARSE_NS = 160;

const probePolicy = (rtnl: Rtnl): void => {
  rtnl.guardClose("p0");
  closeFd(loadPacketProgram(assemble([call(BPF_KTIME_GET_COARSE_NS), exit]), SCHED_CLS));
};

const probeNetem = (linkIndex: number): void => {
  const bytes = encodeQdiscReplace({
    linkIndex,
    handle: 0,
    parent: TC_ROOT,
    kind: "netem",
    delayMs: 0,
    limitPackets: 1,
  });
  using socket = NetlinkSocket.open(null);
  socket.request(bytes, "add a netem queue");
};
