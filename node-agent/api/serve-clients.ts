// Everything that clients on this node connect to: tsctl, Docker's clients, and programs that collect metrics.
import { join } from "node:path";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import { watchLoopDelay } from "#base/node/loop-delay.ts";
import { realClock } from "#base/node/system.ts";
import { createSupervisor, type Supervisor } from "#base/supervisor.ts";
import { type ServeOptions, serveEngineApi } from "#engine-api/serve.ts";
import { createLocalServer, type LocalServerOptions } from "#node-agent/api/local-server.ts";
import { createLocalReads, type LocalOptions } from "#node-agent/api/local-service.ts";
import { ownContainerCalls } from "#node-agent/api/own-containers.ts";
import { untilRead } from "#node-agent/api/until-read.ts";
import type { AgentConfig } from "#node-agent/config.ts";
import { type AgentMetricsOptions, createAgentMetrics } from "#node-agent/reports/metrics/agent-metrics.ts";
import { type CollectMetrics, metricsServer } from "#node-agent/reports/metrics/server.ts";
import { NodeRole } from "#proto/gen/types.ts";
import { grpcListen, listenLocally } from "#proto/rpc/local-socket.ts";

type MetricsParts = Omit<AgentMetricsOptions, "longestTurnMs" | "hostname">;

/** Serves metrics on a Unix socket, and on the address of the flag for it. */
const serveMetrics = ({ runDir, hostname, metricsAddress }: AgentConfig, parts: MetricsParts, logger: Logger): void => {
  // Watching the event loop costs something, so it begins with the first request.
  let collectMetrics: CollectMetrics | undefined;
  const collect: CollectMetrics = (managerMs) => {
    collectMetrics ??= createAgentMetrics({ ...parts, hostname, longestTurnMs: watchLoopDelay(() => {}).longestMs });
    return collectMetrics(managerMs);
  };
  // This supervisor only logs failures, because a node without metrics can still run tasks.
  const supervisor = createSupervisor({ clock: realClock, logger, onChange: () => {} });
  supervisor.keep("metrics socket", metricsServer({ path: join(runDir, "metrics/metrics.sock") }, collect, logger));
  if (metricsAddress !== undefined) supervisor.keep("metrics", metricsServer(metricsAddress, collect, logger));
};

const inProcessCalls = (options: LocalOptions): ServeOptions["inProcess"] => ({
  ...createLocalReads(options),
  async *watchContainers({ id }, { signal = new AbortController().signal } = {}) {
    yield* options.containers.watch(id, signal);
    // A regular end would mean that the container is gone.
    if (signal.aborted) throw new TswarmError("cancelled", "the call was cancelled");
  },
});

/** Returns when tsctl and Docker's clients can connect. The returned function ends the calls of tsctl. */
export const serveClients = async (
  config: AgentConfig,
  options: LocalServerOptions,
  metrics: MetricsParts,
  supervisor: Supervisor,
): Promise<() => void> => {
  const { logger } = options;
  const ownCalls = ownContainerCalls(options.streams, () => options.node.info().role === NodeRole.MANAGER);
  const server = createLocalServer(options, ownCalls);
  await listenLocally(grpcListen(server), config.socket);
  await serveEngineApi({ ...config, untilRead, ownCalls, inProcess: inProcessCalls(options) }, supervisor, logger);
  serveMetrics(config, metrics, logger);
  return () => server.forceShutdown();
};
