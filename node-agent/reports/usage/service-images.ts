// Asks the leader which images services need. The node view only has the tasks of this node.
import { fieldError, TswarmError } from "#base/errors.ts";
import { dispatcherOf, type Membership } from "#node-agent/cluster/membership/current-membership.ts";
import type { ServiceImages } from "#proto/gen/dispatcher.ts";

const DEADLINE_MS = 30_000;

/**
 * Returns those of the digests that services need, and those that other nodes keep. Throws `unavailable` if this node has a
 * cluster, but no leader answers.
 */
export const findServiceImages = async (
  node: Pick<Membership, "info" | "session">,
  digests: string[],
): Promise<ServiceImages> => {
  if (node.info().state === "inactive") return { digests: [], keptElsewhere: [] };
  try {
    return await dispatcherOf(node).findServiceImages({ digests, keptElsewhere: [] }, { deadlineMs: DEADLINE_MS });
  } catch (error) {
    const reason = `it is unknown which of them services need: ${TswarmError.from(error).message}`;
    throw fieldError("unavailable", "images", reason, "Try again, or remove single images with `tsctl image rm`");
  }
};
