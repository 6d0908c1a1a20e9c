// Writes /etc/hosts, /etc/hostname and /etc/resolv.conf of a container, with the contents that Docker gives them. They
// are written before the container is created, and bind-mounted into it. The container may change them. While it runs,
// only the lines with its own addresses and those of its links are updated.

import { linkSync, rmSync, statSync } from "node:fs";
import { hostname as hostsName } from "node:os";
import { TswarmError } from "#base/errors.ts";
import { readTextIfExists } from "#base/node/files.ts";
import { readContainerFile, writeContainerFile } from "#node-agent/containers/runtime/container-file.ts";
import { extraHosts, LOOPBACK, RESOLV_CONF, resolvConfFile } from "#node-agent/containers/runtime/etc-texts.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import type { TaskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import type { Task } from "#proto/gen/types.ts";
import { defaultHostname } from "#proto/model/container-id.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { checkEtcFields, hostsLine } from "#specs/container/etc-fields.ts";

const HOSTS = "/etc/hosts";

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
