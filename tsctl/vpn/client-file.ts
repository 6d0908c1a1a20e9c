import type { AddVpnClientResponse } from "#proto/gen/control.ts";

/** Leaves room for WireGuard's headers on mobile networks. */
const MTU_BYTES = 1_280;
/** Keeps the mapping of a NAT router, so that a server can answer after a long silence. */
const KEEPALIVE_SECONDS = 25;

/** The configuration of a running client, in the format of wg-quick(8). */
export const clientFile = (
  { task, endpoint, address, resolver, subnets, domains }: AddVpnClientResponse,
  privateKey: string | undefined,
): string => `[Interface]
${privateKey === undefined ? "# Add this line: PrivateKey = YOUR KEY" : `PrivateKey = ${privateKey}`}
Address = ${address}/32
DNS = ${[resolver, ...domains].join(", ")}
MTU = ${MTU_BYTES}

[Peer]
PublicKey = ${task!.status!.vpnKey}
Endpoint = ${endpoint}
AllowedIPs = ${[`${resolver}/32`, ...subnets].join(", ")}
PersistentKeepalive = ${KEEPALIVE_SECONDS}
`;
