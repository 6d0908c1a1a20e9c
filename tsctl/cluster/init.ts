import { type Issue, throwIfInvalid } from "#base/errors.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { ingressSubnetIssues } from "#specs/network/address-ranges.ts";
import type { Verb } from "#tsctl/cli.ts";
import { joinCommand } from "#tsctl/cluster/join-token.ts";
import { unlockHelp } from "#tsctl/cluster/unlock-key.ts";
import { collect } from "#tsctl/output/list.ts";

export type InitFlags = {
  readonly advertiseAddr?: string;
  readonly listenAddr?: string;
  readonly name?: string;
  readonly defaultAddrPool: readonly string[];
  readonly defaultAddrPoolMaskLength?: string;
  readonly ingressSubnet?: readonly string[];
  readonly dataPathPort?: string;
  readonly dispatcherHeartbeat?: string;
  readonly taskHistoryLimit?: string;
  readonly certExpiry?: string;
  readonly autolock?: true;
};

/**
 * Converts flags to a spec. Zero and empty fields mean the server's default. Throws `invalid` naming every wrong flag.
 */
export const clusterSpec = (flags: InitFlags): ClusterSpec => {
  const read = flagReader();
  const issues: Issue[] = read.issues;
  for (const pool of flags.defaultAddrPool)
    if (!/^[0-9a-fA-F.:]+\/\d{1,3}$/.test(pool))
      issues.push({
        field: "--default-addr-pool",
        reason: `"${pool}" is not a subnet`,
        remedy: 'Write it like "10.0.0.0/8"',
      });
  const ingressSubnets = [...(flags.ingressSubnet ?? [])];
  issues.push(...ingressSubnetIssues("--ingress-subnet", ingressSubnets));
  const spec = ClusterSpec.fromPartial({
    name: flags.name ?? "",
    heartbeatMs: read.duration("--dispatcher-heartbeat", flags.dispatcherHeartbeat) ?? 0,
    taskHistory: read.count("--task-history-limit", flags.taskHistoryLimit) ?? 0,
    poolsV4: flags.defaultAddrPool.filter((pool) => !pool.includes(":")),
    poolV4Prefix: read.count("--default-addr-pool-mask-length", flags.defaultAddrPoolMaskLength) ?? 0,
    poolsV6: flags.defaultAddrPool.filter((pool) => pool.includes(":")),
    ingressSubnets,
    dataPathPort: read.count("--data-path-port", flags.dataPathPort) ?? 0,
    certValidityMs: read.duration("--cert-expiry", flags.certExpiry) ?? 0,
    autolock: flags.autolock ?? false,
  });
  throwIfInvalid("The command", issues);
  return spec;
};

export const clusterInit: Verb = (noun, cli) =>
  noun
    .command("init")
    .description("Create a cluster with this node as its first manager")
    .option("--advertise-addr <address>", "advertised address, at which other nodes reach this one: address[:port]")
    .option(
      "--listen-addr <address>",
      "listen address of the manager: address[:port] (default: the advertised address; needed behind NAT)",
    )
    .option("--name <name>", "name of the cluster")
    .option(
      "--default-addr-pool <cidr>",
      "allocate subnets of networks from this address pool (repeatable)",
      collect,
      [],
    )
    .option("--default-addr-pool-mask-length <n>", "prefix length of the allocated subnets")
    .option(
      "--ingress-subnet <cidr>",
      "subnet of the ingress network, one for each address family (default: 198.19.0.0/16)",
      collect,
      [],
    )
    .option("--data-path-port <port>", "UDP port of the overlay networks (VXLAN)")
    .option("--dispatcher-heartbeat <duration>", "interval between heartbeats of a node, at least 10ms for each node")
    .option("--task-history-limit <n>", "number of ended tasks to keep for each slot")
    .option("--cert-expiry <duration>", "validity period of node certificates")
    .option("--autolock", "lock managers after a restart until the unlock key is entered")
    .action(async (flags: InitFlags) => {
      const spec = clusterSpec(flags);
      const answer = await (await cli.local()).init({
        advertiseAddr: flags.advertiseAddr ?? "",
        listenAddr: flags.listenAddr ?? "",
        name: flags.name ?? "",
        spec,
      });
      cli.out.write(`Cluster initialized: node ${answer.nodeId} is now a manager.

To add a worker, run on its host:

    ${joinCommand(answer.joinTokenWorker, [answer.advertiseAddr])}

To add a manager, run "tsctl cluster join-token manager" and follow the instructions.
`);
      if (answer.unlockKey) cli.out.write(`\n${unlockHelp(answer.unlockKey)}`);
    });
