// Authorisation: guards for `addService` that decide who may call a service. Authentication is in
// nodes/identity/present-peer.ts.
import { fieldError } from "#base/errors.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { isManager, isReady } from "#proto/model/node.ts";
import { nodeName, nodeNameOr } from "#proto/model/object-names.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

type Guard = (method: string, context: Pick<RpcContext, "peer">) => void;

/** Allows managers and workers. Throws `unauthenticated` for callers without a certificate. */
export const nodesOnly: Guard = (_method, { peer }) => {
  if (peer === undefined)
    throw fieldError(
      "unauthenticated",
      "certificate",
      "the caller has no valid certificate of this cluster",
      "Join the cluster with a token (tsctl cluster join-token)",
    );
};

/** Users of a worker can't look up the managers, so the error names up to this many of them. */
const MOST_NAMED = 5;

const managersOf = (state: ReadTx): string => {
  const managers = [...state.all("node")].filter((node) => isManager(node) && isReady(node));
  return managers
    .slice(0, MOST_NAMED)
    .map((node) => `${nodeName(node)} (${node.status?.addr})`)
    .join(" or ");
};

/**
 * Allows managers, and workers for the methods `forWorkers`. Throws `forbidden` for other workers, with the addresses of
 * managers.
 */
export const managersOnly =
  (state: ReadTx, forWorkers: readonly string[] = []): Guard =>
  (method, context) => {
    nodesOnly(method, context);
    const { role, nodeId } = context.peer!;
    if (role === "manager" || forWorkers.includes(method)) return;
    throw fieldError(
      "forbidden",
      "node",
      `${nodeNameOr(state.get("node", nodeId), nodeId)} is a worker, and only managers can run this command`,
      `Run the command on ${managersOf(state) || "a manager"}`,
    );
  };
