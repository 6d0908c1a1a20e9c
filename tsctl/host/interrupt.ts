import { TswarmError } from "#base/errors.ts";
import type { Cli, RemoteHost } from "#tsctl/cli.ts";

/** Returns the result of `work` on a host. Rejects with `cancelled` at Ctrl-C, which does not end programs on the host. */
export const untilInterrupted = async <T>(cli: Cli, remote: RemoteHost, work: Promise<T>): Promise<T> => {
  const signal = cli.interrupt();
  const interrupted = new Promise<never>((_, reject) => {
    const message = `interrupted. What has begun continues on ${remote.name}. It is safe to repeat the command.`;
    const end = (): void => reject(new TswarmError("cancelled", message));
    if (signal.aborted) end();
    else signal.addEventListener("abort", end, { once: true });
  });
  return Promise.race([work, interrupted]);
};
