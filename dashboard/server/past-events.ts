// Older events than those of the stream, for whoever pages back.

import { connectionTo } from "#client/connection.ts";
import { ELECTION_MS } from "#client/retry.ts";
import { readEvents } from "#client/streams.ts";
import { type EventSelection, type PastEvents, pageOf } from "#dashboard/model/events.ts";
import type { EventRecord } from "#diagnosis/records/records.ts";
import { eventRecord } from "#diagnosis/records/records-of.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";

/** The managers send the oldest events first. So a short time before the page's end is read, and a longer one if it has too few. */
const FIRST_SPAN_MS = 3_600_000;
const GROWTH = 8;

/**
 * Reads the newest selected events up to a time.
 * @param until ms; 0: now
 */
export const readPastEvents = async (
  cluster: Pick<Cluster, "control" | "now">,
  until: number,
  selection: EventSelection,
  signal: AbortSignal,
): Promise<PastEvents> => {
  const connection = connectionTo(await cluster.control(), ELECTION_MS);
  const end = Math.min(until || Number.POSITIVE_INFINITY, cluster.now());
  for (let span = FIRST_SPAN_MS; ; span *= GROWTH) {
    const since = Math.max(0, end - span);
    const request = { filters: [], since, until: end, follow: false };
    const found: EventRecord[] = [];
    let missingBefore = 0;
    for await (const response of readEvents(connection, request, signal)) {
      for (const event of response.events) found.push(eventRecord(event));
      missingBefore = Math.max(missingBefore, response.missingBefore);
    }
    const page = pageOf(found.reverse(), selection);
    if (page.next > 0 || since === 0) return { ...page, missingBefore };
  }
};
