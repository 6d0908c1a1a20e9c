// The rows of the table of settings for routes and load balancing.

import type { Route } from "#proto/gen/route.ts";
import { EndpointMode } from "#proto/gen/types.ts";
import { isNot } from "#proto/model/reasons.ts";
import { flagItems } from "#specs/flags/amounts.ts";
import { checkRoutes } from "#specs/route/check.ts";
import { withKeptOptions } from "#specs/route/kept-options.ts";
import { isRouteText, parseRoute, parseRoutePattern, renderRoute } from "#specs/route/text.ts";
import { stackRoutes } from "#specs/stack/service/x-ports.ts";
import { arrayOf } from "./lists.ts";
import { choice } from "./scalars.ts";
import { type List, type Setting, setting } from "./setting.ts";

const isSamePlace = (a: Route, b: Route): boolean => a.host === b.host && a.path === b.path;

const routeList: List<Route[], Route> = {
  ...arrayOf("<route>"),
  accepts: isRouteText,
  fromFlag: ({ issues }, flag, written, _, existing = []) =>
    flagItems(issues, flag, parseRoute(written)).map((route) => {
      const old = existing.find((each) => isSamePlace(each, route));
      return old ? withKeptOptions(route, written, old) : route;
    }),
  add: (current, added) => [...current.filter((old) => !added.some((route) => isSamePlace(route, old))), ...added],
  removes: ({ issues }, flag, written) => {
    const [named] = flagItems(issues, flag, parseRoutePattern(written));
    return (route) => named !== undefined && isSamePlace(route, named) && [0, route.port].includes(named.port);
  },
  fromStack: stackRoutes,
  render: renderRoute,
};

const METHODS = {
  random: "random",
  "client-ip": "client-ip",
  "local-first": "local-first",
  "site-first": "site-first",
};

export const routing: readonly Setting[] = [
  setting("routes", routeList, {
    service: "-p, --publish",
    stack: "x-ports",
    title: "Routes",
    text: "a route",
    hint: '"example.com/api:8000/https" or "host=example.com,port=8000,allow-from=CIDR,sticky=cookie,certificate=SECRET", with the further keys redirect=HOST, strip-path=true, backend=https|h2c, protocol=tls, basic-auth=SECRET and issuer=local. An existing route keeps its other options, except those in unset=KEY',
    example: "shop.example.com/api:8000/https",
    docker: "not available in Docker",
    check: (issues, _, __, spec) => checkRoutes(issues, spec),
  }),
  setting("loadBalancing", choice<string>("<method>", METHODS), {
    service: "--load-balancing",
    stack: "x-load-balancing",
    title: "Load balancing",
    text: "how virtual IPs and published ports choose a task",
    preset: "random",
    example: "client-ip",
    docker: "not available in Docker",
    check: (issues, field, method, { endpointMode }) => {
      const methods = Object.keys(METHODS);
      issues.check(methods.includes(method), field, isNot(method, "a method"), `Use one of: ${methods.join(", ")}`);
      issues.check(
        endpointMode !== EndpointMode.DNSRR,
        field,
        "with endpoint mode dnsrr, clients choose a task themselves",
        "Use endpoint mode vip, or load balancing random",
      );
    },
  }),
];
