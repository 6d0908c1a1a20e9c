// Converts the flags of `tsctl run` to a request. A standalone container is described by a service spec with one task.

import { type Issue, issueOf, TswarmError, throwIfInvalid } from "#base/errors.ts";
import { RunContainerRequest } from "#proto/gen/control.ts";
import { NetworkAttachmentConfig, PortMode, RestartCondition, type ServiceSpec } from "#proto/gen/types.ts";
import { AUTO_REMOVE_LABEL } from "#proto/model/container.ts";
import { DOMAIN_SYSCTL } from "#specs/container/container.ts";
import { parseLinks } from "#specs/container/links.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { type CpuQuotaFlags, readCpuQuota } from "#specs/flags/cpu-quota.ts";
import { readRestart } from "#specs/flags/restart.ts";
import { type Flags, newServiceSpec } from "#specs/flags/service.ts";
import { isRouteText } from "#specs/route/text.ts";

/** The flags of `run`, including those that are not settings. */
export type RunFlags = Flags &
  CpuQuotaFlags & {
    readonly [K in
      | "attach"
      | "env"
      | "envFile"
      | "label"
      | "labelFile"
      | "link"
      | "linkLocalIp"
      | "networkAlias"
      | "publish"
      | "securityOpt"
      | "volume"
      | "volumesFrom"]?: readonly string[];
  } & {
    readonly [K in "domainname" | "ip" | "ip6" | "macAddress" | "name" | "node" | "platform" | "restart"]?: string;
  } & { readonly [K in "detach" | "interactive" | "publishAll" | "quiet" | "rm"]?: boolean };

/**
 * Applies --ip, --ip6, --link-local-ip, --mac-address, --network-alias and --link to the container's network. With several
 * networks they are invalid.
 */
const ownAttachment = (flags: RunFlags, spec: ServiceSpec, issues: Issue[]): NetworkAttachmentConfig[] => {
  const networks = spec.task!.networks;
  const given = (["ip", "ip6", "linkLocalIp", "macAddress", "networkAlias", "link"] as const).filter(
    (key) => flags[key] !== undefined,
  );
  if (given.length === 0) return networks;
  // A link is valid on all networks of the container.
  if (networks.length > 1 && given[0] !== "link") {
    const field = `--${given[0]!.replace(/[A-Z]/g, (c) => `-${c.toLowerCase()}`)}`;
    issues.push(issueOf(field, "the container has several networks", "Use --network name=…,ip=…,alias=… instead"));
  }
  const [first = NetworkAttachmentConfig.fromPartial({ target: "bridge" }), ...others] = networks;
  const own: NetworkAttachmentConfig = {
    ...first,
    ipv4: flags.ip === undefined ? first.ipv4 : [flags.ip],
    ipv6: flags.ip6 === undefined ? first.ipv6 : [flags.ip6],
    linkLocal: [...(flags.linkLocalIp ?? [])],
    mac: flags.macAddress ?? first.mac,
    aliases: [...first.aliases, ...(flags.networkAlias ?? [])],
    links: parseLinks(flags.link ?? []),
  };
  return [own, ...others];
};

/**
 * Throws `invalid` naming every wrong flag.
 * @param node id or name of the node that runs the container; if it is empty, the managers choose one
 */
export const runRequest = (
  image: string,
  args: readonly string[],
  flags: RunFlags,
  { env, node }: { readonly env: Readonly<Record<string, string | undefined>>; readonly node: string },
): RunContainerRequest => {
  const read = flagReader();
  const { issues } = read;
  const nanoCpus = readCpuQuota(flags, read);
  const restart = readRestart(flags.restart, issues);
  if (flags.rm && (restart?.condition ?? 0) > RestartCondition.RESTART_NONE)
    issues.push({ field: "--rm", reason: "the container would be restarted", remedy: "Leave out --restart or --rm" });
  if (flags.attach !== undefined && flags.detach)
    issues.push({ field: "--attach", reason: "it contradicts --detach", remedy: "Leave out one of them" });
  for (const port of flags.publish ?? [])
    if (/(^|,)mode=ingress(,|$)/.test(port))
      issues.push({
        field: "--publish",
        reason: "standalone containers can't publish ports in mode ingress",
        remedy: "Leave out the mode to publish the port on the container's node, or use a service",
      });
  for (const route of (flags.publish ?? []).filter(isRouteText))
    issues.push({
      field: "--publish",
      reason: `"${route}" is a route, which standalone containers can't have`,
      remedy: 'Use `tsctl service create`, or publish a port like "8080:80"',
    });
  let spec: ServiceSpec | undefined;
  try {
    spec = newServiceSpec(image, args, flags, { env }, "run");
  } catch (error) {
    if (!(error instanceof TswarmError) || error.issues.length === 0) throw error;
    issues.push(...error.issues);
  }
  const networks = spec === undefined ? [] : ownAttachment(flags, spec, issues);
  throwIfInvalid("The command", issues);
  const { task, ports } = spec!;
  const container = task!.container!;
  const { interactive = false, detach = false, attach } = flags;
  const attachesStdin = attach === undefined ? interactive && !detach : attach.includes("stdin");
  const stdin = { openStdin: interactive || attachesStdin, stdinOnce: attachesStdin };
  const labels = flags.rm ? { ...container.labels, [AUTO_REMOVE_LABEL]: "true" } : container.labels;
  if (flags.domainname) container.sysctls[DOMAIN_SYSCTL] = flags.domainname;
  const limits = nanoCpus === undefined ? task!.limits : { ...task!.limits, nanoCpus };
  return RunContainerRequest.fromPartial({
    name: flags.name ?? "",
    node,
    spec: { ...task!, networks, limits, ...(restart && { restart }), container: { ...container, ...stdin, labels } },
    ports: ports.map((port) => ({ ...port, mode: PortMode.HOST })),
  });
};
