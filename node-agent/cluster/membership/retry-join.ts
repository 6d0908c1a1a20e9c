// Retries a join while the hosts are not ready for it. Right after the host's link has come up, routes and the MAC addresses of
// neighbours are still missing. Managers on very busy hosts lose connections, or their leadership.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { isLostConnection } from "#proto/rpc/lost-connection.ts";
import { isWithoutRoute } from "#proto/rpc/status.ts";

const PAUSE_MS = 500;

/** An error that may disappear by itself, and how long that may take. */
export type Obstacle = { readonly is: (error: TswarmError) => boolean; readonly limitMs: number };

export const NO_ROUTE: Obstacle = { is: isWithoutRoute, limitMs: 10_000 };
/** Only for requests to a host that is known to be a manager. At a wrong address, users must learn of it at once. */
export const BUSY_MANAGER: Obstacle = {
  is: (error) => isLostConnection(error) || error.code === "unknown_outcome",
  limitMs: 60_000,
};

/** Repeats `attempt` while it fails because of the obstacle. Rejects immediately on other errors. */
export const retryJoin = async <T>(
  clock: Clock,
  logger: Logger,
  { is, limitMs }: Obstacle,
  attempt: () => Promise<T>,
): Promise<T> => {
  const since = clock.monotonic();
  for (;;) {
    try {
      return await attempt();
    } catch (thrown) {
      const error = TswarmError.from(thrown);
      if (!is(error) || clock.monotonic() - since >= limitMs) throw error;
      logger.warn("failed to join, retrying", { reason: error.message });
      await new Promise<void>((resolve) => clock.after(PAUSE_MS, resolve));
    }
  }
};
