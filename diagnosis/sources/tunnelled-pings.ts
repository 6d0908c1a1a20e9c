// A container that runs a VPN client reaches other networks through its tunnel. That breaks no isolation.

import type { Control } from "#client/connection.ts";
import { sendProbes } from "#diagnosis/paths/gather/send-probes.ts";
import { ProbeKind, type ProbeResult } from "#proto/gen/control.ts";
import { StationQuery } from "#proto/gen/station.ts";

const TIMEOUT_MS = 700;

const leavesByTunnel = ({ station }: ProbeResult): boolean => {
  const kind = station?.links.find(({ name }) => name === station.route?.link)?.kind;
  return kind === "wireguard" || kind === "tun";
};

/** Returns the pings that the task `client` routes into a tunnel of its own. */
export const tunnelledPings = async <P extends Readonly<Record<"client" | "address", string>>>(
  control: Control,
  pings: readonly P[],
): Promise<P[]> => {
  const probes = pings.map(({ client, address }) => ({
    taskId: client,
    kind: ProbeKind.PROBE_STATION,
    station: StationQuery.fromPartial({ destination: address, protocol: "icmp" }),
    timeoutMs: TIMEOUT_MS,
  }));
  const results = await sendProbes(control, probes);
  return pings.filter((_, i) => leavesByTunnel(results[i]!));
};
