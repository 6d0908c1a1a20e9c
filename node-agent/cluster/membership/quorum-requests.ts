// Requests of a manager node to the other managers about itself. It authenticates with its own certificate.

import { closing } from "#base/closing.ts";
import { TswarmError } from "#base/errors.ts";
import type { Membership } from "#base/node/identity-files.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { createClient, openChannel, type RpcClient } from "#proto/rpc/client.ts";
import { clientCredentials } from "#proto/rpc/security.ts";

const DEADLINE_MS = 5_000;

/** Tries the managers one by one until one can be reached. Rejects with the error of the last one. */
const requestFromAny = async <T>(
  membership: Membership,
  managers: readonly string[],
  request: (control: RpcClient<ControlDefinition>) => Promise<T>,
): Promise<T> => {
  let failure: unknown = new TswarmError("unavailable", "no other manager is known");
  for (const address of managers) {
    using channel = closing(openChannel(address, clientCredentials(membership)));
    try {
      return await request(createClient(ControlDefinition, channel));
    } catch (error) {
      failure = error;
      // Repeating these requests does no harm.
      if (!["unavailable", "unknown_outcome"].includes(TswarmError.from(error).code)) break;
    }
  }
  throw failure;
};

/** Changes this node's role to worker, so that the cluster removes it from the quorum. Rejects for the last manager. */
export const demoteSelf = (membership: Membership, managers: readonly string[]): Promise<void> =>
  requestFromAny(membership, managers, async (control) => {
    const { node } = (await control.getNode({ ref: membership.nodeId }, { deadlineMs: DEADLINE_MS })).node!;
    const { id, meta, spec } = node!;
    const request = { id, version: meta!.version, spec: { ...spec!, role: NodeRole.WORKER } };
    await control.updateNode(request, { deadlineMs: DEADLINE_MS });
  });

/** Removes this node from the cluster, after its manager could not join the quorum. */
export const removeRegistration = (membership: Membership, managers: readonly string[]): Promise<void> =>
  requestFromAny(membership, managers, async (control) => {
    await control.removeNode({ ref: membership.nodeId, force: true }, { deadlineMs: DEADLINE_MS });
  });

/** Returns whether this node's manager is currently a member of the quorum, as voter or learner. */
export const isInQuorum = (membership: Membership, managers: readonly string[]): Promise<boolean> =>
  requestFromAny(membership, managers, async (control) => {
    const { node } = (await control.getNode({ ref: membership.nodeId }, { deadlineMs: DEADLINE_MS })).node!;
    return node!.manager !== undefined;
  });
