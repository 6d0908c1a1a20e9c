// `docker events`: those of this node, and those of the cluster.
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { filtersOf } from "#engine-api/http/query.ts";
import type { Answer, Api, Call, Route } from "#engine-api/http/route.ts";
import { beforeNextManager } from "#engine-api/routes/next-manager.ts";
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

/** Workers may not read the events of the cluster. Their clients get those of the node. */
const isOnWorker = (error: unknown): boolean => error instanceof TswarmError && error.code === "forbidden";

/** The managers' events in a time span, which may be over. */
const readPast = async (
  { control }: Api,
  since: number,
  until: number,
  signal: AbortSignal,
): Promise<DockerEvent[]> => {
  const events: DockerEvent[] = [];
  try {
    for await (const response of control.events({ filters: CLUSTER_FILTERS, since, until, follow: false }, { signal }))
      events.push(...clusterEvents(response.events));
  } catch (error) {
    if (!isOnWorker(error)) throw error;
  }
  return events;
};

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
  const isIn = ({ timeNano }: DockerEvent): boolean =>
    timeNano >= since * 1e6 && (until === 0 || timeNano <= until * 1e6);
  const stream = async function* () {
    if (since !== 0 || until !== 0) {
      const past = [...own.recorded.filter(isIn), ...(await readPast(api, since, Math.min(until || now, now), gone))];
      for (const event of past.sort((a, b) => a.timeNano - b.timeNano))
        if (matchesEvent(event, filters)) yield line(event);
    }
    if (signal.aborted) return;
    const merged = createQueue<DockerEvent>();
    signal.addEventListener("abort", merged.end, { once: true });
    const pass = async (source: AsyncIterable<DockerEvent>): Promise<void> => {
      for await (const event of source) {
        merged.push(event);
        // The event log disconnects clients that don't read.
        await merged.waitForRoom(MOST_UNREAD);
      }
    };
    pass(own.live).catch(merged.fail);
    pass(followCluster(api, now, signal)).catch((error) => {
      if (!signal.aborted) merged.fail(error);
    });
    for await (const event of merged) if (matchesEvent(event, filters)) yield line(event);
  };
  return { headers: { "Content-Type": "application/json" }, stream: stream() };
};

const line = (event: DockerEvent): string => `${JSON.stringify(event)}\n`;

/**
 * The cluster's events since a time. When the leader changes, it continues after the last one: the events of this node must
 * not end with a manager.
 */
async function* followCluster({ control }: Api, since: number, signal: AbortSignal): AsyncGenerator<DockerEvent> {
  let after: number | undefined;
  while (!signal.aborted) {
    const request = { filters: CLUSTER_FILTERS, since, until: 0, follow: true, after };
    try {
      for await (const response of control.events(request, { signal })) {
        after = response.version;
        yield* clusterEvents(response.events);
      }
      throw new TswarmError("unavailable", "the managers ended the stream of events");
    } catch (error) {
      if (isOnWorker(error)) return;
      await beforeNextManager(error, signal);
    }
  }
}

export const eventRoutes: readonly Route[] = [{ method: "GET", path: "/events", handle: events }];
