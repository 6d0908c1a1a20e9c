// Streams the events of the cluster to clients.
import { createOutbox } from "#base/flow-control/outbox.ts";
import type { EventLog } from "#control-plane/store/events/event-log.ts";
import { eventFilter } from "#control-plane/store/events/filter.ts";
import type { EventsRequest, EventsResponse } from "#proto/gen/control.ts";
import type { RpcContext } from "#proto/rpc/server.ts";

/** About this many events are in one message. The events of one command are never split. */
const EVENTS_PER_MESSAGE = 1_000;

/**
 * Yields the recorded events that match the request, and with `follow` also new ones. A message is created only when the
 * client has read the one before, so slow clients need no memory. A client that was disconnected continues with the
 * version of its last message, also on another manager. Throws `invalid` for wrong filters.
 */
export async function* streamEvents(
  log: EventLog,
  { filters, since, until, follow, after }: EventsRequest,
  { signal }: Pick<RpcContext, "signal">,
): AsyncGenerator<EventsResponse> {
  const matches = eventFilter(filters);
  const outbox = createOutbox<EventsResponse>();
  let version = after ?? 0;
  /** The client knows that events up to this version may be missing. */
  let reported = 0;

  /** The next events. Undefined if none of the new ones match. */
  const next = (): EventsResponse | undefined => {
    const { missingUntil } = log;
    const isMissing = Math.max(version, reported) < missingUntil.version && since < missingUntil.at;
    reported = missingUntil.version;
    const recorded = log.after(version);
    const found = recorded.filter(
      ({ event }) => event.at >= since && (until === 0 || event.at <= until) && matches(event),
    );
    const last = found[EVENTS_PER_MESSAGE - 1]?.version;
    const sent = last === undefined ? found : found.filter((entry) => entry.version <= last);
    const isLast = sent.length === found.length;
    // Kept events can be older than dropped ones, so only the last message may skip to the end of the dropped ones.
    version = isLast ? Math.max(version, missingUntil.version, recorded.at(-1)?.version ?? 0) : last!;
    if (!isLast) outbox.put("events", next);
    else if (!follow) outbox.end();
    if (sent.length === 0 && !isMissing) return undefined;
    return { version, events: sent.map(({ event }) => event), missingBefore: isMissing ? missingUntil.at : 0 };
  };

  const stop = follow ? log.watch(() => outbox.put("events", next)) : () => {};
  outbox.put("events", next);
  if (signal.aborted) outbox.end();
  signal.addEventListener("abort", () => outbox.end(), { once: true });
  try {
    yield* outbox;
  } finally {
    stop();
  }
}
