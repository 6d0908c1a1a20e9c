// `tsctl host restore`. Each step first asks what is done already, so the command can be repeated.

import { fieldError } from "#base/errors.ts";
import { compareVersions } from "#base/version.ts";
import type { RestoreRepository } from "#proto/gen/node.ts";
import type { Recovery } from "#proto/gen/types.ts";
import type { Cli, RemoteHost, Verb } from "#tsctl/cli.ts";
import {
  chosenRepository,
  completeImages,
  type RepositoryFlags,
  readRecovery,
  repositoryOptions,
  restoreState,
} from "#tsctl/cluster/restore-repository.ts";
import { type ContextChoice, DEFAULT_HOST } from "#tsctl/context.ts";
import { awaitRecovery, type Begun, type WaitOptions } from "#tsctl/host/await-recovery.ts";
import { checkClock } from "#tsctl/host/checks.ts";
import { closeFirewalls, openFirewalls } from "#tsctl/host/firewalls.ts";
import { installRestic } from "#tsctl/host/install.ts";
import { untilInterrupted } from "#tsctl/host/interrupt.ts";
import { membershipOf } from "#tsctl/host/membership.ts";
import { readPackageData } from "#tsctl/host/package-file.ts";
import { restoreManagers } from "#tsctl/host/restore-managers.ts";
import { sshHost } from "#tsctl/host/ssh-host.ts";
import {
  type InstallOptions,
  installIfNeeded,
  joinCluster,
  ownAddress,
  progressOf,
  rememberHost,
  useHost,
} from "#tsctl/host/steps.ts";
import { prepareForTunnels } from "#tsctl/host/tunnels.ts";
import { timeoutOption } from "#tsctl/waiting.ts";

type Options = RepositoryFlags & InstallOptions & WaitOptions & { advertiseAddr?: string };

/** `cli` talks to the agent of this host, whatever the context is. It must not be used before the installation. */
type Host = { readonly url: string; readonly remote: RemoteHost; readonly cli: Cli };

const MAX_HOSTS = 100;

/** sshd limits the sessions of a connection, and each client is one. */
const openHost = async (cli: Cli, url: string): Promise<Host> => {
  const remote = await cli.remote(url);
  let local: ReturnType<Cli["local"]> | undefined;
  let control: ReturnType<Cli["control"]> | undefined;
  return {
    url,
    remote,
    cli: { ...cli, local: () => (local ??= remote.local()), control: () => (control ??= remote.control()) },
  };
};

const inOtherCluster = ({ remote }: Host, reason: string): Error =>
  fieldError(
    "conflict",
    "host",
    `${remote.name} is in ${reason}`,
    "Use a blank host, or run `tsctl cluster leave --force` there and remove its volumes",
  );

/** Changes no host that is in a cluster. */
const prepare = async ({ cli, remote }: Host, options: Options): Promise<void> => {
  const progress = progressOf(cli);
  const running = await remote.local().catch(() => undefined);
  if (running && (await membershipOf(running))) return;
  progress.step(`Preparing ${remote.name}`);
  for (const warning of await checkClock(cli, remote)) progress.warn(warning);
  const isCurrent = running && compareVersions((await running.info({})).version, cli.version()) >= 0;
  if (!isCurrent || options.package !== undefined) await installIfNeeded(cli, remote, options, false, progress);
  if (!options.firewall) await closeFirewalls(remote, progress);
  await installRestic(remote, options.repository!, progress.step);
};

const requireNoStrangers = async (hosts: readonly Host[]): Promise<void> => {
  const memberships = await Promise.all(hosts.map(async ({ cli }) => membershipOf(await cli.local())));
  const stranger = hosts.find((_, i) => memberships[i] && memberships[i].clusterId !== memberships[0]?.clusterId);
  if (stranger) throw inOtherCluster(stranger, `a cluster without ${hosts[0]!.remote.name}`);
};

const restoreOn = async (host: Host, repository: RestoreRepository, options: Options): Promise<Recovery> => {
  const { cli, remote } = host;
  const local = await cli.local();
  cli.out.write(`Restoring the state and the images on ${remote.name}\n`);
  // This call waits for a restore that an interrupted command has left running.
  await local.restoreImages({ repository: undefined, images: [] });
  if (await membershipOf(local)) cli.out.write("The host is already in a cluster.\n");
  else {
    const advertiseAddr = options.advertiseAddr ?? (await ownAddress(remote));
    await restoreState(cli, { advertiseAddr, listenAddr: "", unlockKey: "", repository }, options.keyFile);
  }
  const recovery = await readRecovery(cli, repository);
  if (recovery === undefined) throw inOtherCluster(host, "a cluster that was not restored from this repository");
  if (recovery.choice !== repository.choice)
    throw inOtherCluster(host, `a cluster that was restored with ${recovery.choice || "the latest snapshots"}`);
  return recovery;
};

/** Returns the id of the host's node. It joins as a worker, because only joining shows whether it is behind NAT. */
const enter = async (first: Host, host: Host, options: Options): Promise<string> => {
  const { cli } = first;
  const progress = progressOf(cli);
  const { spec, tunnels } = (await (await cli.control()).getCluster({})).view!.cluster!;
  const address = options.advertiseAddr ?? (await ownAddress(host.remote));
  if (options.firewall) await openFirewalls(host.remote, spec!, address, progress);
  if (tunnels || spec!.tunnel) await prepareForTunnels(host.remote, progress, options);
  const member = await membershipOf(await host.cli.local());
  const nodeId =
    member?.nodeId ?? (await joinCluster(cli, { host: first.url }, host.remote, { role: "worker" }, address, progress));
  // The first host has failed to create its link, and would try again only after a minute.
  if (tunnels && member)
    await Array.fromAsync((await cli.control()).doctor({ node: nodeId, repair: true, watch: false }));
  if (host.url !== DEFAULT_HOST) await rememberHost(cli, nodeId, host.remote);
  return nodeId;
};

const begin = async (hosts: readonly Host[], repository: RestoreRepository, options: Options): Promise<Begun> => {
  const first = hosts[0]!;
  // All hosts are installed first, so that they join before the volumes are placed.
  for (const host of hosts) await prepare(host, options);
  await requireNoStrangers(hosts);
  const recovery = await restoreOn(first, repository, options);
  if (first.url !== DEFAULT_HOST) useHost(first.cli, first.url);
  const nodeIds = [];
  for (const host of hosts) nodeIds.push(await enter(first, host, options));
  await restoreManagers(first.cli, nodeIds, recovery.managers);
  return {
    recovery,
    nodeIds,
    missing: await completeImages(
      hosts.map(({ cli }) => cli),
      repository,
      recovery,
    ),
  };
};

const urlsOf = (
  given: readonly string[],
  { advertiseAddr = "" }: Options,
  { host, context }: ContextChoice,
): string[] => {
  if (given.length > MAX_HOSTS)
    throw fieldError(
      "invalid",
      "host",
      `there are more than ${MAX_HOSTS}`,
      "Add the others later with `tsctl host add`",
    );
  if (given.length > 1 && /^(\d+\.|\[|.*:.*:)/.test(advertiseAddr))
    throw fieldError("invalid", "--advertise-addr", "several hosts can't share an address", "Name an interface");
  if (given.length > 0) return [...new Set(given.map(sshHost))];
  if (host === undefined && context === undefined) return [DEFAULT_HOST];
  throw fieldError(
    "invalid",
    "host",
    "--host and --context don't choose it",
    "Name it as an argument, or leave them out for this machine",
  );
};

const HELP = `
Make sure that no former manager still runs. The command installs tswarm and restic where they are missing, and succeeds when
the services run. Without --timeout, these have 10 minutes after the last volume. If it fails or is interrupted, repeat it.

Example:
  tsctl host restore --repository s3:https://s3.example.com/backups --secret-file restic.env root@192.0.2.1 root@192.0.2.2`;

export const hostRestore: Verb = (noun, cli) =>
  timeoutOption(repositoryOptions(noun.command("restore")))
    .description("Bring a lost cluster back on blank hosts, with its images and volumes")
    .argument("[host...]", "hosts as for ssh: [user@]host (default: this machine)")
    .option("--start-empty", "let volumes without a snapshot begin empty")
    .option("--key-file <file>", "file with the unlock key, if the state is sealed with it (default: ask for the key)")
    .option(
      "--advertise-addr <address>",
      "interface at which the hosts reach each other, or the address of a single host (default: as for SSH)",
    )
    .option(
      "--package <file>",
      "Debian package to install (default: the version of tsctl, unless a host has a newer one)",
    )
    .option("--allow-downgrade", "install the package even if a host has a newer version")
    .option("--no-firewall", "add no rules to the hosts' ufw, firewalld, Docker or iptables")
    .addHelpText("after", HELP)
    .action(async (given: string[], options: Options) => {
      const urls = urlsOf(given, options, noun.parent!.opts<ContextChoice>());
      const repository = await chosenRepository(cli, options);
      if (options.package !== undefined) await readPackageData(cli, options.package);
      const hosts: Host[] = [];
      try {
        for (const url of urls) hosts.push(await openHost(cli, url));
        const begun = await untilInterrupted(cli, hosts[0]!.remote, begin(hosts, repository, options));
        await awaitRecovery(hosts[0]!.cli, begun, options);
      } finally {
        await Promise.all(hosts.map(({ remote }) => remote.close()));
      }
    });
