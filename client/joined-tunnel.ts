import { fieldError } from "#base/errors.ts";
import type { JoinResponse } from "#proto/gen/node.ts";
import { closedOverlays } from "#proto/model/closed-overlays.ts";

/** Throws if a node has joined, but its tunnel does not work, or a firewall drops its overlays. It never falls back to plain text. */
export const checkJoinedTunnel = ({ tunnelError, overlayTests = [] }: JoinResponse): void => {
  const remedy = "The node keeps trying, and gets no tasks until it succeeds";
  if (tunnelError) throw fieldError("unavailable", "tunnel", tunnelError, remedy);
  const closed = closedOverlays(overlayTests);
  if (closed) throw fieldError("conflict", "node", `it has joined, but ${closed.reason}`, closed.remedy);
};
