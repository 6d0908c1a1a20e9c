// The steps by which `host add` and `host restore` make a host a node.

import { fieldError, TswarmError } from "#base/errors.ts";
import { compareVersions } from "#base/version.ts";
import type { Node } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";
import { SSH_LABEL } from "#proto/model/ssh-label.ts";
import type { Cli, RemoteHost } from "#tsctl/cli.ts";
import { stopFor } from "#tsctl/cluster/upgrade-health.ts";
import { isSshHost, type Resolved } from "#tsctl/context.ts";
import type { JoinFlags } from "#tsctl/flags/tunnels.ts";
import { checkedAddress, checkOverlayPort, unreachableManagers } from "#tsctl/host/checks.ts";
import type { Progress } from "#tsctl/host/firewalls.ts";
import { install, installationOf, type Unlock, unlockOf } from "#tsctl/host/install.ts";
import { packageOfHost, readPackage } from "#tsctl/host/package-file.ts";
import { refusedPackageIssues, refuseOldAgent, refuseOldNodes } from "#tsctl/host/release-steps.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { requireTunnel } from "#tsctl/node/tunnel.ts";

export type InstallOptions = { package?: string; allowDowngrade?: true; firewall: boolean };

export const progressOf = (cli: Cli): Progress => ({
  step: (line) => cli.out.write(`${line}\n`),
  warn: (line) => cli.err.write(`Warning: ${line}.\n`),
});

/** The name of the new context: the host without user and port. */
const contextName = (host: string): string => new URL(host).hostname.replace(/^\[|\]$/g, "").replaceAll(":", "-");

/** The address of the host at which this machine has reached it. Another one may be better, but this one works. */
export const ownAddress = async (remote: RemoteHost): Promise<string> => {
  const address = (await remote.run("echo $SSH_CONNECTION")).split(" ")[2] ?? "";
  return /^(127\.|::1$)/.test(address) ? "" : address;
};

/** Saves a context for the host, and makes it the current one. */
export const useHost = (cli: Cli, host: string): void => {
  const name = contextName(host);
  const { contexts } = cli.contexts.config();
  cli.contexts.saveConfig({ current: name, contexts: { ...contexts, [name]: { host } } });
  cli.out.write(`tsctl now uses the context "${name}".\n`);
};

/** Checks overlay traffic between the new node and the one to which tsctl connects. */
const checkOverlays = async (
  cli: Cli,
  context: Pick<Resolved, "host">,
  remote: RemoteHost,
  own: string,
): Promise<string[]> => {
  if (!isSshHost(context.host)) return [];
  const { view } = await (await cli.control()).getCluster({});
  const { advertiseAddr, nodeId } = await (await cli.local()).info({});
  const near = view!.cluster!.tunnels && (await (await cli.control()).getNode({ ref: nodeId })).node?.node;
  if (near?.spec?.tunnel) return [];
  const other = await cli.remote(context.host);
  try {
    const port = view!.cluster!.spec!.dataPathPort;
    return await checkOverlayPort(
      { remote: other, address: checkedAddress(advertiseAddr).host },
      { remote, address: own },
      port,
    );
  } finally {
    await other.close();
  }
};

/** Stores in a label how the host was reached, for `tsctl cluster upgrade`. */
export const rememberHost = (cluster: Cli | RemoteHost, nodeId: string, remote: RemoteHost): Promise<boolean> =>
  changeNode(cluster, nodeId, (spec) => ({
    ...spec,
    annotations: {
      ...spec.annotations,
      name: specName(spec),
      labels: { ...spec.annotations?.labels, [SSH_LABEL]: remote.name },
    },
  }));

/** The cluster in which a host is, or which it will join. */
export type KnownCluster = { readonly nodes: readonly Node[]; readonly requiredVersion: number };

const REFUSED = "the host was not changed.";

/**
 * Installs or upgrades tswarm. Without --package, a host keeps the version of tsctl and newer ones.
 * @param isRunning whether an agent answers on the host
 * @param cluster undefined if there is none, or if its managers don't answer
 */
export const installIfNeeded = async (
  cli: Cli,
  remote: RemoteHost,
  options: InstallOptions,
  isRunning: boolean,
  { step, warn }: Progress,
  cluster?: KnownCluster,
): Promise<void> => {
  const { architecture, version: installed, isComplete } = await installationOf(remote);
  // While all agents are stopped for an upgrade, the managers still list them with their former version.
  const isStopped = installed !== undefined && !isRunning;
  if (installed !== undefined && isRunning) refuseOldAgent(remote.name, installed, REFUSED);
  const isDowngrade = (version: string): boolean =>
    installed !== undefined && compareVersions(version, installed) < 0 && !options.allowDowngrade;
  if (options.package === undefined && isComplete) {
    if (installed === cli.version()) return step(`tswarm ${installed} is already installed`);
    if (isDowngrade(cli.version()))
      return warn(`the host keeps tswarm ${installed}, which is newer than this tsctl (${cli.version()})`);
  }
  const given = await readPackage(cli, remote, options.package ?? (await cli.packageFor(architecture)));
  const file = packageOfHost([given], remote.name, architecture);
  if (cluster && !isStopped) refuseOldNodes(cluster.nodes, REFUSED);
  if (isDowngrade(file.version))
    throw fieldError(
      "conflict",
      "--package",
      `${remote.name} has tswarm ${installed}, which is newer than ${file.version}`,
      "Specify a newer package, or add --allow-downgrade",
    );
  stopFor(refusedPackageIssues(file.version, cluster?.requiredVersion ?? 0), REFUSED);
  const tryUnlock = async (): Promise<Unlock | undefined> => {
    try {
      return isRunning ? await unlockOf(remote) : undefined;
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      // The installation may be meant to repair the cluster.
      warn("the managers don't answer. If autolock is on, run `tsctl cluster unlock` on the host afterwards");
      return undefined;
    }
  };
  await install(cli, remote, file, step, tryUnlock, options.firewall ? [] : ["--no-firewall"]);
};

/** @return the id of the new node */
export const joinCluster = async (
  cli: Cli,
  context: Pick<Resolved, "host">,
  remote: RemoteHost,
  options: JoinFlags & { readonly role: "worker" | "manager" },
  advertiseAddr: string,
  { step, warn }: Progress,
): Promise<string> => {
  const tokens = await (await cli.control()).getJoinTokens({ rotateWorker: false, rotateManager: false });
  const addresses = [...tokens.managerAddrs, ...tokens.publicAddrs];
  const blocked = await unreachableManagers(remote, addresses);
  const open = addresses.filter((address) => !blocked.includes(address));
  const problem = `it can't connect to the managers at ${blocked.join(", ")}`;
  const remedy = "Open TCP port 2377 in the firewalls";
  if (open.length === 0) throw new TswarmError("unavailable", `${problem}. ${remedy}.`);
  if (open.length < tokens.managerAddrs.length) warn(`${problem}. ${remedy}`);
  step("Joining the cluster");
  const local = await remote.local();
  const joined = await local.join({
    token: tokens[options.role],
    remoteAddrs: [...open, ...blocked],
    tunnel: options.tunnel,
    site: options.site,
    advertiseAddr,
    listenAddr: "",
  });
  const info = await local.info({});
  const own = checkedAddress(info.advertiseAddr).host;
  if (!joined.tunnel) {
    for (const warning of await checkOverlays(cli, context, remote, own)) warn(warning);
    const source = (await (await cli.control()).getNode({ ref: joined.nodeId })).node?.node?.status?.sourceAddr;
    const addTunnel = `\`tsctl host add --tunnel ${remote.name}\``;
    if (source !== undefined)
      warn(`NAT translates ${own} to ${source}. If the other nodes can't reach ${own}, run ${addTunnel}`);
  }
  cli.out.write(`Node ${joined.nodeId} joined the cluster as a ${options.role}.\n`);
  requireTunnel(options, joined);
  return joined.nodeId;
};
