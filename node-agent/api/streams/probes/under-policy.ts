// Sends probes in a cluster with network policies, and says in their results whether a policy has denied them.
import { setImmediate as nextTurn } from "node:timers/promises";
import { canonicalAddress, isLoopback } from "#net/model/cidr.ts";
import { untracedFlow } from "#net/probe/packets/carriers.ts";
import type { Result } from "#node-agent/api/streams/probes/place.ts";
import type { View } from "#node-agent/cluster/session/view.ts";
import type { Denials } from "#node-agent/network/flows/denials/denials.ts";
import type { SentProbe } from "#node-agent/network/flows/denials/own-probes.ts";
import { type Probe, ProbeKind } from "#proto/gen/control.ts";

export type PolicyProbing = {
  send(probe: Probe, address: string, send: (probe: Probe) => Promise<Result>): Promise<Result>;
  lookUp(probe: Probe, lookUp: () => Promise<Result>): Promise<Result>;
  /** Answers PROBE_DENIAL. */
  received(probe: Probe): Promise<Result>;
};

const protocolOf = ({ kind, series }: Probe): string => {
  if (series !== undefined) return ["icmp", "udp"].includes(series.carrier) ? series.carrier : "tcp";
  if (kind === ProbeKind.PROBE_TCP) return "tcp";
  return kind === ProbeKind.PROBE_UDP ? "udp" : "icmp";
};

export const createPolicyProbing = (denials: Pick<Denials, "read" | "probes">, view: () => View): PolicyProbing => {
  const { running, expectFrom, wasDeniedAt } = denials.probes;
  let reading: Promise<void> | undefined;
  /** Probes that begin or end together share a reading. */
  const read = (): Promise<void> =>
    (reading ??= nextTurn().then(() => {
      reading = undefined;
      denials.read();
    }));
  const hasPolicies = (): boolean => view().workloads.size > 0;
  const ownerOf = ({ taskId }: Probe): string => view().tasks.get(taskId)?.networkOwner || taskId;

  const watch = async (sent: SentProbe, run: () => Promise<Result>): Promise<Result> => {
    await read();
    running.add(sent);
    try {
      const result = await run().finally(read);
      const isOpen = result.outcome === "answered" && result.series === undefined && result.program === undefined;
      return sent.isDenied && !isOpen ? { ...result, denied: true } : result;
    } finally {
      running.delete(sent);
    }
  };

  return {
    send(probe, written, send) {
      if (!hasPolicies()) return send(probe);
      if (probe.arrival?.source) expectFrom(probe.arrival.source);
      const { nodes, services } = view();
      const [address, protocol] = [canonicalAddress(written), protocolOf(probe)];
      const isNode = nodes.values().some(({ addresses }) => addresses.includes(address));
      const isVirtual = services.values().some(({ vip4, vip6 }) => [vip4, vip6].includes(address));
      // The node behind a published port knows a probe only by its source port.
      const isPlain = probe.kind === ProbeKind.PROBE_TCP || probe.kind === ProbeKind.PROBE_UDP;
      const needsPort = isPlain && !probe.sourcePort && (isNode || isLoopback(address) || probe.taskId === "");
      const sent = {
        taskId: ownerOf(probe),
        protocol,
        address: isNode || isVirtual ? undefined : address,
        port: isNode || protocol === "icmp" ? undefined : probe.port,
      };
      return watch(sent, () => send(needsPort ? { ...probe, sourcePort: untracedFlow() } : probe));
    },
    lookUp: (probe, lookUp) =>
      hasPolicies()
        ? watch({ taskId: ownerOf(probe), protocol: "dns", address: probe.target, port: undefined }, lookUp)
        : lookUp(),
    async received(probe) {
      await read();
      return { outcome: "answered", denied: wasDeniedAt(ownerOf(probe), probe.port) };
    },
  };
};
