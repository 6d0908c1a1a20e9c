import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { NOW, sampleRoute } from "#dashboard/testing/sample-cluster.ts";
import { routingAfterOrders } from "#diagnosis/paths/explain.ts";
import { diagnose } from "#diagnosis/paths/judge/diagnose.ts";
import { judgeRoute } from "#diagnosis/paths/judge/route-tests.ts";
import { emptyEvidence, type RouteEvidence } from "#diagnosis/paths/model/evidence.ts";
import { pathsToRoute } from "#diagnosis/paths/model/paths-between.ts";
import { routeRequestOf } from "#diagnosis/paths/model/route-request.ts";
import { pathBetween, smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { ProbeResult } from "#proto/gen/control.ts";
import { ListRoutesResponse } from "#proto/gen/route_status.ts";
import { Service } from "#proto/gen/types.ts";

describe("the route of a URL", () => {
  const routes = [
    { host: "a.test" },
    { host: "a.test", path: "/api" },
    { host: "*.b.test" },
    { host: "x.b.test", path: "/only" },
    { host: "plain.test", scheme: "http" },
    { host: "mail.test", scheme: "tls" },
    { host: "mail.test", path: "/web", scheme: "http" },
  ].map((route) => sampleRoute(route));
  for (const [url, expected] of [
    ["https://A.test./api?x", /^https:\/\/a.test\/api$/],
    ["https://a.test/apis", /^https:\/\/a.test$/],
    ["http://a.test/api/v1", /^https:\/\/a.test\/api$/],
    ["https://y.b.test/", /^https:\/\/\*.b.test$/],
    ["https://x.b.test/", /no route for \/, only for \/only/],
    ["https://deep.down.b.test/", /nearest is https:\/\/\*.b.test/],
    ["https://www.a.test/", /nearest is https:\/\/a.test/],
    ["https://plain.test/", /plain HTTP/],
    ["https://mail.test/web", /^tls:\/\/mail.test$/],
    ["http://mail.test/web", /^http:\/\/mail.test\/web$/],
    ["https://other.example/", /Add one/],
  ] as const)
    it(url, () => {
      const [path] = pathsToRoute(smallCluster, { routes, localCaPem: "", now: NOW }, "outside", new URL(url));
      const { summary, remedy } = routeRequestOf(path) ? {} : diagnose(emptyEvidence(path)).diagnosis;
      expect(routeRequestOf(path)?.route.url ?? `${summary} ${remedy}`).to.match(expected);
    });
});

describe("tests of routes", () => {
  it("wait for the first certificate", async () => {
    const route = { scheme: "https", host: "a.example" };
    const states = [{ ordering: true }, { notAfter: NOW }];
    const listRoutes = async () => ListRoutesResponse.fromPartial({ routes: [{ route, certificate: states.shift() }] });
    const cluster = { ...smallCluster, services: [Service.fromPartial({ spec: { routes: [route] } })] };
    const { routes } = await routingAfterOrders(fakeControl({ listRoutes }), cluster, [new URL("https://a.example")]);
    expect(routes[0]!.certificate!.notAfter).to.equal(NOW);
  });
});

describe("a request for a route", () => {
  const { nodes, tasks } = smallCluster;
  const result = (httpStatus: number, tls = {}, page = {}): ProbeResult =>
    ProbeResult.fromPartial({
      outcome: "answered",
      httpStatus,
      page,
      program: { tls: { outcome: "completed", ...tls } },
    });
  const answers = (...results: ProbeResult[]) => ({
    answers: results.map((result, i) => ({ node: nodes[i]!, address: `192.0.2.${i + 1}`, result })),
  });
  const direct = (result: ProbeResult) => ({ direct: [{ node: nodes[0]!, task: tasks[1]!, result }] });
  const pointsTo = (result: ProbeResult) => ({
    lookup: ProbeResult.fromPartial({ addresses: ["203.0.113.7"] }),
    elsewhere: { "203.0.113.7": result },
  });
  type Case = Partial<RouteEvidence> & { route?: object; certificate?: object; outside?: string; lookup?: ProbeResult };
  const explained = ({ route, certificate, outside, lookup, ...more }: Case) => {
    const routing = { routes: [sampleRoute({ serviceId: "s-web", ...route }, certificate)], localCaPem: "", now: NOW };
    const [path] = pathsToRoute(
      smallCluster,
      routing,
      outside === undefined ? "node1" : "outside",
      new URL("https://shop.example.com/"),
    );
    const seen = { ...answers(result(200), result(200)), ...direct(result(200)), ...more };
    return diagnose({ ...emptyEvidence(path), client: { addresses: {}, lookup }, route: seen });
  };
  const CDN = { issuer: "another" };
  const failure = { code: "rate_limited", message: "x", remedy: "y" };
  const restricted = { allowFrom: ["198.51.100.0/24"] };
  const unknownIssuer = answers(result(200, { code: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" }));
  const silence = ProbeResult.fromPartial({ outcome: "timeout" });
  const locked = { route: { basicAuth: "users" }, ...answers(result(401), result(401)) };
  const passed = (seen: ProbeResult) => ({
    route: { scheme: "tls", certificate: undefined },
    ...answers(seen),
    ...direct(seen),
  });
  const demanding = result(0, { outcome: "alert", code: "CERTIFICATE_REQUIRED" });
  const ended = result(0, { outcome: "ended" });

  const CASES: readonly (readonly [when: string, verdict: string, Case])[] = [
    ["only the renewal fails", "works", { certificate: { failure } }],
    ["the first order fails", "no_certificate", { certificate: { failure, notAfter: 0 } }],
    ["the authority is private", "warning at certificate", unknownIssuer],
    ["the local CA has not signed", "certificate_invalid", { ...unknownIssuer, certificate: { source: "local" } }],
    ["one proxy has another certificate", "certificate_name", answers(result(200), result(200, { wrongName: true }))],
    ["a proxy rejects it", "route_rejected", { route: { rejections: [{ node: "node2", error: "x" }] } }],
    ["a validated name is behind NAT", "works", { ...pointsTo(silence), outside: "" }],
    ["that NAT fails for a client inside", "name_points_elsewhere", pointsTo(silence)],
    ["a router forwards", "works", pointsTo(result(200))],
    ["a CDN has its own certificate", "warning at name", pointsTo(result(200, CDN))],
    [
      "its authority is private",
      "warning at name",
      pointsTo(result(200, { ...CDN, code: "SELF_SIGNED_CERT_IN_CHAIN" })),
    ],
    ["a load balancer with the same certificate fails", "warning at name", pointsTo(result(502))],
    ["that one uses plain HTTP", "redirect_loop", pointsTo(result(308, {}, { location: "https://shop.example.com/" }))],
    ["that CDN gets no answer", "name_points_elsewhere", pointsTo(result(522, CDN))],
    [
      "that CDN uses plain HTTP",
      "redirect_loop",
      pointsTo(result(308, CDN, { location: "https://shop.example.com/" })),
    ],
    ["the former server lacks the name", "name_points_elsewhere", pointsTo(result(200, { ...CDN, wrongName: true }))],
    [
      "a CDN is in front of a login",
      "warning at name",
      {
        ...pointsTo(result(302, CDN, { location: "/in?state=a" })),
        ...answers(result(302, {}, { location: "/in?state=b" })),
      },
    ],
    ["only the proxies answer 404", "warning at answer", answers(result(404))],
    [
      "the page behind a redirect is cut short",
      "body_truncated",
      { ...answers(result(302, {}, { location: "/a" })), redirects: [result(200, {}, { length: 9, missing: 7 })] },
    ],
    [
      "the program itself answers 403",
      "warning at answer",
      { route: restricted, ...answers(result(403)), ...direct(result(403)) },
    ],
    ["the program fails", "http_error", { ...answers(result(500)), ...direct(result(500)) }],
    ["only one proxy fails", "answer", answers(result(200), result(503))],
    ["the proxies and the program ask for a password", "works", { ...locked, ...direct(result(401)) }],
    ["the page behind the password is missing", "warning at answer", { ...locked, ...direct(result(404)) }],
    ["one proxy asks for no password", "answer", { ...locked, ...answers(result(401), result(200)) }],
    ["passed TLS carries another protocol", "works", passed(result(0))],
    ["its task has another name", "certificate_name", passed(result(200, { wrongName: true }))],
    ["its task demands a client certificate", "warning at backends", passed(demanding)],
    ["only a proxy ends it", "answer", { ...passed(result(0)), ...answers(ended) }],
    [
      "an HTTPS backend demands a client certificate",
      "backends",
      { route: { backend: "https" }, ...direct(demanding) },
    ],
    ["a probe was not sent", "backends", direct(ProbeResult.fromPartial({ outcome: "failed" }))],
  ];
  for (const [when, verdict, given] of CASES)
    it(`has the verdict "${verdict}" if ${when}`, () => {
      const { reached, cause, steps } = explained(given).diagnosis;
      const warned = steps.find(({ warning }) => warning);
      const passed = warned ? `warning at ${warned.check}` : "works";
      expect(reached ? passed : (cause?.code ?? steps.at(-1)!.check)).to.equal(verdict);
    });

  it("blames the time, and no station, for a probe that the deadline has ended", () => {
    const { evidence } = explained(answers(ProbeResult.fromPartial({ outcome: "failed" })));
    const { steps, remedy } = diagnose({ ...evidence, isCutShort: true }).diagnosis;
    expect([steps.map(({ check }) => check), remedy]).to.deep.equal([["route", "time"], "Raise --timeout"]);
  });

  it("names a task that fails, although the way in was not examined in time", () => {
    const front = [{ ...emptyEvidence(pathBetween(smallCluster, "client", "web:80")), isCutShort: true }];
    const lastCheck = (status: number): string => {
      const { evidence } = explained({ front, ...answers(result(status)), ...direct(result(status)) });
      return diagnose({ ...evidence, isCutShort: true }).diagnosis.steps.at(-1)!.check;
    };
    expect([lastCheck(500), lastCheck(200)]).to.deep.equal(["answer", "time"]);
  });

  it("is denied in a test only if all proxies deny this client", () => {
    const isDenied = (given: Case): boolean =>
      judgeRoute({ expect: "denied", httpStatus: undefined }, explained(given)).ok;
    expect(isDenied({ route: restricted, ...answers(result(403), result(403)) })).to.equal(true);
    expect(isDenied({ route: restricted, ...answers(result(403), result(200)) })).to.equal(false);
    expect(isDenied({ route: { denial: { reason: "x", remedy: "y" } }, outside: "" })).to.equal(false);
  });

  it("passes a test with any status below 500", () => {
    const test = { expect: "reachable", httpStatus: undefined } as const;
    for (const status of [400, 404, 421])
      for (const ofTask of [200, status])
        expect(judgeRoute(test, explained({ ...answers(result(status)), ...direct(result(ofTask)) })).ok).to.equal(
          true,
        );
  });

  it("passes a test for the proxy's status 401 only if the tasks answer", () => {
    const has401 = (given: Case): boolean => judgeRoute({ expect: "reachable", httpStatus: 401 }, explained(given)).ok;
    expect([has401(locked), has401({ ...locked, ...direct(silence) })]).to.deep.equal([true, false]);
  });

  it("may have the status of a failure in a test, but no bad certificate", () => {
    const has503 = (given: Case): boolean => judgeRoute({ expect: "reachable", httpStatus: 503 }, explained(given)).ok;
    expect(has503(answers(result(503)))).to.equal(true);
    expect(has503(answers(result(503, { wrongName: true })))).to.equal(false);
  });
});
