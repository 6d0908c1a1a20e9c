// Questions about networks.

import type { LanAddress } from "#proto/gen/dispatcher.ts";
import type { Network, NetworkAttachment } from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";

/**
 * Docker's scope of a network. `docker stack deploy` only accepts external networks of the scope "swarm". Those that Docker has on
 * each host are "local", although the cluster stores them once: the built-in and the config-only networks.
 */
export const scopeOf = ({ spec, predefined }: Network): "swarm" | "local" => {
  if (spec?.ingress) return "swarm";
  return predefined || spec?.configOnly || spec?.node ? "local" : "swarm";
};

/** The id that Docker's clients see. Local networks have 64 hexadecimal digits there, which are formed like those of containers. */
export const dockerNetworkId = (network: Network): string =>
  scopeOf(network) === "local" ? containerId(network.id) : network.id;

/**
 * Enters the addresses that a task has from the LAN. Attachments to networks whose addresses the managers allocate don't
 * change.
 */
export const withLanAddresses = (
  attachments: readonly NetworkAttachment[],
  addresses: readonly LanAddress[],
): NetworkAttachment[] =>
  attachments.map((attachment) => {
    if (attachment.clientId === "") return attachment;
    const { ipv4 = "", ipv6 = "" } = addresses.find((a) => a.networkId === attachment.networkId) ?? {};
    return { ...attachment, ipv4, ipv6 };
  });
