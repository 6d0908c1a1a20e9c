import { overlayOptions } from "#net/model/driver-options.ts";
import type { Network, NodeDescription } from "#proto/gen/types.ts";

export const isEncrypted = ({ spec }: Network): boolean => overlayOptions(spec?.options ?? {}).cipher !== undefined;

/** Why a node can't run containers on encrypted networks; "" if it can. */
export const encryptionObstacle = (description: NodeDescription | undefined): string => {
  if ((description?.capabilities.esp ?? "") !== "") return "its kernel has no ESP (module esp4)";
  // A node publishes its key as soon as it has opened its first session.
  return description?.encryptionKeys.length ? "" : "it has not published a key yet";
};
