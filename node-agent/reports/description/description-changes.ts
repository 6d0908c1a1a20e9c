// Reports changes of the node's description. Listening programs and small routes of the host change without a notification,
// so the description is compared with the last one every minute.
//
// Without a free file descriptor, for example, the system can't be described. The errors of the agent's components are
// then reported with the last known description. Otherwise the managers would not learn of this condition.
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Supervisor } from "#base/supervisor.ts";
import type { SystemDescription } from "#node-agent/reports/description/describe-node.ts";
import type { NodeDescription } from "#proto/gen/types.ts";

const PERIOD_MS = 60_000;
/**
 * After a description, the next one waits for this many times as long as it took. With 1,000 containers that can be some
 * hundred milliseconds, in which the agent does nothing else, and each of them may create a volume.
 */
const PAUSE = 4;
/** Commands wait for the confirmation of a description. A leader that has lost its quorum can't give one. */
const CONFIRMATION_MS = 10_000;

export type DescriptionChanges = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly supervisor: Pick<Supervisor, "errors">;
  readonly describe: () => SystemDescription;
  /** Called when the node may differ from its last description. Resolves when the managers have the new one. */
  readonly onChange: () => Promise<void> | undefined;
};

/** Starts the periodic check. Get all descriptions from the result, so that it knows the last one. */
export const watchDescription = ({ clock, logger, supervisor, describe, onChange }: DescriptionChanges) => {
  let system: SystemDescription | undefined;
  let last: NodeDescription | undefined;
  let cancel = (): void => {};
  let pausedUntil = 0;
  /** For the changes since the last description. */
  let reported: Promise<void> | undefined;
  const current = (): NodeDescription => {
    const began = clock.monotonic();
    try {
      system = describe();
    } catch (error) {
      // The session fails with this error, whose message may not name the node's description.
      if (system === undefined)
        throw new TswarmError("internal", `failed to describe the node: ${TswarmError.from(error).message}`, {
          cause: error,
        });
      logger.warn("failed to describe the node", { error });
    } finally {
      const now = clock.monotonic();
      pausedUntil = now + PAUSE * (now - began);
    }
    return { ...system, componentErrors: [...supervisor.errors()] };
  };
  const check = (): void => {
    cancel = clock.after(PERIOD_MS, check);
    try {
      if (last !== undefined && !isDeepStrictEqual(current(), last)) void onChange();
    } catch (error) {
      logger.warn("failed to describe the node", { error });
    }
  };
  cancel = clock.after(PERIOD_MS, check);
  return {
    description: (): NodeDescription => (last = current()),
    /**
     * Must be called when something has changed that the agent knows of. Many changes in a row are reported together. Resolves
     * when the managers know of it, or can't be told in time.
     */
    changed: (): Promise<void> =>
      (reported ??= new Promise((resolve) => {
        clock.after(Math.max(pausedUntil - clock.monotonic(), 0), () => {
          reported = undefined;
          const stopWaiting = clock.after(CONFIRMATION_MS, resolve);
          void Promise.resolve(onChange()).then(stopWaiting).then(resolve);
        });
      })),
    /** Returns the last description, which is up to a minute old. Much faster than `description`. */
    latest: (): NodeDescription => last ?? current(),
    stop: () => cancel(),
  };
};
