import { type Change, type Opening, openingWarnings } from "#control-plane/orchestrator/rollout/openings.ts";
import type { RpcContext } from "#proto/rpc/server.ts";
import { limitsOf } from "./limits.ts";

/** The warnings for the caller. They name the policies of others only if it may see them. */
export const warningsFor = (call: RpcContext, change: Change, openings: readonly Opening[]): string[] => {
  const sees = (stack: string): boolean => call.peer?.role !== "worker" && (limitsOf(call)?.hasStack(stack) ?? true);
  const shown = openings.map((one) => (one.inFull && sees(one.inFull.stack) ? { ...one, what: one.inFull.what } : one));
  return openingWarnings(change, shown);
};
