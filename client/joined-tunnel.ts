import { fieldError } from "#base/errors.ts";
import type { JoinResponse } from "#proto/gen/node.ts";

/** Throws `unavailable` if a node has joined, but its tunnel does not work. It never falls back to plain text. */
export const checkJoinedTunnel = ({ tunnelError }: JoinResponse): void => {
  const remedy = "The node keeps trying, and gets no tasks until it succeeds";
  if (tunnelError) throw fieldError("unavailable", "tunnel", tunnelError, remedy);
};
