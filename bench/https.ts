// Compares routes with the same HAProxy configured by hand and with Traefik, in short interleaved rounds. A second HAProxy by hand shows
// the noise. A second cluster has trusted proxies. A third passes TLS through, and is compared with an HAProxy by hand that does too.
// Then it measures how soon a new route is served, alternating between a cluster with 10 routes and one with 1,000.
// It needs h2load (nghttp2-client) and `make docker-clients`.
// Usage, as root: node bench/https.ts [seconds for each comparison = 30] [number of the first of three clusters = 81]

import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "#base/testing/seeded-random.ts";
import type { Route } from "#proto/gen/route.ts";
import { RequestLogsRequest } from "#proto/gen/traffic.ts";
import { tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { withCluster } from "./measure/cluster.ts";
import { mediansOfParts, printFigures } from "./measure/figures.ts";
import { startOtherProxies } from "./measure/https/other-proxies.ts";
import { LOADS, sendRequests } from "./measure/https/requests.ts";
import { fillRoutes, routeTo, timeNewRoute, warmUp } from "./measure/https/route-changes.ts";
import {
  createSite,
  HOST,
  HOST_WITH_PATH,
  type HttpsProxy,
  PASSED_HOST,
  type Site,
  untilAnswering,
} from "./measure/https/site.ts";

const REQUEST_SECONDS = Number(process.argv[2] ?? 30);
const NUMBER = Number(process.argv[3] ?? 81);
const CHANGE_SECONDS = 10;
const random = seededRandom(1);

/** The results of each subject, by round. The order varies, and an additional first round warms up. */
const interleaved = async <S, R>(
  subjects: readonly S[],
  seconds: number,
  measure: (subject: S, round: number) => Promise<R>,
): Promise<R[][]> => {
  const results = subjects.map((): R[] => []);
  const endsAt = performance.now() + seconds * 1_000;
  for (let round = 0; round < 2 || performance.now() < endsAt; round++) {
    const order: number[] = [];
    for (const i of subjects.keys()) order.splice(random.int(i + 1), 0, i);
    for (const i of order) results[i]!.push(await measure(subjects[i]!, round));
  }
  return results.map((all) => all.slice(1));
};

/** Compares each subject with the first, round by round. */
const compare = (what: string, unit: string, names: readonly string[], [base, ...others]: number[][]): void => {
  printFigures(`${what}: ${names[0]}`, mediansOfParts(base!), `${unit} in ${base!.length} rounds`);
  for (const [i, values] of others.entries())
    printFigures(`  ${names[i + 1]}`, mediansOfParts(values.map((value, round) => value / base![round]!)), "×", 3);
};

const routesOf = (site: Site, suffix = ""): [Site, HttpsProxy][] => [
  [site, { name: `a route${suffix}`, host: HOST, port: 443, ca: site.ca }],
  [site, { name: `a route with a path${suffix}`, host: HOST_WITH_PATH, port: 443, ca: site.ca }],
];

const compareProxies = async (proxies: readonly [Site, HttpsProxy][]): Promise<void> => {
  for (const [at, proxy] of proxies)
    await untilAnswering(at, proxy, `${proxy.forwardedFor ?? at.clientAddress} https ${proxy.host}`);
  const names = proxies.map(([, { name }]) => name);
  for (const [protocol, load] of Object.entries(LOADS)) {
    const results = await interleaved(proxies, REQUEST_SECONDS, ([at, proxy]) => sendRequests(at, proxy, load));
    compare(
      `${protocol} requests`,
      "/ms",
      names,
      results.map((rounds) => rounds.map(({ perSecond }) => perSecond / 1_000)),
    );
    compare(
      `${protocol} p99`,
      "ms",
      names,
      results.map((rounds) => rounds.map(({ p99Ms }) => p99Ms)),
    );
  }
};

/** In small groups, each proxy gets its turns so often that it counts as busy all the time, as under a lasting load. */
const measureRequests = async (site: Site, trusting: Site, passing: Site): Promise<void> => {
  tsctl(trusting.node, "cluster", "update", "--trusted-proxy=192.0.2.0/24");
  tsctl(passing.node, "service", "update", `--publish-add=${PASSED_HOST}:80/tls`, "web");
  const [byHand, again, logging, passingByHand, traefik] = (await startOtherProxies(site)).map(
    (proxy): [Site, HttpsProxy] => [site, proxy],
  );
  await compareProxies([byHand!, again!, logging!, ...routesOf(site)]);
  await compareProxies([passingByHand!, routesOf(passing, " beside passed TLS")[0]!]);
  await compareProxies([byHand!, routesOf(trusting, " with trusted proxies, for another client")[0]!]);
  tsctl(trusting.node, "cluster", "update", `--trusted-proxy=${trusting.clientAddress}/32`);
  const [, behindProxy] = routesOf(trusting, " behind a trusted proxy")[0]!;
  for await (const _ of site.control.requestLogs(RequestLogsRequest.fromPartial({ follow: true, statuses: ["3xx"] })))
    return await compareProxies([
      byHand!,
      traefik!,
      routesOf(site, " whose log has a reader")[0]!,
      [trusting, { ...behindProxy, forwardedFor: "203.0.113.5" }],
    ]);
};

const NEW_ROUTES: Record<string, (round: number) => Route> = {
  "a new path": (round) => routeTo(HOST_WITH_PATH, `/new${round}`),
  "a new host with its certificate": (round) => routeTo(`new${round}.test`),
};

const measureChanges = async (small: Site, large: Site): Promise<void> => {
  await fillRoutes(small, 10);
  await fillRoutes(large, 1_000);
  await Promise.all([small, large].map(warmUp));
  // The manager and the agent finish their work.
  await sleep(2_000);
  for (const [what, routeOf] of Object.entries(NEW_ROUTES)) {
    const times = await interleaved([small, large], CHANGE_SECONDS, (site, round) =>
      timeNewRoute(site, routeOf(round)),
    );
    compare(what, "ms", ["10 routes", "1,000 routes"], times);
  }
};

const withSite = (number: number, bench: (site: Site) => Promise<void>): Promise<void> =>
  withCluster(1, async (cluster, control) => bench(await createSite(cluster, control)), {
    name: `tswhttps${number}`,
    number,
  });

await withSite(NUMBER, (site) =>
  withSite(NUMBER + 1, (trusting) => withSite(NUMBER + 2, (passing) => measureRequests(site, trusting, passing))),
);
await withSite(NUMBER, (small) => withSite(NUMBER + 1, (large) => measureChanges(small, large)));
