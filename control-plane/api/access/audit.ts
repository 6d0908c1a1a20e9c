// Records what users have done or tried, if no change of the state shows it.
import type { Clock } from "#base/clock.ts";
import type { TswarmError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import type { Logger } from "#base/log.ts";
import { authorOf } from "#control-plane/api/control/handlers/state-access.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import { Event } from "#proto/gen/control.ts";
import type { User } from "#proto/gen/types.ts";
import { userName, withoutTokens } from "#proto/model/user.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** Each event is an entry of the log, and displaces an older event. Further refusals of a user are only counted. */
export const REFUSAL_EVENTS = { burst: 30, everyMs: 10_000 } as const;

const MAX_REASON = 400;

export type Audit = {
  /** Resolves when the event is stored. */
  note(call: RpcContext, user: User, action: string, reason: string): Promise<void>;
  refused(call: RpcContext, user: User, method: string, error: TswarmError): Promise<void>;
};

/** @param record stores an event through the leader */
export const createAudit = (
  state: ReadTx,
  record: (event: Event) => Promise<unknown>,
  clock: Clock,
  logger: Logger,
): Audit => {
  const budgets = createBudgets(clock, REFUSAL_EVENTS.burst * REFUSAL_EVENTS.everyMs);
  /** By user id. */
  const omitted = new Map<string, number>();
  const note: Audit["note"] = async (call, user, action, text) => {
    const name = userName(user);
    const reason = withoutTokens(text).slice(0, MAX_REASON);
    await record(
      Event.fromPartial({ type: "user", action, id: user.id, name, reason, user: name, author: authorOf(state, call) }),
    );
  };
  return {
    note,
    async refused(call, user, method, { issues, message }) {
      const before = omitted.get(user.id) ?? 0;
      if (budgets.waitMs(user.id) > 0) return void omitted.set(user.id, before + 1);
      budgets.spend(user.id, REFUSAL_EVENTS.everyMs);
      omitted.delete(user.id);
      const causes = issues.map(({ field, reason }) => `${field}: ${reason}`).join("; ") || message;
      const reason = `${method}${before > 0 ? `, after ${before} unrecorded refusals` : ""}: ${causes}`;
      await note(call, user, "refuse", reason).catch((error) =>
        logger.warn("failed to record a refused call", { user: userName(user), method, error }),
      );
    },
  };
};
