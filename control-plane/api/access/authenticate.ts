// Finds the user of a token, limits guessing, and ends the calls of users who have lost their rights.
import type { Clock } from "#base/clock.ts";
import { fieldError, TswarmError } from "#base/errors.ts";
import { createBudgets } from "#base/flow-control/budgets.ts";
import { credentialOf } from "#base/node/credential.ts";
import { sameData } from "#base/same-data.ts";
import { sleepWith } from "#base/sleep.ts";
import { trustedDigests } from "#control-plane/nodes/identity/issuing-ca.ts";
import { callerAddress, networkOf } from "#control-plane/state/reports/node-report.ts";
import type { ReadTx, State } from "#control-plane/state/types.ts";
import type { ReplicatedState } from "#control-plane/store/replicated-state.ts";
import type { User } from "#proto/gen/types.ts";
import { coded } from "#proto/model/reasons.ts";
import { isExpired, userName } from "#proto/model/user.ts";

/** One address can try `burst` wrong tokens at once, and then one per `everyMs`. */
export const GUESSES = { burst: 10, everyMs: 1_000, longestWaitMs: 5_000 } as const;

/** The longest time of a timer in Node.js. */
const MAX_TIMER_MS = 2 ** 31 - 1;

const unknownToken = (): TswarmError =>
  fieldError("unauthenticated", "token", "no user has it", "It may have been replaced. Ask an admin for a new one");

/** Throws `unauthenticated`. */
export const presentUser = (state: ReadTx, credential: string, now: number): User => {
  const user = state.userByCredential(credential);
  if (user === undefined) throw unknownToken();
  const { caDigest } = user.token!;
  const isOfFormerCa = caDigest !== "" && !trustedDigests(state.cluster()!).includes(caDigest);
  if (!isExpired(user, now) && !isOfFormerCa) return user;
  const end = isOfFormerCa ? "ended with the former CA" : `expired at ${new Date(user.expiresAt).toISOString()}`;
  throw fieldError(
    "unauthenticated",
    "token",
    `that of user ${userName(user)} has ${end}`,
    `An admin can make a new one: tsctl user rotate ${userName(user)}`,
  );
};

/** Like `presentUser`. A certificate is no secret, so it never counts as a token. */
export const userOfToken = (state: ReadTx, token: string, now: number): User => {
  const user = presentUser(state, credentialOf(token), now);
  if (user.hasCertificate) throw unknownToken();
  return user;
};

/** A host may have all addresses of a /64. */
const guesserOf = (connection: string): string => {
  const address = callerAddress(connection);
  return address.includes(":") ? networkOf(connection) : address;
};

export type TokenCheck = {
  /** Whether the client has presented the token of this user on this connection before. */
  isKnown(connection: string, user: string): boolean;
  onKnown(connection: string, user: string): void;
};

/**
 * Returns a function that resolves with the user of a token. After many wrong tokens, right ones from the same address wait
 * too, because a quick answer would tell them apart. Nodes and their joins use no tokens of users, so they never wait.
 */
export const createAuthenticator = (
  { state, barrier }: Pick<ReplicatedState, "state" | "barrier">,
  clock: Clock,
  connections: TokenCheck,
): ((token: string, connection: string) => Promise<User>) => {
  const budgets = createBudgets(clock, GUESSES.burst * GUESSES.everyMs);
  const sleep = sleepWith(clock);
  return async (token, connection) => {
    const guesser = guesserOf(connection);
    const known = state.userByCredential(credentialOf(token));
    const isWrong = known === undefined;
    const waitMs = budgets.waitMs(guesser);
    // Otherwise a viewer could guess without a limit.
    const isExempt = !isWrong && connections.isKnown(connection, userName(known));
    if (waitMs > GUESSES.longestWaitMs && !isExempt)
      throw fieldError(
        "unauthenticated",
        "token",
        "too many wrong ones have come from this address",
        "Try again later",
      );
    if (isWrong) budgets.spend(guesser, GUESSES.everyMs);
    if (waitMs > 0 && !isExempt) await sleep(waitMs);
    // The user may have been created a moment ago, through another manager.
    if (isWrong) await barrier();
    const user = userOfToken(state, token, clock.now());
    connections.onKnown(connection, userName(user));
    return user;
  };
};

/** Calls `end` when the user is removed or changed, or its token expires. The returned function stops that. */
export const followUser = (
  state: ReadTx & Pick<State, "watch">,
  clock: Clock,
  user: User,
  end: (reason: TswarmError) => void,
): (() => void) => {
  const review = (): void => {
    try {
      if (sameData(presentUser(state, user.token!.credential, clock.now()), user)) return;
      // Clients continue their streams, with the new rights.
      end(new TswarmError("unavailable", coded("rights_changed", { user: userName(user) })));
    } catch (error) {
      end(TswarmError.from(error));
    }
  };
  let cancel = (): void => {};
  const awaitExpiry = (): void => {
    const leftMs = user.expiresAt - clock.now();
    if (leftMs > 0) cancel = clock.after(Math.min(leftMs, MAX_TIMER_MS), awaitExpiry);
    else review();
  };
  if (user.expiresAt !== 0) awaitExpiry();
  const stop = state.watch(({ events, restored }) => {
    if (restored || events.some(({ table }) => table === "user" || table === "cluster")) review();
  });
  return () => {
    cancel();
    stop();
  };
};
