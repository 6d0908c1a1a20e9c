// Why no route serves a URL.

import { someOf } from "#base/text/some-of.ts";
import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import type { Path } from "#diagnosis/paths/model/path.ts";
import { hostOf, isSecure, matchRoute, nearestRoute, routesOfHost } from "#diagnosis/paths/model/route-request.ts";

export const declareCause = causesIn("Routes");

type Request = NonNullable<Path["viaProxy"]>;

export const wrongScheme = declareCause({
  code: "wrong_scheme",
  meaning: "The URL begins with `https://`, and the route is for plain HTTP.",
  find({ routes, url }: Request) {
    const route = matchRoute(routes, url);
    if (route?.scheme !== "http" || !isSecure(url)) return undefined;
    const reason = `the route ${route.url} of ${route.serviceName} is for plain HTTP`;
    return { subject: route.url, reason, remedy: "Use http://, or write /https in the route" };
  },
});

export const noHttpRoute = declareCause({
  code: "no_http_route",
  meaning: "No route has the host, or none of its routes has the path.",
  find({ routes, url }: Request) {
    const host = hostOf(url);
    const add = `\`tsctl service update --publish-add ${host}:PORT/${isSecure(url) ? "https" : "http"} SERVICE\``;
    const [paths, nearest] = [routesOfHost(routes, host).map(({ path }) => path), nearestRoute(routes, host)];
    if (paths.length > 0) {
      const reason = `${host} has no route for ${url.pathname}, only for ${someOf(paths, 4)}`;
      return { subject: host, reason, remedy: `Paths match by whole segments. To serve all others, run ${add}` };
    }
    const use = nearest?.host.startsWith("*") ? "A wildcard stands for one label. Use such a name" : "Use that";
    const remedy = nearest ? `The nearest is ${nearest.url}. ${use}, or run ${add}` : `Add one: ${add}`;
    return { subject: host, reason: `no route has the host ${host}`, remedy };
  },
});
