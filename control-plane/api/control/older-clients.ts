// Clients change an object by sending its whole spec. An older one would leave out the settings that it does not know, and
// its user could not know that. So it may read, but not change a spec.
import { fieldError } from "#base/errors.ts";
import { requiredVersionOf } from "#control-plane/state/node-versions.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/**
 * Throws `unsupported` if the client is older than the nodes may be. Must be called in the transaction that replaces a spec.
 * Clients without a version are trusted, because protobuf libraries keep unknown fields.
 */
export const refuseOlderClient = (state: ReadTx, { clientVersion }: RpcContext): void => {
  if (clientVersion === undefined || clientVersion >= requiredVersionOf(state)) return;
  throw fieldError(
    "unsupported",
    "tsctl",
    "it is older than the cluster, and could remove settings that it does not know",
    "Upgrade tsctl, and run the command again",
  );
};
