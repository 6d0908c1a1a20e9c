import type { Cluster } from "#diagnosis/records/cluster.ts";
import { declareKind, type Fault, type Kind } from "../kind.ts";

const EXAMPLE = {
  address: "192.0.2.50",
  reason: "node2: another machine on eth0 uses it, with the MAC 02:00:00:00:00:07",
};

/** Without a quorum no address is held, and the finding about the managers says why. */
const faultsOf = ({ about }: Cluster, isHeld: boolean): Fault<typeof EXAMPLE>[] =>
  (about?.hasQuorum ? (about.floating ?? []) : [])
    .filter(({ node, problem }) => problem !== "" && (node !== "") === isHeld)
    .map(({ address, problem }) => ({ args: { address, reason: problem }, since: 0, about: ["nodes"] }));

const notHeld = declareKind({
  code: "floating_address_not_held",
  severity: "wrong",
  example: EXAMPLE,
  title: ({ address }) => `No node holds the floating address ${address}`,
  text: ({ reason }) => reason,
  remedy: () => "tsctl cluster status",
  find: (cluster) => faultsOf(cluster, false),
});

const conflict = declareKind({
  code: "floating_address_conflict",
  severity: "wrong",
  example: EXAMPLE,
  title: ({ address }) => `The floating address ${address} is used twice`,
  text: ({ reason }) => `${reason}. Remove it there, or choose another one with --floating-address`,
  remedy: () => "tsctl cluster status",
  find: (cluster) => faultsOf(cluster, true),
});

const hookFailed = declareKind({
  code: "floating_address_hook_failed",
  severity: "wrong",
  example: { address: "192.0.2.50", node: "node2", reason: "/usr/local/bin/move-address: exit code 1: unauthorized" },
  title: ({ address, node }) => `The hook for the floating address ${address} fails on ${node}`,
  text: ({ reason }) => `${reason}. The node tries again. To let another node take the address, drain this one`,
  remedy: () => "tsctl cluster status",
  find: ({ about }) =>
    (about?.floating ?? []).flatMap(({ address, node, hookError }) =>
      hookError ? { args: { address, node, reason: hookError }, since: 0, about: ["nodes"] } : [],
    ),
});

export const FLOATING_KINDS: readonly Kind[] = [notHeld, conflict, hookFailed];
