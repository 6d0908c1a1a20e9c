import { Option } from "commander";
import { fieldError, TswarmError } from "#base/errors.ts";
import type { ClusterSpec } from "#proto/gen/types.ts";
import { SSH_LABEL } from "#proto/model/ssh-label.ts";
import { checkSite } from "#specs/node.ts";
import type { Cli, NodeLocal, RemoteHost, Verb } from "#tsctl/cli.ts";
import { clusterSpec } from "#tsctl/cluster/spec.ts";
import { limited } from "#tsctl/cluster/upgrade-health.ts";
import { type ContextChoice, DEFAULT_HOST, type Resolved, resolveContext } from "#tsctl/context.ts";
import { type JoinFlags, joinOptions, type NetworkChoice, trustedNetworkOption } from "#tsctl/flags/tunnels.ts";
import { checkClock } from "#tsctl/host/checks.ts";
import { closeFirewalls, openFirewalls } from "#tsctl/host/firewalls.ts";
import { untilInterrupted } from "#tsctl/host/interrupt.ts";
import { membershipOf, requireSameCluster } from "#tsctl/host/membership.ts";
import { readPackageData } from "#tsctl/host/package-file.ts";
import { sshHost } from "#tsctl/host/ssh-host.ts";
import {
  type InstallOptions,
  installIfNeeded,
  joinCluster,
  type KnownCluster,
  ownAddress,
  progressOf,
  rememberHost,
  useHost,
} from "#tsctl/host/steps.ts";
import { prepareForTunnels, prepareOtherNodes } from "#tsctl/host/tunnels.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { requireOpenOverlays } from "#tsctl/node/open-overlays.ts";
import { measureTunnels, untilTunnelWorks } from "#tsctl/node/tunnel.ts";

type Options = InstallOptions &
  NetworkChoice &
  JoinFlags & {
    role: "worker" | "manager";
    advertiseAddr?: string;
    dataPathPort?: string;
  };

const INCOMPLETE = { field: "host", outcome: "containers on other nodes can't reach those there" } as const;

/**
 * Whether tsctl connects to a cluster that new hosts should join. The test cluster of `make up` only counts if the user has
 * chosen it. Without a saved context, tsctl connects to this machine, which may have no agent or one without a cluster.
 */
const hasCluster = async (cli: Cli, context: Resolved): Promise<boolean> => {
  if (context.isTestCluster) return false;
  if (context.host !== DEFAULT_HOST) return true;
  try {
    return (await membershipOf(await cli.local())) !== undefined;
  } catch (error) {
    if (error instanceof TswarmError && error.code === "unavailable") return false;
    throw error;
  }
};

/** Undefined if the managers don't answer. The installation may be meant to repair them. */
const readCluster = async (cli: Cli): Promise<KnownCluster | undefined> => {
  try {
    const control = await cli.control();
    const { view } = await control.getCluster({}, limited());
    const { nodes } = await control.listNodes({ filters: [] }, limited());
    return { nodes: nodes.map(({ node }) => node!), requiredVersion: view!.cluster!.requiredVersion ?? 0 };
  } catch (error) {
    if (error instanceof TswarmError) return undefined;
    throw error;
  }
};

/**
 * Installs tswarm on a host and adds it to a cluster. Continues what an interrupted call has begun.
 * @param context of the cluster to join. Undefined: create one
 * @param spec of a new cluster
 */
const addHost = async (
  cli: Cli,
  context: Resolved | undefined,
  host: string,
  remote: RemoteHost,
  options: Options,
  spec: ClusterSpec,
): Promise<void> => {
  const progress = progressOf(cli);
  /** Returns the host's membership, after checking that it is in the cluster of the context. */
  const checkMembership = async (local: NodeLocal): ReturnType<typeof membershipOf> => {
    const membership = await membershipOf(local);
    if (membership && context) await requireSameCluster(cli, context, remote, membership.clusterId);
    return membership;
  };
  const remember = async (nodeId: string): Promise<void> => {
    try {
      await rememberHost(context ? cli : remote, nodeId, remote);
    } catch (error) {
      if (!(error instanceof TswarmError)) throw error;
      progress.warn(
        `failed to set the label ${SSH_LABEL} for \`tsctl cluster upgrade\`: ${error.message.replace(/\.$/, "")}`,
      );
    }
  };
  for (const warning of await checkClock(cli, remote)) progress.warn(warning);
  // Don't upgrade hosts of other clusters. If no agent answers, the installation may repair it.
  const running = await remote.local().catch(() => undefined);
  if (running) await checkMembership(running);
  await installIfNeeded(cli, remote, options, running !== undefined, progress, context && (await readCluster(cli)));
  if (!options.firewall) await closeFirewalls(remote, progress);
  const local = await remote.local();
  const membership = await checkMembership(local);
  const cluster = context && (await (await cli.control()).getCluster({})).view!.cluster!;
  const hasTunnels = cluster ? cluster.tunnels !== undefined || cluster.spec?.tunnel : spec.tunnel;
  if (options.tunnel && !hasTunnels) await prepareOtherNodes(cli, progress);
  const advertiseAddr = options.advertiseAddr ?? (await ownAddress(remote));
  if (options.firewall && !membership) await openFirewalls(remote, cluster?.spec ?? spec, advertiseAddr, progress);
  if (options.tunnel || hasTunnels) await prepareForTunnels(remote, progress, options);
  /** Gives a member the tunnel and the site of the flags. */
  const changeOver = async (nodeId: string): Promise<void> => {
    const { tunnel, site } = options;
    const via = context ? cli : { ...cli, control: remote.control };
    if (tunnel) await measureTunnels(via, nodeId);
    if (tunnel || site) await changeNode(via, nodeId, (before) => ({ ...before, tunnel, site }));
    // An earlier attempt may have left a tunnel that does not work.
    const stored = cluster?.tunnels && (await (await cli.control()).getNode({ ref: nodeId })).node?.node;
    if ((tunnel || stored?.spec?.tunnel) && !(await untilTunnelWorks(via, nodeId, {}))) return;
    if (membership) await requireOpenOverlays(via, INCOMPLETE);
  };
  if (membership) {
    progress.step(`The host is already in a cluster, as node ${membership.nodeId}.`);
    if (!context) useHost(cli, host);
    await remember(membership.nodeId);
    return changeOver(membership.nodeId);
  }
  if (context) {
    await remember(await joinCluster(cli, context, remote, options, advertiseAddr, progress));
    return requireOpenOverlays(cli, INCOMPLETE);
  }
  const { nodeId } = await local.init({ advertiseAddr, listenAddr: "", name: "", spec });
  progress.step(`Created a cluster with the manager ${nodeId}.`);
  useHost(cli, host);
  await remember(nodeId);
  await changeOver(nodeId);
};

/** The cluster's own port is accepted, so that the command for the first host can be repeated. */
const requireDataPathPort = async (cli: Cli, port: number): Promise<void> => {
  const { dataPathPort } = (await (await cli.control()).getCluster({})).view!.cluster!.spec!;
  if (dataPathPort === port) return;
  const remedy = "Leave out the flag. To create another cluster, first run `tsctl context use default`";
  throw fieldError("conflict", "--data-path-port", `the cluster exists, and uses port ${dataPathPort}`, remedy);
};

/** As with the port, the command for the first host can be repeated. */
const requireTrustedNetwork = async (cli: Cli): Promise<void> => {
  if (!(await (await cli.control()).getCluster({})).view!.cluster!.spec!.tunnel) return;
  const remedy = "Leave out the flag, or turn them off for all nodes with `tsctl cluster update --trusted-network`";
  throw fieldError("conflict", "--trusted-network", "the cluster exists, and has tunnels", remedy);
};

export const hostAdd: Verb = (noun, cli) =>
  joinOptions(noun.command("add"))
    .description("Install tswarm on a host over SSH, and add it to the cluster, or create a cluster if there is none")
    .argument("<host>", "host as for ssh: [user@]host; users other than root need sudo without a password")
    .addOption(
      new Option("--role <role>", "role in an existing cluster").choices(["worker", "manager"]).default("worker"),
    )
    .option(
      "--advertise-addr <address>",
      "address or interface at which other nodes reach the host (default: as for SSH)",
    )
    .option(
      "--package <file>",
      "Debian package to install (default: the version of tsctl, unless the host has a newer one)",
    )
    .option("--allow-downgrade", "install the package even if the host has a newer version")
    .option("--data-path-port <port>", "UDP port of the overlay networks (VXLAN), if a cluster is created")
    .addOption(trustedNetworkOption("use no tunnels, if a cluster is created: its overlays then have no encryption"))
    .option("--no-firewall", "add no rules to the host's ufw, firewalld, Docker or iptables, and remove earlier ones")
    .action(async (given: string, options: Options) => {
      const host = sshHost(given);
      const { dataPathPort } = options;
      const spec = clusterSpec({
        defaultAddrPool: [],
        trustedNetwork: options.trustedNetwork,
        ...(dataPathPort === undefined ? {} : { dataPathPort }),
      });
      checkSite(options.site);
      if (options.package !== undefined) await readPackageData(cli, options.package);
      const context = resolveContext(noun.parent!.opts<ContextChoice>(), cli.env, cli.contexts);
      const joins = await hasCluster(cli, context);
      if (joins && dataPathPort !== undefined) await requireDataPathPort(cli, spec.dataPathPort);
      if (joins && options.trustedNetwork) await requireTrustedNetwork(cli);
      const remote = await cli.remote(host);
      try {
        await untilInterrupted(cli, remote, addHost(cli, joins ? context : undefined, host, remote, options, spec));
      } finally {
        await remote.close();
      }
    });
