// Sends the requests of a service to its log driver. What a slow or absent receiver can't take is dropped, with a warning.
import { createBackoff } from "#base/backoff.ts";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { sleepWith } from "#base/sleep.ts";
import type { LogPiece } from "#node-agent/containers/logs/k8s-file.ts";
import { createLogSink } from "#node-agent/containers/logs/log-sink.ts";
import type { ServedRequest } from "#node-agent/ingress/proxy/haproxy/types.ts";
import type { RoutedService } from "#proto/gen/route_view.ts";
import { Task } from "#proto/gen/types.ts";
import { REQUEST_LOG, requestLine } from "#proto/model/requests.ts";

const BACKOFF = { firstMs: 200, longestMs: 10_000 };
const BATCH_LINES = 500;
const WARN_EVERY_MS = 60_000;

export type ForwardOptions = { readonly hostname: string; readonly clock: Clock; readonly logger: Logger };

export type Forwarder = { add(request: ServedRequest): void; close(): void };

/** Undefined if the service wants none. */
export const createForwarder = (
  { serviceId, name, forwarding }: RoutedService,
  { hostname, clock, logger }: ForwardOptions,
): Forwarder | undefined => {
  if (forwarding === undefined) return undefined;
  const { logging, withQuery } = forwarding;
  const writer = Task.fromPartial({ id: serviceId, name: `${name}.requests`, spec: { container: { logging } } });
  const sink = createLogSink(writer, hostname);
  if (sink === undefined) return undefined;
  const closed = new AbortController();
  const waiting: LogPiece[] = [];
  let warnedAt = Number.NEGATIVE_INFINITY;
  let dropped = 0;
  const warn = (message: string, error?: unknown): void => {
    if (clock.monotonic() - warnedAt < WARN_EVERY_MS || closed.signal.aborted) return;
    warnedAt = clock.monotonic();
    logger.warn(message, { service: name, dropped, error });
  };
  const sendAll = async (): Promise<void> => {
    const backoff = createBackoff(BACKOFF);
    while (waiting.length > 0 && !closed.signal.aborted) {
      const batch = waiting.slice(0, sink.inBatches ? BATCH_LINES : 1);
      try {
        await sink.send(batch);
        waiting.splice(0, batch.length);
      } catch (error) {
        warn("failed to forward requests to the log driver, retrying", error);
        await sleepWith(clock)(backoff.next(), closed.signal);
      }
    }
  };
  return {
    add(request) {
      if (waiting.length >= REQUEST_LOG.kept) {
        dropped++;
        return warn("the log receiver is too slow, dropping requests");
      }
      const data = Buffer.from(requestLine(request.details(withQuery)));
      waiting.push({ atUs: request.at * 1_000, stderr: request.status >= 500, data, partial: false });
      if (waiting.length === 1) void sendAll();
    },
    close() {
      closed.abort();
      sink.close();
    },
  };
};
