// Repeats calls and reopens streams that have failed for a passing reason, such as a change of the leader.
import { TswarmError } from "#base/errors.ts";
import { type Connection, type Control, type RetryPolicy, realTime } from "#client/connection.ts";
import { isLostConnection } from "#proto/rpc/lost-connection.ts";

const PAUSE_MS = 200;
/** The managers elect another leader within a second, unless they are very busy. */
export const ELECTION_MS = 10_000;
/** A cluster that has no quorum for this long does not recover without its operator. */
const GIVE_UP_MS = 30_000;

/** Waits before the next attempt. Throws `error` if it is permanent, or if the failures have lasted too long. */
const pause = async (
  policy: RetryPolicy,
  error: unknown,
  failingSince: number,
  signal?: AbortSignal,
): Promise<void> => {
  const { retryMs = GIVE_UP_MS, isTransient = ({ retryable }) => retryable } = policy;
  if (!(error instanceof TswarmError && isTransient(error)) || policy.monotonic() - failingSince >= retryMs)
    throw error;
  await policy.sleep(PAUSE_MS, signal);
  // A lost connection may turn out to be the client's own.
  if (!isTransient(error)) throw error;
};

/** Repeats a call until it succeeds. The time of the policy includes that of the first attempt. */
export const retried = async <T>(policy: RetryPolicy, call: () => Promise<T>): Promise<T> => {
  for (const began = policy.monotonic(); ;)
    try {
      return await call();
    } catch (error) {
      await pause(policy, error, began);
    }
};

/**
 * Repeats a request that failed because the manager no longer leads. Such a request has changed nothing, or can be
 * repeated, such as the removal of a stack.
 * @param isRepeatable whether it may also be repeated after the connection to the leader was lost, with an unknown outcome
 */
export const untilLeaderAnswers = <T>(request: () => Promise<T>, isRepeatable: () => boolean): Promise<T> => {
  const isTransient = (error: TswarmError): boolean =>
    error.code === "not_leader" || (isLostConnection(error) && isRepeatable());
  return retried({ ...realTime, retryMs: ELECTION_MS, isTransient }, request);
};

/**
 * Yields the messages of a stream, and opens it again after a failure. Ends with the stream, or when `signal` is aborted. Reads
 * only as fast as its caller does.
 */
export async function* acrossLeaders<T>(
  connection: Connection,
  signal: AbortSignal | undefined,
  open: (control: Control) => AsyncIterable<T>,
): AsyncGenerator<T> {
  let failingSince: number | undefined;
  while (!signal?.aborted)
    try {
      for await (const message of open(await connection.control())) {
        failingSince = undefined;
        yield message;
      }
      return;
    } catch (error) {
      failingSince ??= connection.monotonic();
      if (!signal?.aborted) await pause(connection, error, failingSince, signal);
    }
}

/** The error for a stream that should have no end. */
export const streamEnded = (what: string): TswarmError =>
  new TswarmError("unavailable", `the managers ended the stream of ${what}`);

/**
 * Each failed attempt means that another update succeeded. Many failures in a row only show that the object is busy.
 */
const ATTEMPTS = 100;

/**
 * Updates an object with optimistic concurrency control.
 * @param change reads the object and writes it with the version that it read. It is called again if the object was
 * updated in between.
 */
export const retryConflicts = async <T>(change: () => Promise<T>): Promise<T> => {
  for (let attempt = 1; ; attempt++)
    try {
      return await change();
    } catch (error) {
      if (!(error instanceof TswarmError && error.code === "stale_version") || attempt === ATTEMPTS) throw error;
    }
};
