// Upgrades the hosts of a cluster over SSH, one after the other. upgrade-plan.ts makes the decisions.
import { join } from "node:path";
import { fieldError, type Issue, TswarmError } from "#base/errors.ts";
import { retried } from "#client/retry.ts";
import type { Node } from "#proto/gen/types.ts";
import { RETIRE_PASSWORD, UNUSABLE_SECRET } from "#proto/model/backup.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import { tunnelPortOf } from "#specs/network/tunnels.ts";
import type { Cli, RemoteHost, Verb } from "#tsctl/cli.ts";
import { saveBackup, tryBackup } from "#tsctl/cluster/backup-file.ts";
import { type ChangedDefault, changeText } from "#tsctl/cluster/changed-defaults.ts";
import { hasAllTunnels, turnTunnelsOn } from "#tsctl/cluster/switch-tunnels.ts";
import { bringsNewDefaults, readChanges, recordAcceptance, wereAccepted } from "#tsctl/cluster/upgrade-changes.ts";
import { asIssue, awaitHealth, readState, readWorkload, stopFor } from "#tsctl/cluster/upgrade-health.ts";
import { agentCheck, createHosts, type Hosts, type NodeHost, UpgradeRunning } from "#tsctl/cluster/upgrade-hosts.ts";
import {
  brokenNodeIssues,
  type ClusterState,
  downgradeIssues,
  downNodeIssues,
  findNode,
  healthIssues,
  includedNodes,
  isManager,
  lockedNodes,
  lossIssues,
  pendingNodes,
  quorumIssues,
  restartPausesApi,
  roleOf,
  type SshChoices,
  sshHostOf,
  upgradedNodeIssues,
  versionOf,
  type Workload,
} from "#tsctl/cluster/upgrade-plan.ts";
import { type ContextChoice, isSshHost, resolveContext } from "#tsctl/context.ts";
import { type NetworkChoice, trustedNetworkOption } from "#tsctl/flags/tunnels.ts";
import { checkSpace } from "#tsctl/host/checks.ts";
import { install, runInstaller, unlockOf } from "#tsctl/host/install.ts";
import { type PackageFile, packageOfHost, readPackage, readPackageData, sizeInMb } from "#tsctl/host/package-file.ts";
import { isWayBack, refusedPackageIssues, refuseOldNodes } from "#tsctl/host/release-steps.ts";
import { progressOf } from "#tsctl/host/steps.ts";
import { prepareForTunnels } from "#tsctl/host/tunnels.ts";
import { requireOpenOverlays } from "#tsctl/node/open-overlays.ts";
import { collect } from "#tsctl/output/list.ts";
import { layoutTable } from "#tsctl/output/table.ts";

type Options = NetworkChoice & {
  readonly package: readonly string[];
  readonly ssh: readonly string[];
  readonly sshUser?: string;
  readonly skip: readonly string[];
  readonly backupDir: string;
  readonly keyFile?: string;
  readonly monitor: string;
  readonly healthTimeout: string;
  readonly allowDowngrade?: true;
  readonly acceptChanges?: true;
  readonly dryRun?: true;
};

type Upgrade = {
  readonly cli: Cli;
  readonly options: Options;
  readonly monitorMs: number;
  readonly timeoutMs: number;
  readonly ssh: SshChoices;
  readonly hosts: Hosts;
  /** Ids of nodes. */
  readonly skipped: ReadonlySet<string>;
};

/** What is installed. */
type Target = { readonly version: string; packageOf(host: NodeHost): Promise<PackageFile> };

const REFUSED = "the upgrade can't begin, and no host was changed.";
/** Long enough for the restart of an agent that an interrupted upgrade has begun. */
const FIRST_WAIT_MS = 30_000;
const INTERRUPTED = 130;

const withoutScheme = (host: string): string => host.replace(/^ssh:\/\//, "");

const sshChoices = async (
  cli: Cli,
  contextHost: string,
  { nodes }: ClusterState,
  options: Options,
): Promise<SshChoices> => {
  const hosts = options.ssh.map((written): [string, string] => {
    const [, ref, host] = /^([^=]+)=(.+)$/.exec(written) ?? [];
    if (!ref || !host)
      throw fieldError("invalid", "--ssh", `"${written}" is not NODE=HOST`, 'Write it like "node1=admin@192.0.2.1"');
    return [findNode(nodes, ref, "--ssh").id, withoutScheme(host)];
  });
  const context = isSshHost(contextHost)
    ? { nodeId: (await (await cli.local()).info({})).nodeId, host: withoutScheme(contextHost) }
    : undefined;
  return { hosts: new Map(hosts), user: options.sshUser, context };
};

/** Runs `check` for each node, and returns the problems of all. Wrong input ends it at once. */
const issuesOfEach = async (
  cli: Cli,
  nodes: readonly Node[],
  check: (node: Node) => Promise<unknown>,
): Promise<Issue[]> => {
  const issues: Issue[] = [];
  // One after the other, because `ssh` may ask for passwords.
  for (const node of nodes) {
    if (cli.interrupt().aborted) throw new TswarmError("cancelled", "interrupted");
    try {
      await check(node);
    } catch (error) {
      if (error instanceof UpgradeRunning || TswarmError.from(error).code === "invalid") throw error;
      const name = nodeName(node);
      const remedy = `Name another host with \`--ssh ${name}=[USER@]HOST\`, or leave the node out with \`--skip ${name}\``;
      issues.push(asIssue(name, error, remedy));
    }
  }
  return issues;
};

/** The packages of this tsctl's version. */
const ownTarget = (cli: Cli): Target => {
  const files = new Map<string, PackageFile>();
  return {
    version: cli.version(),
    async packageOf({ remote, architecture }) {
      const file = files.get(architecture) ?? (await readPackage(cli, remote, await cli.packageFor(architecture)));
      if (file.version !== cli.version())
        throw fieldError(
          "invalid",
          "--package",
          `${file.path} has version ${file.version}, not that of tsctl`,
          "Specify the package",
        );
      files.set(architecture, file);
      return file;
    },
  };
};

const givenTarget = async (cli: Cli, remote: RemoteHost, paths: readonly string[]): Promise<Target> => {
  const files: PackageFile[] = [];
  for (const path of paths) files.push(await readPackage(cli, remote, path));
  const { version } = files[0]!;
  if (files.some((file) => file.version !== version)) {
    const found = files.map((file) => `${file.path} has ${file.version}`).join(", ");
    throw fieldError(
      "invalid",
      "--package",
      `the versions differ: ${found}`,
      "Specify one version for all architectures",
    );
  }
  return { version, packageOf: async (host) => packageOfHost(files, host.remote.name, host.architecture) };
};

/** Locks out other upgrades, and reads the packages of --package. */
const lockCluster = async ({ cli, options, hosts, skipped }: Upgrade, state: ClusterState): Promise<Target> => {
  const nodes = lockedNodes(state, skipped);
  const others = includedNodes(state, skipped).filter((node) => !nodes.includes(node));
  // Without the locks the command ends here, so it reports the other hosts now.
  const issues = await issuesOfEach(cli, nodes, hosts.lock);
  if (issues.length > 0) {
    const ofOthers = await issuesOfEach(cli, others, (node) => hosts.on(node, async () => {}));
    stopFor([...issues, ...ofOthers], REFUSED);
  }
  if (options.package.length === 0) return ownTarget(cli);
  return hosts.on(nodes[0]!, ({ remote }) => givenTarget(cli, remote, options.package));
};

const packageIssues = ({ quorum }: ClusterState, version: string): Issue[] =>
  refusedPackageIssues(version, quorum.cluster?.requiredVersion ?? 0);

/** Why the agent of a node must not be restarted with this version now. */
const restartIssues = ({ options }: Upgrade, state: ClusterState, node: Node, version: string): Issue[] => [
  ...(options.allowDowngrade ? [] : downgradeIssues(node, version)),
  ...quorumIssues(state, node),
];

/** Checks the cluster and all hosts that will be changed. Returns the state of the healthy cluster. */
const checkAll = async (upgrade: Upgrade, target: Target): Promise<ClusterState> => {
  const { cli, hosts, skipped } = upgrade;
  const wait = { timeoutMs: Math.min(upgrade.timeoutMs, FIRST_WAIT_MS), monitorMs: 0, failure: REFUSED };
  const state = await awaitHealth(cli, wait, (now) => healthIssues(now, skipped));
  const pending = pendingNodes(state, skipped, target.version);
  stopFor(packageIssues(state, target.version), REFUSED);
  if (pending.length > 0) stopFor(brokenNodeIssues(state, skipped, target.version), REFUSED);
  stopFor(
    pending.flatMap((node) => restartIssues(upgrade, state, node, target.version)),
    REFUSED,
  );
  const checkHost = async (host: NodeHost): Promise<void> => {
    await checkSpace(host.remote, sizeInMb(await target.packageOf(host)));
    if (isWayBack(target.version)) await runInstaller(cli, host.remote, "--check-downgrade", () => {});
  };
  stopFor(await issuesOfEach(cli, pending, (node) => hosts.on(node, checkHost)), REFUSED);
  return state;
};

const printPlan = ({ cli, ssh }: Upgrade, state: ClusterState, pending: readonly Node[], version: string): void => {
  const rows = pending.map((node) => [nodeName(node), roleOf(node, state), versionOf(node), sshHostOf(node, ssh)!]);
  cli.out.write(`These nodes get version ${version}, in this order:\n\n`);
  cli.out.write(`${layoutTable([["NODE", "ROLE", "VERSION", "HOST"], ...rows])}\n`);
  if (restartPausesApi(state) && pending.some(isManager))
    cli.err.write("Warning: with fewer than three managers, the API does not answer while one restarts.\n");
};

/** Runs `work` on the same host in each run of an upgrade. */
const onFirstLocked = <T>({ hosts, skipped }: Upgrade, state: ClusterState, work: (remote: RemoteHost) => Promise<T>) =>
  hosts.on(lockedNodes(state, skipped)[0]!, ({ remote }) => work(remote));

/** Lists and returns the changes that no earlier run has accepted. Throws unless this one does. */
const checkChanges = async (upgrade: Upgrade, state: ClusterState): Promise<ChangedDefault[]> => {
  const { cli, options, hosts, skipped } = upgrade;
  const changes = await readChanges(cli, hosts, state, includedNodes(state, skipped));
  if (changes.length === 0 || (await onFirstLocked(upgrade, state, (host) => wereAccepted(host, changes)))) return [];
  cli.out.write(`The new version has other defaults.\n\n${changes.map(changeText).join("\n")}\n`);
  if (options.acceptChanges) return changes;
  const remedy =
    "To go on, add --accept-changes. Settings that only the new version knows can be set after the upgrade";
  throw new TswarmError("conflict", `${REFUSED} The changes above are not accepted. ${remedy}.`);
};

const lacksTunnels = ({ quorum, nodes }: ClusterState): boolean => !hasAllTunnels(quorum.cluster?.spec, nodes);

const requireNetworkChoice = ({ options }: Upgrade, state: ClusterState): void => {
  if (options.tunnel || options.trustedNetwork || !lacksTunnels(state)) return;
  const reason = "its overlays cross the network between the nodes without encryption";
  const port = tunnelPortOf(state.quorum.cluster?.spec);
  const remedy = `Add --tunnel to move them into WireGuard, which needs UDP port ${port}, or --trusted-network to leave them as they are`;
  stopFor([{ field: "cluster", reason, remedy }], REFUSED);
};

/** Comes before the first installation, so that a blocked port leaves all hosts with their version. */
const addTunnels = async ({ cli, hosts, skipped }: Upgrade, state: ClusterState): Promise<void> => {
  for (const node of includedNodes(state, skipped))
    await hosts.on(node, ({ remote }) => prepareForTunnels(remote, progressOf(cli)));
  try {
    await turnTunnelsOn(cli);
  } catch (error) {
    cli.err.write("No host was upgraded.\n");
    throw error;
  }
};

/** A repeated command must not replace the backup from before the first host was changed. */
const backupName = (now: number): string => `tswarm-${new Date(now).toISOString().replace(/[-:]|\.\d+/g, "")}.backup`;

/** Installs the package on one host, and returns the state of the cluster when it is healthy again. */
const upgradeHost = async (upgrade: Upgrade, target: Target, node: Node, host: NodeHost): Promise<ClusterState> => {
  const { cli, hosts, skipped, timeoutMs, monitorMs } = upgrade;
  const { version } = target;
  const name = nodeName(node);
  const onLine = (line: string): void => cli.out.write(`  ${line}\n`);
  let before: Workload | undefined;
  // Copying can take long, so the cluster is checked after it.
  await install(cli, host.remote, await target.packageOf(host), onLine, async () => {
    const wait = { timeoutMs, monitorMs: 0, failure: `the upgrade has stopped before ${name}.` };
    await awaitHealth(cli, wait, (now) => [
      ...healthIssues(now, skipped),
      ...packageIssues(now, version),
      ...restartIssues(upgrade, now, node, version),
    ]);
    before = await readWorkload(cli, node.id);
    hosts.requireLocks();
    return unlockOf(host.remote);
  });
  onLine("Checking the health of the node and the cluster");
  const failure = `the upgrade has stopped after ${name}.`;
  const hostIssues = agentCheck(node, host.remote, version);
  const state = await awaitHealth(cli, { timeoutMs, monitorMs, failure, hostIssues }, (now) => [
    ...upgradedNodeIssues(before!.node, now, version),
    ...healthIssues(now, skipped),
  ]);
  stopFor(lossIssues(before!, await readWorkload(cli, node.id)), failure);
  return state;
};

/** Returns the state of the cluster after the last host. */
const upgradeHosts = async (upgrade: Upgrade, target: Target, first: ClusterState): Promise<ClusterState> => {
  const { cli, hosts, skipped } = upgrade;
  // The order is determined again after each host, because the leader may have changed.
  for (let state = first; ;) {
    const pending = pendingNodes(state, skipped, target.version);
    const node = pending[0];
    if (node === undefined) return state;
    const total = includedNodes(state, skipped).length;
    cli.out.write(`[${total - pending.length + 1}/${total}] ${nodeName(node)} (${roleOf(node, state)})\n`);
    state = await hosts.on(node, (host) => upgradeHost(upgrade, target, node, host));
  }
};

/** Only an upgraded leader can tell, because tsctl can't read the secret. */
const requireUsableSecret = async (cli: Cli): Promise<void> => {
  const { items } = await retried(cli, async () => (await cli.control()).getBackupStatus({}));
  const unusable = items.find(({ state }) => state === UNUSABLE_SECRET);
  if (unusable) throw new TswarmError("conflict", `the backups need another password. ${unusable.reason}.`);
};

/** Prints the result, and makes the checks that need the new version. A repeated command makes them again. */
const conclude = async ({ cli, options, skipped }: Upgrade, state: ClusterState, version: string): Promise<void> => {
  for (const { field, reason } of downNodeIssues(state, skipped)) cli.err.write(`Warning: ${field}: ${reason}.\n`);
  const behind = state.nodes.filter((node) => skipped.has(node.id) && versionOf(node) !== version).map(nodeName);
  const exception = behind.length > 0 ? `, except for the skipped ones: ${behind.join(", ")}` : "";
  cli.out.write(`All nodes have version ${version}${exception}.\n`);
  if (state.quorum.cluster?.isBackupPasswordExposed) {
    cli.out.write(`\n${RETIRE_PASSWORD}.\n`);
    await requireUsableSecret(cli);
  }
  // Agents of 0.4.0 test only the overlays that are in use.
  if (options.tunnel) await requireOpenOverlays(cli, { field: "--tunnel", outcome: "they don't work there" });
};

const upgradeCluster = async (upgrade: Upgrade, first: ClusterState): Promise<void> => {
  const { cli, options, skipped } = upgrade;
  if (includedNodes(first, skipped).length === 0)
    throw fieldError("invalid", "--skip", "all nodes are skipped", "Leave at least one to upgrade");
  const needsTunnels = options.tunnel === true && lacksTunnels(first);
  if (!needsTunnels && options.package.length === 0 && pendingNodes(first, skipped, cli.version()).length === 0)
    return conclude(upgrade, first, cli.version());
  refuseOldNodes(first.nodes, REFUSED);
  stopFor(downNodeIssues(first, skipped), REFUSED);
  cli.out.write("Checking the cluster and its hosts\n");
  const target = await lockCluster(upgrade, first);
  const state = await checkAll(upgrade, target);
  const pending = pendingNodes(state, skipped, target.version);
  if (pending.length === 0 && !needsTunnels) return conclude(upgrade, state, target.version);
  if (pending.length > 0) printPlan(upgrade, state, pending, target.version);
  const hasNewDefaults = bringsNewDefaults(target.version, pending);
  if (hasNewDefaults) requireNetworkChoice(upgrade, state);
  const changes = hasNewDefaults ? await checkChanges(upgrade, state) : [];
  const backup = join(options.backupDir, backupName(cli.now()));
  if (options.dryRun) {
    await tryBackup(cli, backup, options.keyFile);
    cli.out.write(`The backup would be saved as ${backup}.\n`);
    if (needsTunnels) cli.out.write("All nodes would get a tunnel first. Only that shows whether its port is open.\n");
    return cli.out.write("All checks have passed. Nothing was changed, because of --dry-run.\n");
  }
  await saveBackup(cli, backup, options.keyFile);
  if (needsTunnels) await addTunnels(upgrade, state);
  if (changes.length > 0) await onFirstLocked(upgrade, state, (host) => recordAcceptance(host, changes));
  const upgraded = await upgradeHosts(upgrade, target, state).catch((error) => {
    cli.err.write("The upgrade is incomplete. To continue with the remaining nodes, repeat the command.\n");
    throw error;
  });
  await conclude(upgrade, upgraded, target.version);
};

export const clusterUpgrade: Verb = (noun, cli) =>
  noun
    .command("upgrade")
    .description("Back up the cluster, and upgrade its hosts over SSH without stopping containers")
    .option(
      "--package <file>",
      "Debian package, one for each architecture (repeatable; default: the version of tsctl)",
      collect,
      [],
    )
    .option("--dry-run", "check the cluster and all hosts, and show the plan")
    .option("--accept-changes", "go on although services will behave differently with the new defaults")
    .option("--tunnel", "first connect all nodes through WireGuard, and stop if its port is blocked")
    .addOption(trustedNetworkOption("leave nodes without a tunnel as they are: their overlays have no encryption"))
    .option("--ssh <node=host>", "reach a node at this [user@]host[:port] (repeatable)", collect, [])
    .option("--ssh-user <user>", "log in as this user; users other than root need sudo without a password")
    .option("--skip <node>", "leave a node as it is, also if it is down (repeatable)", collect, [])
    .option("--backup-dir <folder>", "folder for the backup", ".")
    .option("--key-file <file>", "encrypt the backup with the key in this file, which is created if it does not exist")
    .option("--monitor <duration>", "time for which the cluster must be healthy after each host", "5s")
    .option("--health-timeout <duration>", "stop if the cluster does not become healthy in this time", "2m")
    .option("--allow-downgrade", "also install on nodes that have a newer version")
    .addHelpText(
      "after",
      "\nThe order is workers, managers, leader. To continue after an interruption, repeat the command.",
    )
    .action(async (options: Options) => {
      const { monitorMs, timeoutMs } = readFlags((read) => ({
        monitorMs: read.duration("--monitor", options.monitor)!,
        timeoutMs: read.duration("--health-timeout", options.healthTimeout)!,
      }));
      for (const path of options.package) await readPackageData(cli, path);
      const context = resolveContext(noun.parent!.opts<ContextChoice>(), cli.env, cli.contexts);
      const state = await readState(cli);
      const skipped = new Set(options.skip.map((ref) => findNode(state.nodes, ref, "--skip").id));
      const ssh = await sshChoices(cli, context.host, state, options);
      const hosts = createHosts(cli, ssh);
      const interrupt = cli.interrupt();
      const notice = "Stopping after the current step. If you press Ctrl-C again, the host completes it alone.\n";
      interrupt.addEventListener("abort", () => cli.err.write(notice), { once: true });
      try {
        await upgradeCluster({ cli, options, monitorMs, timeoutMs, ssh, hosts, skipped }, state);
      } catch (error) {
        if (!interrupt.aborted || TswarmError.from(error).code !== "cancelled") throw error;
        cli.exit(INTERRUPTED);
      } finally {
        await hosts.close();
      }
    });
