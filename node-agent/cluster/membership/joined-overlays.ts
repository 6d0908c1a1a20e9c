import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";

const RETRY_MS = 50;
const SESSION_MS = 20_000;

/**
 * Has the leader test the firewalls for a node that has just joined, as soon as that has a session. Returns the answers that have
 * arrived. The join stands without them, because a leader of 0.4.0 lacks the call.
 */
export const testJoinedOverlays = async (
  ask: () => AsyncIterable<DoctorResponse>,
  { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
): Promise<DoctorResponse[]> => {
  const answers: DoctorResponse[] = [];
  const deadline = clock.monotonic() + SESSION_MS;
  for (;;) {
    try {
      for await (const answer of ask()) answers.push(answer);
      return answers;
    } catch (error) {
      const isEarly = ["unavailable", "not_leader"].includes(TswarmError.from(error).code);
      if (answers.length > 0 || !isEarly || clock.monotonic() >= deadline) {
        logger.warn("failed to test whether firewalls drop the overlays", { error });
        return answers;
      }
    }
    await new Promise<void>((resolve) => clock.after(RETRY_MS, resolve));
  }
};
