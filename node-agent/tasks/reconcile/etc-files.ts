// Writes /etc/hosts, /etc/hostname and /etc/resolv.conf of a container, with the contents that Docker gives them. They
// are written before the container is created, and bind-mounted into it. The container may change them. While it runs,
// only the lines with its own addresses and those of its links are updated.

import { linkSync, rmSync, statSync } from "node:fs";
import { hostname as hostsName } from "node:os";
import { TswarmError } from "#base/errors.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { parseResolvConf } from "#net/dns/resolv-conf.ts";
import { readContainerFile, writeContainerFile } from "#node-agent/containers/runtime/container-file.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import type { TaskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Task } from "#proto/gen/types.ts";
import { defaultHostname } from "#proto/model/container-id.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { checkEtcFields, hostsLine } from "#specs/container/etc-fields.ts";

const HOSTS = "/etc/hosts";
const RESOLV_CONF = "/etc/resolv.conf";
const LOOPBACK = [
  "127.0.0.1\tlocalhost",
  "::1\tlocalhost ip6-localhost ip6-loopback",
  "fe00::\tip6-localnet",
  "ff00::\tip6-mcastprefix",
  "ff02::1\tip6-allnodes",
  "ff02::2\tip6-allrouters",
];

/**
 * The container's hostname. The default is the host's name with host networking, and otherwise derived from the task's
 * id.
 */
export const hostnameOf = (task: Task, netns: ContainerSpec["netns"]): string =>
  task.spec?.container?.hostname || (netns === "host" ? hostsName() : defaultHostname(task));

/** The hostname with the domain name, such as "mail.example.org". Docker has them in two settings. */
const fullNameOf = (task: Task, netns: ContainerSpec["netns"]): string => {
  const domain = task.spec?.container?.sysctls[DOMAIN_SYSCTL] ?? "";
  return domain === "" ? hostnameOf(task, netns) : `${hostnameOf(task, netns)}.${domain}`;
};

export type EtcInput = {
  readonly task: Task;
  readonly netns: ContainerSpec["netns"];
  readonly paths: TaskPaths;
  /** The address that replaces `host-gateway`: one of this node that containers can reach. */
  readonly hostGateway: string;
};

export const writeEtcFiles = ({ task, netns, paths, hostGateway }: EtcInput): void => {
  const hostname = hostnameOf(task, netns);
  const { hosts = [], dns = [], dnsSearch: search = [], dnsOptions: options = [] } = task.spec?.container ?? {};
  const { attachments } = task;
  const extra = extraHosts(hosts, hostGateway);
  writeContainerFile(
    paths.hosts,
    netns === "host"
      ? `${readTextIfExists(HOSTS) ?? ""}${extra}`
      : `${hostsFile({ hostname: fullNameOf(task, netns), attachments })}${extra}`,
  );
  checkEtcFields("/etc/hostname", [hostname]);
  writeContainerFile(paths.hostname, `${hostname}\n`);
  const hasNames = attachments.some((a) => a.ipv4 !== "" || a.ipv6 !== "");
  const ownNetwork = hasNames ? "clusterDns" : "none";
  const network = netns === "host" ? "host" : ownNetwork;
  writeContainerFile(
    paths.resolvConf,
    resolvConfFile({ network, dns, search, options, host: readTextIfExists(RESOLV_CONF) ?? "" }),
  );
};

/** Gives a container the files of the one whose network it uses. They are hard links, so both see all changes. */
export const shareEtcFiles = (owner: TaskPaths, paths: TaskPaths): void => {
  for (const file of ["hosts", "hostname", "resolvConf"] as const) {
    rmSync(paths[file], { force: true });
    linkSync(owner[file], paths[file]);
  }
};

/** Returns the text of /etc/hosts: the loopback addresses, then the container's own ones. */
export const hostsFile = ({
  hostname,
  attachments,
}: {
  hostname: string;
  attachments: Task["attachments"];
}): string => {
  return [...LOOPBACK, ...ownLines(hostname, attachments), ""].join("\n");
};

const ownLines = (hostname: string, attachments: Task["attachments"]): string[] => {
  const dot = hostname.indexOf(".");
  const names = dot > 0 ? [hostname, hostname.slice(0, dot)] : [hostname];
  return attachments.flatMap(({ ipv4, ipv6 }) =>
    [ipv4, ipv6].filter((a) => a !== "").map((address) => hostsLine(address.split("/", 1)[0]!, names)),
  );
};

/** Returns the text of /etc/hosts after the container's networks have changed. Lines without its own addresses stay. */
export const changedHosts = (
  file: string,
  hostname: string,
  before: Task["attachments"],
  after: Task["attachments"],
): string => {
  const wanted = ownLines(hostname, after);
  const removed = new Set(ownLines(hostname, before).filter((line) => !wanted.includes(line)));
  const lines = file.split("\n").filter((line) => !removed.has(line));
  const added = wanted.filter((line) => !lines.includes(line));
  if (lines.at(-1) === "") lines.pop();
  return [...lines, ...added, ""].join("\n");
};

/** The container could otherwise fill the agent's memory. */
const MOST_BYTES = 1 << 20;

/** Updates /etc/hosts in place. A new file would not appear in the container, because the old one is bind-mounted. */
export const editHosts = (paths: TaskPaths, edit: (file: string) => string): void => {
  const size = statSync(paths.hosts, { throwIfNoEntry: false })?.size ?? 0;
  if (size > MOST_BYTES) throw new TswarmError("conflict", `the container's /etc/hosts has ${size} bytes`);
  const file = size === 0 ? "" : readContainerFile(paths.hosts, MOST_BYTES).toString();
  const next = edit(file);
  if (next !== file) writeContainerFile(paths.hosts, next);
};

/** Updates the lines with the container's own addresses. */
export const rewriteHosts = (paths: TaskPaths, before: Task, after: Task): void =>
  editHosts(paths, (file) =>
    changedHosts(file, fullNameOf(after, { path: "" }), before.attachments, after.attachments),
  );

/** Returns the text of /etc/hosts with new lines for the link of this alias. Scripts expect the container's own address last. */
export const withLinkLines = (file: string, alias: string, wanted: readonly string[]): string => {
  const others = file.split("\n").filter((line) => !line.includes(`\t${alias} `));
  return others.toSpliced(others.indexOf(LOOPBACK.at(-1)!) + 1, 0, ...wanted).join("\n");
};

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
