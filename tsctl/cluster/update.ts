import { fieldError } from "#base/errors.ts";
import { retryConflicts } from "#client/retry.ts";
import { ClusterSpec, type EventBus } from "#proto/gen/types.ts";
import { readFlags } from "#specs/flags/amounts.ts";
import type { Cli, Verb } from "#tsctl/cli.ts";
import { type BackupFlags, backupOptions, backupWarnings, changedBackup } from "#tsctl/cluster/backup-flags.ts";
import {
  type DatastoreFlags,
  datastoreOptions,
  isDatastoreFlag,
  readDatastoreChange,
} from "#tsctl/cluster/datastore-flags.ts";
import { unlockHelp } from "#tsctl/cluster/help-texts.ts";
import { type PoolFlags, withPoolFlags } from "#tsctl/cluster/pool-flags.ts";
import {
  type RouteFlags,
  readRouteFlags,
  readSwitch,
  warnOfAddressesOffLan,
  warnOfTrust,
} from "#tsctl/cluster/route-flags.ts";
import type { InitFlags } from "#tsctl/cluster/spec.ts";
import { turnTunnelsOff, turnTunnelsOn } from "#tsctl/cluster/switch-tunnels.ts";
import { trustedNetworkOption, tunnelSettingOptions } from "#tsctl/flags/tunnels.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

/** `true` when the flag has no value. */
type Switch = string | true;

type Flags = RouteFlags &
  BackupFlags &
  DatastoreFlags &
  PoolFlags &
  Pick<
    InitFlags,
    | "certExpiry"
    | "dispatcherHeartbeat"
    | "taskHistoryLimit"
    | "userns"
    | "trustedNetwork"
    | "tunnelSubnet"
    | "tunnelMtu"
  > & {
    readonly allowPrivileged?: Switch;
    readonly tunnel?: Switch;
    readonly autolock?: Switch;
    readonly releaseHistoryLimit?: string;
    readonly eventBus?: string;
    readonly eventBusCa?: string;
    readonly eventBusCredentials?: string;
  };

/** Flags that are not given keep their part of the setting. */
const changedBus = (before: EventBus | undefined, flags: Flags): EventBus | undefined => {
  if (flags.eventBus === "none") return undefined;
  const servers = flags.eventBus?.split(",").map((server) => server.trim());
  if (servers === undefined && before === undefined) {
    if (flags.eventBusCa === undefined && flags.eventBusCredentials === undefined) return undefined;
    throw fieldError("invalid", "--event-bus", "the cluster has no event bus", "Add --event-bus nats://HOST:4222");
  }
  return {
    servers: servers ?? before!.servers,
    credentials: flags.eventBusCredentials ?? before?.credentials ?? "",
    ca: flags.eventBusCa ?? before?.ca ?? "",
  };
};

/** The fields of the spec that the flags change. Throws `invalid` naming every wrong flag. */
const changesOf = (flags: Flags): Partial<ClusterSpec> => {
  const changes = readFlags((read) => ({
    allowPrivileged: readSwitch(read, "--allow-privileged", flags.allowPrivileged),
    autolock: readSwitch(read, "--autolock", flags.autolock),
    certValidityMs: read.duration("--cert-expiry", flags.certExpiry),
    heartbeatMs: read.duration("--dispatcher-heartbeat", flags.dispatcherHeartbeat),
    releaseHistory: read.count("--release-history-limit", flags.releaseHistoryLimit),
    taskHistory: read.count("--task-history-limit", flags.taskHistoryLimit),
    tunnel: readSwitch(read, "--tunnel", flags.tunnel),
    tunnelMtu: read.count("--tunnel-mtu", flags.tunnelMtu),
    tunnelSubnet: flags.tunnelSubnet,
    usernsMode: read.choice("--userns", flags.userns, { auto: "auto", host: "host" }),
  }));
  const given = Object.entries(changes).filter(([, value]) => value !== undefined);
  if (Object.keys(flags).length === 0)
    throw fieldError("invalid", "flags", "no setting was specified", "See `tsctl cluster update --help`");
  return Object.fromEntries(given);
};

/** Each manager stores these settings itself, so that they can be changed while the former ones don't work. */
const updateDatastore = async (cli: Cli, flags: Flags): Promise<void> => {
  if (!Object.keys(flags).every(isDatastoreFlag))
    throw fieldError("invalid", "--datastore", "it can't be changed together with other settings", "Use two commands");
  const datastore = await readDatastoreChange(cli, flags);
  const { failures } = await (await cli.quorum()).updateDatastore({ datastore, onlyHere: false });
  if (failures.length > 0) {
    const reason = `this manager uses the new settings, but not all others (${failures.join("; ")})`;
    throw fieldError("conflict", "--datastore", reason, "Run the same command on these managers");
  }
  cli.out.write("Cluster updated.\n");
};

export const clusterUpdate: Verb = (noun, cli) =>
  datastoreOptions(
    backupOptions(tunnelSettingOptions(noun.command("update"))),
    "new addresses of the etcd that has the cluster's state",
  )
    .description("Change settings of the cluster")
    .option(
      "--acme-ca <file>",
      'CA certificates for connections to the ACME directory. "none" trusts those of the system',
    )
    .option("--acme-directory <url>", `ACME directory of the certificate authority. "none" selects Let's Encrypt`)
    .option("--acme-dns <provider>", 'prove control of names by DNS records, which allows wildcards. "none" ends it')
    .option("--acme-dns-secret <secret>", "secret with the settings and credentials of the DNS provider")
    .option("--acme-eab-secret <secret>", "secret with the key id and key for external account binding")
    .option(
      "--acme-email <address>",
      `order certificates for routes with this contact, and accept the authority's terms. "none" ends it`,
    )
    .option("--allow-privileged [true|false]", "allow privileged containers, and containers with devices of their node")
    .option("--autolock [true|false]", "lock managers after a restart until the unlock key is entered")
    .option("--cert-expiry <duration>", "validity period of node certificates")
    .option(
      "--default-addr-pool <cidr>",
      "add an address pool, which new networks then use first (repeatable)",
      collect,
    )
    .option("--default-addr-pool-mask-length <n>", "prefix length of the IPv4 subnets of new networks")
    .option(
      "--default-addr-pool-rm <cidr>",
      "remove an address pool; networks keep their subnets (repeatable)",
      collect,
    )
    .option("--dispatcher-heartbeat <duration>", "interval between heartbeats of a node, at least 10ms for each node")
    .option(
      "--event-bus <address,...>",
      'NATS servers that get all events, such as "nats://nats1:4222". "none" ends it',
    )
    .option("--event-bus-ca <config>", "config with the CA certificates of NATS servers with TLS")
    .option(
      "--event-bus-credentials <secret>",
      "secret with the credentials for NATS: a .creds file, user:password or a token",
    )
    .option(
      "--floating-address <address>",
      'address on the LAN that one healthy node holds; replaces the former ones. "none" removes all (repeatable)',
      collect,
    )
    .option(
      "--floating-address-hook <file>",
      'program on the nodes that the new holder of a floating address runs. "none" removes it',
    )
    .option(
      "--proxy-protocol [true|false]",
      "expect the PROXY protocol from trusted proxies, as load balancers send it",
    )
    .option("--release-history-limit <n>", "number of releases to keep for each stack (default 10)")
    .option("--task-history-limit <n>", "number of ended tasks to keep for each slot")
    .option(
      "--trusted-proxy <cidr>",
      'believe this CDN or load balancer about the clients of routes; replaces the former ones. "none" removes all and ends --proxy-protocol (repeatable)',
      collect,
    )
    .addOption(
      trustedNetworkOption("turn the tunnels off, except for nodes behind NAT: overlays then have no encryption"),
    )
    .option("--tunnel [true|false]", 'connect all nodes through WireGuard. With "false", nodes that join get no tunnel')
    .option("--userns <auto|host>", "default for new containers: their own range of user ids, or those of the node")
    .action(async (flags: Flags) => {
      if (Object.keys(flags).some(isDatastoreFlag)) return updateDatastore(cli, flags);
      const { tunnel, ...changes } = changesOf(flags);
      const withRouteFlags = await readRouteFlags(cli, flags);
      const control = await cli.control();
      let before: ClusterSpec | undefined;
      const {
        unlockKey,
        cluster,
        createdRepository,
        warnings = [],
      } = await retryConflicts(async () => {
        const { view } = await control.getCluster({});
        const { meta, spec } = view!.cluster!;
        before = spec;
        const [eventBus, backup] = [changedBus(spec?.eventBus, flags), changedBackup(spec?.backup, flags)];
        const next = ClusterSpec.fromPartial({
          ...spec,
          ...changes,
          ...(tunnel === false && { tunnel }),
          eventBus,
          backup,
        });
        return control.updateCluster({ version: meta?.version ?? 0, spec: withRouteFlags(withPoolFlags(next, flags)) });
      });
      const isOnlyTunnel = tunnel && Object.keys(flags).length === 1;
      if (!isOnlyTunnel) cli.out.write("Cluster updated.\n");
      if (unlockKey !== "") cli.out.write(`\n${unlockHelp(unlockKey)}`);
      if (createdRepository)
        cli.out.write(
          "Created a new repository. Keep its password outside of the cluster: no restore works without it.\n",
        );
      warn(cli, ...warnings, ...backupWarnings(before?.backup, cluster?.spec?.backup, flags));
      await warnOfAddressesOffLan(cli, flags);
      await warnOfTrust(cli, flags, before);
      if (tunnel) await turnTunnelsOn(cli);
      if (flags.trustedNetwork) await turnTunnelsOff(cli);
    });
