import type { NodeDescription } from "#proto/gen/types.ts";

/**
 * What a node does not support because of its kernel, by the name of the capability that its agent reports as missing.
 */
const DESCRIPTIONS: Readonly<Record<string, string>> = {
  veth: "networks except host and none (need the kernel module veth)",
  bridge: "overlay and bridge networks (need the kernel module bridge)",
  vxlan: "overlay networks (need the kernel module vxlan)",
  macvlan: "macvlan networks (need the kernel module macvlan)",
  ipvlan: "ipvlan networks (need the kernel module ipvlan)",
  "dns-filter": "DNS servers on port 53 of all addresses in containers (need filters of eBPF)",
  "8021q": "VLANs for macvlan and ipvlan networks (need the kernel module 8021q)",
  nftables: "published ports and virtual IPs (need the kernel module nf_tables)",
  "nft-nat": "published ports and virtual IPs (need the kernel module nft_chain_nat)",
  "nft-bridge": "nftables rules on bridges",
  esp: "encrypted overlays (need the kernel module esp4)",
  wireguard: "tunnels (need the package wireguard-tools, and the kernel module wireguard or the package wireguard-go)",
  netem: "simulated delay and loss (need the kernel module sch_netem)",
  policy: "network policies (need Linux 5.11 with eBPF, and the kernel modules sch_ingress and cls_bpf)",
  bandwidth: "bandwidth limits (need the kernel modules sch_tbf, sch_ingress, cls_u32, cls_bpf, act_mirred and ifb)",
  userns: "user namespaces (need Linux 5.19 and idmapped mounts)",
  apparmor: "the default AppArmor profile of containers (needs the package apparmor)",
};

/** Describes what the node does not support. The errors of its kernel are only in the JSON output. */
export const describeMissing = (description: NodeDescription | undefined): string[] =>
  Object.entries(description?.capabilities ?? {})
    .filter(([, reason]) => reason !== "")
    .map(([name]) => DESCRIPTIONS[name] ?? name);
