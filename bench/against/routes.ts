// Figures of an HTTPS route, as in bench/https.ts.

import { LOADS, sendRequests } from "../measure/https/requests.ts";
import { createSite, HOST, type HttpsProxy, type Site, untilAnswering } from "../measure/https/site.ts";
import { withManagers } from "./clusters.ts";
import { type Figure, type Group, inTurns, type Side, withBoth } from "./group.ts";

const ROUNDS = 12;
/** A proxy logs each request until it notices that it is busy. */
const WARM_UP_ROUNDS = 4;

const FIGURES: ReadonlyMap<string, Figure> = new Map(
  ["HTTP/1.1", "HTTP/2"].map((load) => [load, { title: `route: requests of ${load}`, unit: "/ms", isRate: true }]),
);

type Route = Side & { readonly site: Site; readonly proxy: HttpsProxy };

const withRoute = (side: Side, use: (route: Route) => Promise<void>): Promise<void> =>
  withManagers(
    side,
    async ({ hosts, control }) => {
      const site = await createSite(hosts, control);
      const proxy = { name: `the route of ${side.build.name}`, host: HOST, port: 443, ca: site.ca };
      await untilAnswering(site, proxy, `${site.clientAddress} https ${HOST}`);
      await use({ ...side, site, proxy });
    },
    1,
  );

const requestsPerMs = async ({ site, proxy }: Route, load: string): Promise<number> =>
  (await sendRequests(site, proxy, LOADS[load]!)).perSecond / 1_000;

export const ROUTES: Group = {
  figures: [...FIGURES.values()],
  seconds: 160,
  measurePair: (sides) =>
    withBoth(sides, withRoute, async (routes) => {
      await inTurns(routes, WARM_UP_ROUNDS, async (route) => void (await requestsPerMs(route, "HTTP/1.1")));
      for (const [load, figure] of FIGURES)
        await inTurns(routes, ROUNDS, async (route) => route.record(figure, await requestsPerMs(route, load)));
    }),
};
