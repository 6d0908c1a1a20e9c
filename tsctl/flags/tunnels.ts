import type { Command } from "commander";
import { TUNNEL_MTU, TUNNEL_SUBNETS } from "#specs/network/tunnels.ts";

export type JoinFlags = { readonly tunnel?: true | undefined; readonly site?: string | undefined };

export const SITE_HELP = "name for the nodes that share a LAN, which then reach each other directly";

export const joinOptions = (command: Command): Command =>
  command
    .option("--tunnel", "connect the node through WireGuard, which is encrypted and works behind NAT")
    .option("--site <name>", SITE_HELP);

export const tunnelSettingOptions = (command: Command): Command =>
  command
    .option("--tunnel-mtu <bytes>", `MTU inside the tunnels (default ${TUNNEL_MTU.usual})`)
    .option("--tunnel-subnet <cidr>", `addresses of the nodes inside the tunnels (default: ${TUNNEL_SUBNETS[4]})`);
