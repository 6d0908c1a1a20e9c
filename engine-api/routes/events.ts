// `docker events`: those of this node, and those of the cluster.

import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { readEvents } from "#client/streams.ts";
import { filtersOf } from "#engine-api/http/query.ts";
import { type Answer, type Api, type Call, managersOf, type Route } from "#engine-api/http/route.ts";
import {
  CLUSTER_TYPES,
  clusterEvents,
  type DockerEvent,
  EVENT_FILTERS,
  matchesEvent,
} from "#engine-api/translate/events.ts";
import { timeOf } from "#engine-api/translate/times.ts";

const CLUSTER_FILTERS = [{ key: "type", values: [...CLUSTER_TYPES] }];

const MOST_UNREAD = 100;

/** The managers' events in a time span. Without `until`, it has no end. */
async function* ofCluster(api: Api, signal: AbortSignal, since: number, until = 0): AsyncGenerator<DockerEvent> {
  const request = { filters: CLUSTER_FILTERS, since, until, follow: until === 0 };
  try {
    for await (const { events } of readEvents(managersOf(api, request.follow), request, signal))
      yield* clusterEvents(events);
  } catch (error) {
    // Workers may not read the events of the cluster. Their clients get those of the node.
    if (TswarmError.from(error).code !== "forbidden") throw error;
  }
}

const events = async ({ query, signal: gone }: Call, api: Api): Promise<Answer> => {
  const filters = filtersOf(query, EVENT_FILTERS);
  const now = Date.now();
  const [since, until] = [timeOf(query, "since", now), timeOf(query, "until", now)];
  if (until !== 0 && since > until)
    throw new TswarmError(
      "invalid",
      `\`since\` time (${query.get("since")}) cannot be after \`until\` time (${query.get("until")})`,
    );
  const signal = until === 0 ? gone : AbortSignal.any([gone, AbortSignal.timeout(Math.max(0, until - now))]);
  const own = api.events.follow(signal);
  const isInTime = ({ timeNano }: DockerEvent): boolean => until === 0 || timeNano <= until * 1e6;
  const isIn = (event: DockerEvent): boolean => event.timeNano >= since * 1e6 && isInTime(event);
  const hasPast = since !== 0 || until !== 0;
  const stream = async function* () {
    if (hasPast) {
      const past = own.recorded.filter(isIn);
      for await (const event of ofCluster(api, gone, since, Math.min(until || now, now))) past.push(event);
      for (const event of past.sort((a, b) => a.timeNano - b.timeNano))
        if (matchesEvent(event, filters)) yield line(event);
    }
    if (gone.aborted) return;
    const merged = createQueue<DockerEvent>();
    gone.addEventListener("abort", merged.end, { once: true });
    const pass = async (source: AsyncIterable<DockerEvent>, isWanted: typeof isIn): Promise<void> => {
      for await (const event of source) {
        if (isWanted(event)) merged.push(event);
        // The event log disconnects clients that don't read.
        await merged.waitForRoom(MOST_UNREAD);
      }
    };
    // The node's events can be held back beyond `since` or `until`.
    pass(own.live, (event) => isIn(event) && (hasPast || !own.held.has(event))).then(merged.end, merged.fail);
    if (!signal.aborted)
      pass(ofCluster(api, signal, now), isInTime).catch((error) => signal.aborted || merged.fail(error));
    for await (const event of merged) if (matchesEvent(event, filters)) yield line(event);
  };
  return { headers: { "Content-Type": "application/json" }, stream: stream() };
};

const line = (event: DockerEvent): string => `${JSON.stringify(event)}\n`;

export const eventRoutes: readonly Route[] = [{ method: "GET", path: "/events", handle: events }];
