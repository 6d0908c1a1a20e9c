// The signals that end the agent.
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";

/** The service manager's limit is much longer, because it must leave time for the containers. */
const STOP_LIMIT_MS = 30_000;

/** SIGTERM and SIGINT end only the agent. SIGPWR says that the host shuts down, and stops the containers first. */
export const stopOnSignals = (
  clock: Clock,
  logger: Logger,
  stopContainers: () => Promise<void>,
  stopAgent: () => Promise<void>,
): void => {
  let isEnding = false;
  const end = async (isShutdown: boolean): Promise<void> => {
    if (isEnding) return;
    isEnding = true;
    if (isShutdown) await stopContainers().catch((error) => logger.error("failed to stop containers", { error }));
    clock.after(STOP_LIMIT_MS, () => {
      logger.error("agent did not stop in time");
      process.exit(1);
    });
    await stopAgent();
    process.exit(0);
  };
  for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => void end(false));
  process.on("SIGPWR", () => void end(true));
};
