// The routes of a service change at once, but its tasks one after the other. So each task keeps the port that it knows.

import { sameData } from "#base/same-data.ts";
import { missesRoutes } from "#control-plane/orchestrator/slot.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Route } from "#proto/gen/route.ts";
import type { Detour } from "#proto/gen/route_view.ts";
import type { MovedPort, Service, ServiceSpec } from "#proto/gen/types.ts";
import { stableSpecOf } from "#proto/model/revision.ts";
import { routedPorts } from "#proto/model/route.ts";
import { isUnfinished } from "#proto/model/service.ts";

/** With another host, path or restriction, a route could reach what the former one has protected. */
const movesBetween = (former: readonly Route[], routes: readonly Route[]): MovedPort[] =>
  [...Map.groupBy(routes, ({ port }) => port)].flatMap(([to, same]) => {
    const ports = same.map((route) => former.find((each) => sameData({ ...each, port: to }, route))?.port);
    const [from, ...others] = new Set(ports);
    return from === undefined || from === to || others.length > 0 ? [] : { from, to };
  });

export const movedPortsAfter = (service: Service, { routes }: ServiceSpec): Service["movedPorts"] => {
  if (sameData(routes, service.spec!.routes)) return service.movedPorts;
  const formers = new Set([service.spec, stableSpecOf(service)]);
  const items = [...formers].flatMap((spec) => movesBetween(spec?.routes ?? [], routes));
  return items.length === 0 ? undefined : { items };
};

/** An automatic rollback moves the ports back. */
export const detoursOf = (state: ReadTx, { id, spec, movedPorts, updateStatus }: Service): Detour[] => {
  if (movedPorts === undefined || !isUnfinished(updateStatus)) return [];
  const routed = routedPorts(spec!.routes);
  const moves = movedPorts.items.map(({ from, to }) =>
    routed.includes(to) ? { port: to, listensOn: from } : { port: from, listensOn: to },
  );
  return state
    .tasksOfService(id)
    .filter((task) => missesRoutes(task, spec!.routes))
    .flatMap(({ id: taskId, status }) =>
      moves.flatMap((move) => (status!.listening!.ports.includes(`${move.listensOn}/tcp`) ? { taskId, ...move } : [])),
    );
};
