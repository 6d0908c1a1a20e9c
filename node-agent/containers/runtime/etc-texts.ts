// The texts of /etc/hosts and /etc/resolv.conf, for the containers of tasks and of builds. Pure.
import { parseResolvConf } from "#net/dns/resolv-conf.ts";
import { checkEtcFields, hostsLine } from "#specs/container/etc-fields.ts";

export const RESOLV_CONF = "/etc/resolv.conf";
export const LOOPBACK = [
  "127.0.0.1\tlocalhost",
  "::1\tlocalhost ip6-localhost ip6-loopback",
  "fe00::\tip6-localnet",
  "ff00::\tip6-mcastprefix",
  "ff02::1\tip6-allnodes",
  "ff02::2\tip6-allrouters",
];

/** Converts entries "name:address" to lines of /etc/hosts. An IPv6 address may be in brackets. */
export const extraHosts = (hosts: readonly string[], hostGateway: string): string =>
  hosts
    .map((entry) => {
      const at = entry.indexOf(":");
      const address = entry.slice(at + 1).replace(/^\[(.*)\]$/, "$1");
      return `${hostsLine(address === "host-gateway" ? hostGateway : address, [entry.slice(0, at)])}\n`;
    })
    .join("");

export type ResolvConfInput = {
  /** "clusterDns": the agent's DNS server answers at 127.0.0.11. "none": the container has no network. */
  readonly network: "clusterDns" | "host" | "none";
  /** The user's nameservers. Like `search` and `options`, they replace the host's unless empty. */
  readonly dns: readonly string[];
  /** "." means no search domains. */
  readonly search: readonly string[];
  readonly options: readonly string[];
  /** The text of the host's /etc/resolv.conf. */
  readonly host: string;
};

/**
 * Returns the text of /etc/resolv.conf. With host networking and no settings of the user, it is that of the host.
 * Otherwise it inherits the host's search domains and options. With cluster DNS, it does not inherit `ndots`, so that
 * names without a dot are first looked up in the cluster.
 */
export const resolvConfFile = ({ network, dns, search, options, host }: ResolvConfInput): string => {
  if (network === "host" && dns.length + search.length + options.length === 0) return host;
  checkEtcFields(RESOLV_CONF, [...dns, ...search, ...options]);
  const inherited = parseResolvConf(host);
  const searched = search.length > 0 ? search.filter((domain) => domain !== ".") : inherited.search;
  const hostOptions =
    network === "clusterDns" ? inherited.options.filter((o) => !o.startsWith("ndots:")) : inherited.options;
  const chosen = [...(options.length > 0 ? options : hostOptions)];
  if (network === "clusterDns" && !chosen.some((o) => o.startsWith("ndots:"))) chosen.push("ndots:0");
  const nameservers = dns.length > 0 ? dns : inherited.nameservers;
  // A container without a network has its own loopback interface, so it can't reach a nameserver on the host's.
  const reachable = network === "none" ? nameservers.filter((a) => !/^(127\.|::1$)/.test(a)) : nameservers;
  return [
    "# Written by tswarm when the container was created.",
    ...(network === "clusterDns" ? ["nameserver 127.0.0.11"] : reachable.map((a) => `nameserver ${a}`)),
    ...(searched.length > 0 ? [`search ${searched.join(" ")}`] : []),
    ...(chosen.length > 0 ? [`options ${chosen.join(" ")}`] : []),
    ...(network === "clusterDns" ? [`# Nameservers for external names: ${nameservers.join(" ") || "none"}`] : []),
    "",
  ].join("\n");
};
