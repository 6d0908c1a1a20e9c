import type { LanAddress } from "#proto/gen/dispatcher.ts";
import type { NetworkAttachment } from "#proto/gen/types.ts";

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
