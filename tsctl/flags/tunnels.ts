import { type Command, Option } from "commander";
import { TUNNEL_MTU, TUNNEL_SUBNETS } from "#specs/network/tunnels.ts";

export type JoinFlags = { readonly tunnel?: true | undefined; readonly site?: string | undefined };

export type NetworkChoice = { readonly tunnel?: true | undefined; readonly trustedNetwork?: true | undefined };

export const trustedNetworkOption = (
  help = "use no tunnels: overlays cross the network between the nodes without encryption",
): Option => new Option("--trusted-network", help).conflicts("tunnel");

export const NEW_TUNNELS_HELP = "connect all nodes through WireGuard (the default)";

export const SITE_HELP = "name for the nodes that share a LAN, which then reach each other directly";

export const joinOptions = (command: Command): Command =>
  command
    .option("--tunnel", "connect the node through WireGuard, also in a cluster with a trusted network")
    .option("--site <name>", SITE_HELP);

export const tunnelSettingOptions = (command: Command): Command =>
  command
    .option(
      "--tunnel-mtu <bytes>",
      `MTU inside the tunnels (default, or 0: what the nodes' links allow, up to ${TUNNEL_MTU.usual})`,
    )
    .option("--tunnel-subnet <cidr>", `addresses of the nodes inside the tunnels (default: ${TUNNEL_SUBNETS[4]})`);
