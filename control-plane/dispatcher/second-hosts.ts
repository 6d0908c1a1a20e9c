// Keeps a second host from using the identity of a node, which happens when a disk was copied.
import { fieldError } from "#base/errors.ts";
import type { Session } from "#control-plane/dispatcher/session.ts";
import type { Refusals } from "#control-plane/identity/refusals.ts";
import type { SessionStart } from "#proto/gen/dispatcher.ts";

/** The host of "host:port". */
const hostOf = (address: string): string => address.replace(/:\d+$/, "");

/**
 * Refuses a second host with the identity of a connected node. The two would end each other's sessions and stop each
 * other's containers. A node whose address has changed can connect at once if it knows the id of its old session, and
 * otherwise after that has missed its heartbeats.
 */
export const refuseSecondHost = (
  refusals: Pick<Refusals, "note">,
  present: Session | undefined,
  address: string,
  { formerSessionId }: SessionStart,
): void => {
  if (present === undefined || present.id === formerSessionId || hostOf(present.address) === hostOf(address)) return;
  refusals.note(present.nodeId, address, `it has the same identity as the node at ${hostOf(present.address)}`);
  throw fieldError(
    "conflict",
    "node",
    `it is already connected from ${hostOf(present.address)}`,
    "If this host's disk is a copy, run `tsctl cluster leave --force` here, then join again",
  );
};
