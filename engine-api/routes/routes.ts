import { requireSwarm } from "#engine-api/http/own-cluster.ts";
import type { Route } from "#engine-api/http/route.ts";
import { buildRoutes } from "#engine-api/routes/build.ts";
import { containerRoutes } from "#engine-api/routes/container/containers.ts";
import { execRoutes } from "#engine-api/routes/container/exec.ts";
import { containerFileRoutes } from "#engine-api/routes/container/files.ts";
import { lifeRoutes } from "#engine-api/routes/container/life.ts";
import { streamRoutes } from "#engine-api/routes/container/streams.ts";
import { diskUsageRoutes } from "#engine-api/routes/disk-usage.ts";
import { distributionRoutes } from "#engine-api/routes/distribution.ts";
import { eventRoutes } from "#engine-api/routes/events.ts";
import { fileRoutes } from "#engine-api/routes/files.ts";
import { imageRoutes } from "#engine-api/routes/images.ts";
import { networkRoutes } from "#engine-api/routes/networks.ts";
import { nodeRoutes } from "#engine-api/routes/nodes.ts";
import { serviceLogRoutes } from "#engine-api/routes/service-logs.ts";
import { serviceRoutes } from "#engine-api/routes/services.ts";
import { swarmRoutes } from "#engine-api/routes/swarm.ts";
import { systemRoutes } from "#engine-api/routes/system.ts";
import { unsupportedRoutes } from "#engine-api/routes/unsupported.ts";
import { volumeRoutes } from "#engine-api/routes/volumes.ts";

/** Adds the condition that the node is in a swarm. */
const inSwarm = (routes: readonly Route[]): readonly Route[] =>
  routes.map((route) => ({
    ...route,
    async handle(call, api) {
      await requireSwarm(api);
      return route.handle(call, api);
    },
  }));

/** All routes of the Engine API. Each file of this folder has those for one kind of object. */
export const ROUTES: readonly Route[] = [
  ...systemRoutes,
  ...imageRoutes,
  ...buildRoutes,
  ...diskUsageRoutes,
  ...containerFileRoutes,
  ...networkRoutes,
  ...volumeRoutes,
  ...swarmRoutes,
  ...inSwarm([...serviceRoutes, ...serviceLogRoutes, ...nodeRoutes, ...fileRoutes]),
  ...distributionRoutes,
  ...unsupportedRoutes,
  ...eventRoutes,
  ...containerRoutes,
  ...lifeRoutes,
  ...streamRoutes,
  ...execRoutes,
];
