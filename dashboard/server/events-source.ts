import { connectionTo } from "#client/connection.ts";
import { readEvents } from "#client/streams.ts";
import { excessEvents, RECENT_MS } from "#dashboard/model/events.ts";
import { eventRecord } from "#diagnosis/records/records-of.ts";
import type { Source } from "#diagnosis/sources/sources.ts";

/** What happened in the last hour, and what happens now. */
export const eventsSource: Source = {
  name: "events",
  read: async ({ cluster, feed, signal, isCurrent }) => {
    const connection = connectionTo(await cluster.control(), 0);
    const request = { filters: [], since: cluster.now() - RECENT_MS, until: 0, follow: true };
    let isFirst = true;
    for await (const { version, events } of readEvents(connection, request, signal)) {
      // After an interruption, the same events come again with other keys.
      if (isFirst) feed.retain("event", new Set());
      isFirst = false;
      for (const [i, event] of events.entries()) feed.put("event", `${version}.${i}`, eventRecord(event));
      for (const key of excessEvents(feed.all("event"), cluster.now())) feed.put("event", key, null);
      isCurrent();
    }
  },
};
