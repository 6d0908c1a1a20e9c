// Finds routes to ports on which their tasks don't listen, before any client has tried them.

import { someOf } from "#base/text/some-of.ts";
import { OWN_DNS } from "#diagnosis/paths/model/probes.ts";
import { isPort } from "#diagnosis/paths/model/published-ports.ts";
import type { RouteRecord } from "#diagnosis/records/routes.ts";
import type { Feed } from "#diagnosis/sources/feed.ts";
import { isLoopback } from "#net/model/cidr.ts";
import type { ProbeResult } from "#proto/gen/control.ts";

const whyClosed = (port: number, { outcome, sockets }: ProbeResult): string | undefined => {
  const all = sockets.filter((socket) => isPort(socket, "tcp") && socket.address !== OWN_DNS);
  const open = new Set(all.filter(({ address }) => address === "" || !isLoopback(address)).map((each) => each.port));
  if (outcome !== "answered" || open.has(port)) return undefined;
  const local = all.find((socket) => socket.port === port);
  if (local) return `listens on ${port} only at ${local.address}`;
  return open.size === 0 ? "does not listen" : `listens only on ${someOf([...open].map(String), 3)}`;
};

/** @param results of PROBE_SOCKETS by task id, including all tasks with a `closedPort` */
export const noteClosedPorts = (feed: Feed, results: ReadonlyMap<string, ProbeResult>): void => {
  const byService = Map.groupBy(results, ([id]) => feed.get("task", id)?.service);
  for (const [key, route] of [...feed.all("route")]) {
    if (route.redirect) continue;
    const [closedPort] = (byService.get(route.serviceId) ?? []).flatMap(([task, result]) => {
      const why = whyClosed(route.port, result);
      return why ? { task, reason: `${feed.get("task", task)!.name} ${why}` } : [];
    });
    feed.put("route", key, { ...route, closedPort });
  }
};

/** A route as the managers have it now, with what was measured if it still leads to the same port. */
export const withClosedPort = (feed: Feed, route: RouteRecord): RouteRecord => {
  const { port, serviceId, closedPort } = feed.get("route", route.url) ?? {};
  return port === route.port && serviceId === route.serviceId ? { ...route, closedPort } : route;
};
