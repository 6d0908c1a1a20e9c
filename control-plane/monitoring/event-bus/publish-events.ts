// Publishes the recorded events on a bus, in order and each one once. The bus itself knows the last event that it has
// stored, so the managers need not remember it: after an outage or a change of leader, publishing continues there.

import type { RecordedEvent } from "#control-plane/state/types.ts";
import type { EventLog } from "#control-plane/store/events/event-log.ts";
import { type BusCluster, type BusMessage, busMessage, type EventId, isAfter } from "./cloud-event.ts";

/** The last message that the bus has stored. `id` is undefined if the message itself was deleted since. */
export type Stored = { readonly id: EventId | undefined; readonly at: number };

export type BusConnection = {
  /** Undefined if nothing was ever stored, and "nothing is stored" if the bus only passes messages on. */
  lastStored(): Promise<Stored | undefined | "nothing is stored">;
  /**
   * Resolves when the bus has the message. Rejects if `previous` is not the last message that it has stored, so a
   * message that is lost takes all later ones with it.
   */
  publish(message: BusMessage, previous: string | undefined): Promise<void>;
  /** Publishes a message that is not stored. Resolves with whether there are subscribers. */
  offer(message: BusMessage): Promise<boolean>;
  /** The size of the largest message that the bus accepts. */
  readonly maxBytes: number;
  /** Why the bus has dropped the latest event although `publish` has resolved, or "". Only if nothing is stored. */
  refusal(): string;
  /** Resolves when the connection has ended. */
  readonly closed: Promise<unknown>;
  close(): Promise<void>;
};

/** The number of messages that are on the way to the bus at a time. */
const WINDOW = 100;

const START: EventId = { version: 0, ordinal: 0 };

/** The last event that need not be published. */
const positionOf = (last: Awaited<ReturnType<BusConnection["lastStored"]>>, log: EventLog): EventId => {
  if (last === undefined) return START;
  if (last === "nothing is stored") return log.after(0).at(-1) ?? START;
  return last.id ?? log.after(0).findLast(({ event }) => event.at <= last.at) ?? START;
};

const eventsAfter = (log: EventLog, position: EventId): readonly RecordedEvent[] =>
  log.after(position.version - 1).filter((entry) => isAfter(entry, position));

export type Publishing = {
  readonly cluster: BusCluster;
  readonly log: EventLog;
  readonly signal: AbortSignal;
  /** Called with the number of events that the bus doesn't have yet. */
  readonly onWaiting: (events: number) => void;
};

/** Runs until the signal is aborted. Rejects when the connection is lost, or a message can't be published. */
export const publishEvents = async (
  bus: BusConnection,
  { cluster, log, signal, onWaiting }: Publishing,
): Promise<void> => {
  let wake = (): void => {};
  const unwatch = log.watch(() => wake());
  signal.addEventListener("abort", () => wake(), { once: true });
  const closed = bus.closed.then(() => {
    throw new Error("the connection was closed");
  });

  const publishAll = async (): Promise<void> => {
    let position = positionOf(await bus.lastStored(), log);
    let previous: string | undefined;
    while (!signal.aborted) {
      const waiting = eventsAfter(log, position);
      onWaiting(waiting.length);
      if (waiting.length === 0) await new Promise<void>((resolve) => (wake = resolve));
      const messages = waiting.slice(0, WINDOW).map((entry) => busMessage(cluster, entry));
      await Promise.all(messages.map((message, i) => bus.publish(message, messages[i - 1]?.id ?? previous)));
      previous = messages.at(-1)?.id ?? previous;
      position = waiting[messages.length - 1] ?? position;
    }
  };

  try {
    await Promise.race([publishAll(), closed]);
  } finally {
    unwatch();
  }
};
