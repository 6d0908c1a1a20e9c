// Serves the metrics over HTTP for Prometheus: on a Unix socket, and on the address of the flag --metrics-addr.
import { mkdirSync, rmSync } from "node:fs";
import { createServer, type IncomingMessage } from "node:http";
import { dirname } from "node:path";
import type { Logger } from "#base/log.ts";
import { METRICS_CONTENT_TYPE, OPEN_METRICS_CONTENT_TYPE, toOpenMetrics } from "#base/metrics.ts";
import { type Component, untilAborted } from "#base/supervisor.ts";
import type { MetricsAddress } from "#node-agent/config.ts";

/** Collects all metrics. Those of the manager are missing if it does not answer within `managerMs`. */
export type CollectMetrics = (managerMs: number) => Promise<string>;

/** Prometheus says how long it waits. It must get the agent's metrics also while the manager is stuck. */
const managerMs = ({ headers }: IncomingMessage): number => {
  const seconds = Number(headers["x-prometheus-scrape-timeout-seconds"]);
  return seconds > 0 && seconds < 10 ? seconds * 500 : 3_000;
};

/**
 * Replaces the socket of an agent that was killed. It has a folder of its own, which containers can mount: a mounted socket
 * would be lost when the agent is restarted.
 */
const clearSocket = (path: string): void => {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  rmSync(path, { force: true });
};

/** Returns a component for a supervisor. It fails while another program uses the port. */
export const metricsServer =
  (address: MetricsAddress | { readonly path: string }, collect: CollectMetrics, logger: Logger): Component =>
  async (signal) => {
    const server = createServer((request, response) => {
      const path = request.url?.split("?", 1)[0];
      if (path !== "/metrics" || !["GET", "HEAD"].includes(request.method ?? "")) {
        response.writeHead(404, { "content-type": "text/plain" }).end("not found: the metrics are at /metrics\n");
        return;
      }
      collect(managerMs(request)).then(
        (text) => {
          const isOpen = request.headers.accept?.includes("application/openmetrics-text") ?? false;
          const type = isOpen ? OPEN_METRICS_CONTENT_TYPE : METRICS_CONTENT_TYPE;
          response.writeHead(200, { "content-type": type }).end(isOpen ? toOpenMetrics(text) : text);
        },
        (error) => {
          logger.error("failed to collect metrics", { error });
          response.writeHead(500).end();
        },
      );
    });
    const failed = new Promise<never>((_, reject) => server.once("error", reject));
    if ("path" in address) clearSocket(address.path);
    server.listen(address);
    try {
      await Promise.race([failed, untilAborted(signal)]);
    } finally {
      server.close();
      server.closeAllConnections();
    }
  };
