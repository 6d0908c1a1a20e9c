import { type Issue, issueOf, throwIfInvalid } from "#base/errors.ts";
import { ClusterSpec } from "#proto/gen/types.ts";
import { flagReader } from "#specs/flags/amounts.ts";
import { ingressSubnetIssues } from "#specs/network/address-ranges.ts";
import type { NetworkChoice } from "#tsctl/flags/tunnels.ts";

export type InitFlags = NetworkChoice & {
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
  readonly tunnelSubnet?: string;
  readonly tunnelMtu?: string;
  readonly userns?: string;
};

/**
 * Converts flags to a spec. Zero and empty fields mean the server's default. Throws `invalid` naming every wrong flag.
 */
export const clusterSpec = (flags: InitFlags): ClusterSpec => {
  const read = flagReader();
  const issues: Issue[] = read.issues;
  for (const pool of flags.defaultAddrPool)
    if (!/^[0-9a-fA-F.:]+\/\d{1,3}$/.test(pool))
      issues.push(issueOf("--default-addr-pool", `"${pool}" is not a subnet`, 'Write it like "10.0.0.0/8"'));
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
    tunnel: !flags.trustedNetwork,
    tunnelSubnet: flags.tunnelSubnet,
    tunnelMtu: read.count("--tunnel-mtu", flags.tunnelMtu),
    usernsMode: read.choice("--userns", flags.userns, { auto: "auto", host: "host" }),
  });
  throwIfInvalid("The command", issues);
  return spec;
};
