// Names the firewall that has dropped a probe, and says how to let such packets pass. Commands are in backticks. Pure.

import { MANAGER_PORT } from "#base/manager-port.ts";
import { shellWord } from "#base/text/shell-word.ts";
import type { Rule } from "#net/codec/nft-trace.ts";
import type { Probe } from "#net/firewall/probes.ts";
import type { Fate } from "#net/firewall/trace.ts";
import { familyOf } from "#net/model/cidr.ts";
import { DEFAULT_BRIDGE, isNameForRules, isOurHostName, TUNNEL_LINK } from "#net/model/ifname.ts";

export type Drop = Extract<Fate, { is: "dropped" }>;

export type RemedyContext = {
  /** All chains of nftables on the host. */
  readonly chains: readonly Omit<Rule, "handle">[];
  /** The command that runs bin/tswarm-firewall. */
  readonly script: string;
  readonly dataPathPort: number;
  /** The bridges with custom names. */
  readonly customLinks: readonly string[];
  /** All probes that a firewall has dropped. */
  readonly dropped: readonly Probe[];
  /** The subnet in which the other nodes probably are, if one of them has this address. */
  subnetOf(address: string): string;
};

type Firewall = "ufw" | "firewalld" | "Docker" | "Tailscale" | "iptables" | "iptables-legacy" | "nftables";

/** As in bin/tswarm-firewall. */
const GATEWAY_LINKS = [DEFAULT_BRIDGE, "ts-*", "tse*"];

export const isCustomLink = (name: string): boolean => !isOurHostName(name);

const firewallOf = ({ rule, hook }: Drop, { chains }: RemedyContext): Firewall => {
  if (rule === undefined) return "iptables-legacy";
  const { family, table } = rule;
  const has = (name: RegExp): boolean =>
    chains.some((each) => each.family === family && each.table === table && name.test(each.chain));
  if (table === "firewalld") return "firewalld";
  if (/^ts-(input|forward)$/.test(rule.chain)) return "Tailscale";
  const isOfIptables =
    family !== "inet" && /^(filter|mangle|raw|security)$/.test(table) && has(/^(INPUT|FORWARD|PREROUTING)$/);
  if (!isOfIptables) return "nftables";
  const isPolicy = rule.handle === undefined;
  if (/^ufw6?-/.test(rule.chain) || (isPolicy && has(/^ufw6?-user-input$/))) return "ufw";
  return isPolicy && hook === "forward" && has(/^DOCKER-USER$/) ? "Docker" : "iptables";
};

/** Such as "chain FORWARD of table ip filter (ufw)". */
export const describeChain = (probe: Probe, drop: Drop, context: RemedyContext): string => {
  const { rule, hook } = drop;
  if (rule === undefined) return `chain ${hook.toUpperCase()} of ${iptablesOf(probe, drop)}`;
  const firewall = firewallOf(drop, context);
  return `chain ${rule.chain} of table ${rule.family} ${rule.table}${firewall === "nftables" ? "" : ` (${firewall})`}`;
};

const iptablesOf = ({ source }: Probe, { rule }: Drop): string =>
  `${familyOf(source) === 4 ? "iptables" : "ip6tables"}${rule === undefined ? "-legacy" : "-nft"}`;

const isFromNode = ({ traffic }: Probe): boolean => traffic === "overlay" || traffic === "manager";

/** A relay's packets and all that WireGuard has authenticated need no rule for their source. */
const isOfTunnel = ({ traffic, link }: Probe): boolean =>
  traffic === "tunnel" || traffic === "vpn" || link === TUNNEL_LINK;

/** The directions in which a chain must accept the links of containers. Answers need the other one. */
const directionsOf = ({ hook }: Drop): readonly ("i" | "o")[] => (hook === "forward" ? ["i", "o"] : ["i"]);

const nftCommand = (probe: Probe, drop: Drop, context: RemedyContext): string => {
  const { family, table, chain } = drop.rule!;
  if (isOfTunnel(probe)) {
    const match = probe.link === TUNNEL_LINK ? `iifname "${TUNNEL_LINK}"` : `udp dport ${probe.port}`;
    return `nft ${shellWord(`insert rule ${family} ${table} ${chain} ${match} accept`)}`;
  }
  const names = [...GATEWAY_LINKS, ...context.customLinks.filter(isNameForRules)];
  const links = `{ ${names.map((link) => `"${link}"`).join(", ")} }`;
  const source = `${familyOf(probe.source) === 4 ? "ip" : "ip6"} saddr ${context.subnetOf(probe.source)}`;
  const service = probe.protocol === "esp" ? "meta l4proto 50" : `${probe.protocol} dport ${probe.port}`;
  const matches = isFromNode(probe)
    ? [`${source} ${service}`]
    : directionsOf(drop).map((side) => `${side}ifname ${links}`);
  return `nft ${shellWord(matches.map((match) => `insert rule ${family} ${table} ${chain} ${match} accept`).join("; "))}`;
};

const iptablesCommand = (probe: Probe, drop: Drop, context: RemedyContext): string => {
  const table = drop.rule?.table ?? (drop.hook === "prerouting" ? "raw" : "filter");
  const insert = `${iptablesOf(probe, drop)}${table === "filter" ? "" : ` -t ${table}`} -I ${drop.hook.toUpperCase()}`;
  if (isOfTunnel(probe))
    return `${insert} ${probe.link === TUNNEL_LINK ? `-i ${TUNNEL_LINK}` : `-p udp --dport ${probe.port}`} -j ACCEPT`;
  if (isFromNode(probe)) {
    const port = probe.protocol === "esp" ? "" : ` --dport ${probe.port}`;
    return `${insert} -s ${context.subnetOf(probe.source)} -p ${probe.protocol}${port} -j ACCEPT`;
  }
  const commands = directionsOf(drop).map((side) => `${insert} -${side} $link -j ACCEPT`);
  return forEachLink(commands, context);
};

const forEachLink = (commands: readonly string[], { customLinks }: RemedyContext): string => {
  const links = [...GATEWAY_LINKS.map((link) => link.replace("*", "+")), ...customLinks];
  return `for link in ${links.map(shellWord).join(" ")}; do ${commands.join("; ")}; done`;
};

const scriptFlags = (probe: Probe, dataPathPort: number): string[] => {
  const flags: string[] = [];
  if (isOfTunnel(probe)) flags.push(probe.traffic === "vpn" ? " --vpn" : " --tunnels");
  else if (probe.traffic === "overlay" && probe.port === dataPathPort) flags.push(" --trusted-network");
  if (probe.traffic === "overlay" || isOfTunnel(probe)) flags.push(` --data-path-port ${dataPathPort}`);
  if (probe.traffic === "manager" && probe.port !== MANAGER_PORT) flags.push(` --manager-port ${probe.port}`);
  return flags;
};

/** One command serves all findings of a host. */
const scriptCommand = ({ script, dataPathPort, customLinks, dropped }: RemedyContext): string => {
  const links = customLinks.map((link) => ` --link ${shellWord(link)}`);
  const flags = new Set(dropped.flatMap((probe) => scriptFlags(probe, dataPathPort)));
  return `${shellWord(script)} add${[...links, ...flags].join("")}`;
};

/** What to do on the node so that the firewall accepts packets like this probe. */
export const remedyFor = (probe: Probe, drop: Drop, context: RemedyContext): string => {
  const firewall = firewallOf(drop, context);
  const { rule, hook } = drop;
  // The script leaves it to the administrator whether containers reach the ports of their node.
  const scriptHelps =
    probe.traffic !== "node" &&
    hook !== "prerouting" &&
    (rule === undefined || firewall === "firewalld" || rule.table === "filter");
  const sources =
    isFromNode(probe) && !isOfTunnel(probe) ? ` (its --from must include ${context.subnetOf(probe.source)})` : "";
  const script = `run \`${scriptCommand(context)}\`${sources}`;
  if (firewall === "nftables" || (firewall === "Tailscale" && rule?.family === "inet"))
    return `run \`${nftCommand(probe, drop, context)}\`, and add the same to the file of these rules, such as /etc/nftables.conf`;
  if (firewall === "firewalld") {
    if (probe.traffic !== "node") return script;
    return `run \`${scriptCommand(context)} && firewall-cmd --permanent --zone tswarm --set-target ACCEPT && firewall-cmd --reload\``;
  }
  if (firewall === "ufw" && /^ufw6?-user-/.test(rule!.chain))
    return "delete the rule that denies them: see `ufw status numbered`";
  if (firewall === "ufw" && probe.traffic === "node" && probe.protocol !== "icmp")
    return `run \`${forEachLink(["ufw allow in on $link"], context)}\``;
  if (scriptHelps && (firewall === "ufw" || firewall === "Docker")) return script;
  const direct = `\`${iptablesCommand(probe, drop, context)}\``;
  if (!scriptHelps || firewall === "Tailscale") return `run ${direct}, and again after each reboot`;
  if (rule !== undefined && rule.handle === undefined) return script;
  return `${script}. If the rule that drops them is not the last one, run ${direct}`;
};
