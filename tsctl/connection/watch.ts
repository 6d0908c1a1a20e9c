// Follows objects over the watch stream: loads the current state, then applies events. After an interruption, such as a
// change of the leader, the stream continues after the last received event.
import { TswarmError } from "#base/errors.ts";
import type { Control } from "#client/connection.ts";
import type { WatchEvent, WatchSelector } from "#proto/gen/control.ts";
import type { Cli } from "#tsctl/cli.ts";
import { createRetry } from "#tsctl/connection/retry.ts";

export type Follower = {
  /** Loads the current state. Later events may repeat changes that are already in it. */
  load(): Promise<void>;
  event(event: WatchEvent): void;
  /** Called after each batch of events. Returns true to end the watch. */
  settled(): boolean;
};

/**
 * Calls `read` until it resolves. If it fails with a retryable error, such as a change of the leader, it is called
 * again.
 * @param read opens a stream and calls `alive` for each message
 */
export const acrossLeaders = async (
  cli: Cli,
  signal: AbortSignal,
  read: (control: Control, alive: () => void) => Promise<void>,
): Promise<void> => {
  const retry = createRetry(cli, signal);
  for (;;) {
    try {
      return await read(await cli.control(), () => retry.succeeded());
    } catch (error) {
      if (signal.aborted) return;
      await retry.after(error);
    }
  }
};

/** Follows the selected objects until `follower.settled` returns true or `signal` is aborted. */
export const follow = async (
  cli: Cli,
  selectors: WatchSelector[],
  follower: Follower,
  signal: AbortSignal,
): Promise<void> => {
  let since: number | undefined;
  await acrossLeaders(cli, signal, async (control, alive) => {
    for await (const { version, events, snapshot } of control.watch({ selectors, since }, { signal })) {
      alive();
      // The stream was interrupted for so long that the manager no longer has the events. It sends a snapshot in parts.
      // Skip these and load the state after them.
      if (snapshot) {
        since = undefined;
        continue;
      }
      // Load the state after the first message. Everything that changes later arrives as an event.
      if (since === undefined) await follower.load();
      since = version;
      for (const event of events) follower.event(event);
      if (follower.settled()) return;
    }
    throw new TswarmError("unavailable", "the watch ended");
  });
};
