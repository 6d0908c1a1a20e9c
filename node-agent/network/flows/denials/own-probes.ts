// Tells the denials of tswarm's own probes from those of programs. They are the result of a probe, and no event.

import type { Denial } from "#net/policy/types.ts";
import { hasPinged } from "#net/probe/used-ports.ts";
import { DNS_PORT } from "#node-agent/network/flows/attribution.ts";
import type { FlowEnd } from "#proto/gen/control.ts";
import { CLOSED_PORT } from "#proto/model/silent-path.ts";
import { matchesDnsName } from "#specs/policy/peer.ts";
import { createExpiring } from "./expiring.ts";

/**
 * What a running probe sends from a container. Address and port are absent if the container translates them. A lookup has
 * the protocol "dns", and the name as its address.
 */
export type SentProbe = {
  readonly taskId: string;
  readonly protocol: string;
  readonly address: string | undefined;
  readonly port: number | undefined;
  isDenied?: boolean;
};

export type OwnProbes = {
  readonly running: Set<SentProbe>;
  /** A node is about to imitate a client outside with this address. */
  expectFrom(address: string): void;
  /** Returns whether a probe has caused it, and notes that. @param other the end that is not the link's container */
  claim(denial: Denial, other: FlowEnd): boolean;
  claimLookup(taskId: string, name: string, isAudited: boolean): void;
  /** Whether the task's link has just denied a probe to this port. */
  wasDeniedAt(taskId: string, port: number): boolean;
};

const REMEMBERED_MS = 10_000;

export const createOwnProbes = (monotonic: () => number): OwnProbes => {
  const running = new Set<SentProbe>();
  const imitated = createExpiring<true>(monotonic, REMEMBERED_MS);
  const deniedPorts = createExpiring<true>(monotonic, REMEMBERED_MS);

  const claimSent = ({ link, protocol, server, port, isAudited }: Denial): boolean => {
    const own = [...running].filter(({ taskId }) => taskId === link.container);
    const probes = own.filter(
      (probe) => probe.protocol === protocol && (probe.address ?? server) === server && (probe.port ?? port) === port,
    );
    for (const probe of probes) probe.isDenied ||= !isAudited;
    if (probes.length > 0 || (port === DNS_PORT && own.some((probe) => probe.protocol === "dns"))) return true;
    // The node's regular pings meet a policy only while it changes.
    const isRegular = protocol === "icmp" || port === CLOSED_PORT;
    return isRegular && hasPinged(link.container, server);
  };

  const claimReceived = ({ link, protocol, client, port, hasProbePort, isAudited }: Denial, { kind }: FlowEnd) => {
    // The pings of containers arrive only until their own node has the policy too.
    if (kind === "service" && (protocol === "icmp" || port === CLOSED_PORT)) return true;
    if (!hasProbePort || (kind === "outside" && !imitated.get(client))) return false;
    if (!isAudited) deniedPorts.set(`${link.container} ${port}`, true);
    return true;
  };

  return {
    running,
    expectFrom: (address) => imitated.set(address, true),
    claim: (denial, other) => (denial.direction === "out" ? claimSent(denial) : claimReceived(denial, other)),
    claimLookup(taskId, name, isAudited) {
      for (const probe of running)
        if (probe.taskId === taskId && probe.protocol === "dns" && matchesDnsName(probe.address!, name))
          probe.isDenied ||= !isAudited;
    },
    wasDeniedAt: (taskId, port) => deniedPorts.get(`${taskId} ${port}`) ?? false,
  };
};
