// The recent events of the cluster. Each manager derives them from the commands that it applies, so they are still there
// after a change of leader. Unlike the history of the state (state/history.ts), which a large deployment fills within
// seconds, this log keeps what matters for hours or days.
import { type Logger, silentLogger } from "#base/log.ts";
import { migrateEvent } from "#control-plane/state/migrations/recorded-events.ts";
import type { EventRecord, ReadTx, RecordedEvent, State, StateBatch } from "#control-plane/state/types.ts";
import type { Event } from "#proto/gen/control.ts";
import { eventsOf } from "./events-of.ts";
import { EVENT_KINDS } from "./kinds.ts";

/** At least this many recent events are kept, and at most twice as many. */
export const KEPT_EVENTS = 10_000;

export type EventLog = {
  /** The events after this version, oldest first. */
  after(version: number): readonly RecordedEvent[];
  /** Events up to this position may be missing. */
  readonly missingUntil: EventRecord["missingUntil"];
  /** All recorded events, for a snapshot. */
  record(): EventRecord;
  /** Calls back when there are new events. The returned function removes the callback. */
  watch(callback: () => void): () => void;
};

const ROUTINE: ReadonlySet<string> = new Set(
  Object.values(EVENT_KINDS).flatMap((kinds) => kinds.filter((kind) => kind.isRoutine).map(({ action }) => action)),
);

/** The events that happened to the same object again later, for the same reason. */
const repeatedEvents = (recorded: readonly RecordedEvent[]): ReadonlySet<RecordedEvent> => {
  const later = new Set<string>();
  return new Set(
    recorded.toReversed().filter(({ event: { type, action, name, reason } }) => {
      const key = JSON.stringify([type, action, name, reason]);
      const isRepeated = later.has(key);
      later.add(key);
      return isRepeated;
    }),
  );
};

/** The events of the batch, undefined if they can't be described. Clients are told then that events are missing. */
const describedEvents = (state: ReadTx, batch: StateBatch, logger: Logger): Event[] | undefined => {
  try {
    return eventsOf(state, batch);
  } catch (error) {
    logger.error("failed to describe the events of a command", { index: batch.index, error });
    return undefined;
  }
};

/**
 * The log begins with the next command that `state` applies, or with the record in a snapshot that is restored. Errors
 * are logged, because all managers apply the same commands: one that is thrown here would end all of them.
 */
export const createEventLog = (state: ReadTx & Pick<State, "watch">, logger: Logger = silentLogger): EventLog => {
  const callbacks = new Set<() => void>();
  let recorded: RecordedEvent[] = [];
  let missingUntil: EventRecord["missingUntil"] = { version: 0, at: 0 };

  /**
   * Drops the oldest events: first those that matter little, so that neither a large deployment nor a task that fails
   * again and again displaces all others.
   */
  const trim = (): void => {
    let excess = recorded.length - KEPT_EVENTS;
    let last: RecordedEvent | undefined;
    const repeated = repeatedEvents(recorded.filter(({ event }) => !ROUTINE.has(event.action)));
    const drop = (isDroppable: (entry: RecordedEvent) => boolean): void => {
      recorded = recorded.filter((entry) => {
        if (excess === 0 || !isDroppable(entry)) return true;
        excess--;
        if (last === undefined || last.version < entry.version) last = entry;
        return false;
      });
    };
    drop((entry) => ROUTINE.has(entry.event.action) || repeated.has(entry));
    drop(() => true);
    if (last !== undefined && last.version > missingUntil.version)
      missingUntil = { version: last.version, at: last.event.at };
  };

  state.watch((batch) => {
    if (batch.restored) {
      recorded = (batch.record?.recorded ?? []).map((entry) => ({ ...entry, event: migrateEvent(entry.event) }));
      missingUntil = batch.record?.missingUntil ?? { version: batch.index, at: batch.time };
      return;
    }
    const events = describedEvents(state, batch, logger);
    if (events === undefined) missingUntil = { version: batch.index, at: batch.time };
    if (events === undefined || events.length === 0) return;
    for (const [ordinal, event] of events.entries()) recorded.push({ version: batch.index, ordinal, event });
    if (recorded.length > 2 * KEPT_EVENTS) trim();
    for (const callback of [...callbacks]) callback();
  });

  return {
    after: (version) => recorded.slice(recorded.findLastIndex((entry) => entry.version <= version) + 1),
    get missingUntil() {
      return missingUntil;
    },
    record: () => ({ recorded: [...recorded], missingUntil }),
    watch(callback) {
      callbacks.add(callback);
      return () => callbacks.delete(callback);
    },
  };
};
