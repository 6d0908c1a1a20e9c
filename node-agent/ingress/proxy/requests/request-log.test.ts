import { createSocket } from "node:dgram";
import { once } from "node:events";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { emptyView } from "#node-agent/cluster/session/view.ts";
import { readRequests } from "#node-agent/ingress/proxy/haproxy/request-lines.ts";
import { RoutedService } from "#proto/gen/route_view.ts";
import { RequestLogsRequest } from "#proto/gen/traffic.ts";
import { percentile, REQUEST_LOG } from "#proto/model/requests.ts";
import { RequestHistory } from "./request-history.ts";
import { RequestLog } from "./request-log.ts";

describe("the request log of a node", () => {
  const clock = createManualClock();
  let log: RequestLog;
  const routed = (stack, more) =>
    RoutedService.fromPartial({ serviceId: stack, name: `${stack}_web`, stack, routes: [{ host: stack }], ...more });
  const show = (...services) => log.update({ ...emptyView, routes: new Map(services.entries()) });
  const directory = { routeFor: (host) => ({ serviceId: host, route: { host, path: "" } }), taskOf() {} };
  const add = (host, path, status = 200, ms = 3, weight = 1) =>
    log.add(
      readRequests([`${weight} ${clock.now()} ${status} ${ms} 9 512 s 192.0.2.7 GET {${host}} ${path}`], directory),
    );
  const serve = (request, signal = new AbortController().signal) => {
    const out = { size: 0, answers: [], push: ({ frame }) => out.answers.push(frame.value) };
    out.waitForRoom = () => new Promise((resolve) => (out.makeRoom = resolve));
    void log.serve(RequestLogsRequest.fromPartial(request), out, signal);
    return out;
  };
  const paths = (request) => serve({ tail: 2, ...request }).answers[0].requests.map(({ path }) => path);
  beforeEach(() => {
    log = new RequestLog({ hostname: "n1", clock, logger: silentLogger });
    show(routed("shop"), routed("blog"));
  });
  afterEach(() => show());

  it("keeps a bounded number, and selects before it takes the tail", () => {
    add("shop", "/old", 500);
    add("shop", "/a?key=1", 503);
    for (let i = 1; i < REQUEST_LOG.kept; i++) add("blog", `/${i}`);
    expect(paths()).to.deep.equal(["/19998", "/19999"]);
    for (const selection of [{ host: "shop" }, { statuses: ["404", "5xx"] }, { stacks: ["sh*"] }])
      expect(paths(selection)).to.deep.equal(["/a"]);
    expect(paths({ statuses: ["503"], withQuery: true })).to.deep.equal(["/a?key=1"]);
  });

  it("tells a slow follower what it has missed", () => {
    const out = serve({ follow: true });
    for (const size of [1 << 20, 1 << 20, 0]) {
      out.size = size;
      add("shop", "/");
    }
    expect(out.answers.map(({ requests, skipped }) => [requests.length, skipped])).to.deep.equal([
      [0, 0],
      [1, 2],
    ]);
  });

  it("tells it also if no further request follows", async () => {
    const out = serve({ follow: true });
    out.size = 1 << 20;
    add("shop", "/");
    add("shop", "/");
    out.makeRoom();
    await new Promise(setImmediate);
    expect(out.answers.map(({ skipped }) => skipped)).to.deep.equal([0, 2]);
  });

  it("tells followers how many lines the proxy has dropped", async () => {
    const out = serve({ follow: true });
    log.addDropped(7);
    out.makeRoom();
    await new Promise(setImmediate);
    add("shop", "/");
    expect(out.answers.map(({ dropped }) => dropped)).to.deep.equal([0, 7, 0]);
  });

  it("counts a sample for all that it stands for, and says that it is one", () => {
    add("shop", "/", 200, 3, 20);
    add("shop", "/", 500, 7);
    expect(log.lastMinute("").routes[0]).to.deep.include({
      requests: 21,
      errors: 1,
      durations: { 3: 20, 7: 1 },
    });
    expect(log.totals().seconds.shop.sum).to.be.closeTo(0.067, 1e-9);
    expect([1, 2].map((tail) => serve({ tail }).answers[0].isSample)).to.deep.equal([false, true]);
  });

  it("needs all requests of a service as long as anybody follows it", async () => {
    const [ends, states] = [[], []];
    log.onFollowers = () => states.push([...log.unsampled()].sort().join());
    serve({ tail: 1 });
    for (const host of ["shop", "", "shop"]) {
      ends.push(new AbortController());
      serve({ follow: true, host }, ends.at(-1).signal);
    }
    for (const end of ends) {
      end.abort();
      await new Promise(setImmediate);
    }
    expect(states).to.deep.equal(["shop", "blog,shop", "blog,shop", "blog,shop", "shop", ""]);
  });

  for (const [selection, expected] of [
    [{}, ["shop", "api", "any", "alone"]],
    [{ host: "shop.a.test" }, ["shop", "api"]],
    [{ host: "other.a.test" }, ["any"]],
    [{ host: "*.a.test" }, ["any"]],
    [{ host: "unrouted.test" }, []],
    [{ stacks: ["a*"] }, ["api", "any"]],
    [{ stacks: ["a*"], host: "shop.a.test" }, ["api"]],
    [{ stacks: ["shop"], statuses: ["5xx", "3xx"] }, ["shop"]],
    [{ stacks: ["shop"], statuses: ["200"] }, ["shop"]],
    [{ statuses: ["101", "400", "5xx"] }, []],
  ])
    it(`needs all requests of [${expected}] for an earlier follower of ${JSON.stringify(selection)}`, () => {
      serve({ follow: true, ...selection });
      log.unsampled();
      show(
        routed("shop", { routes: [{ host: "shop.a.test" }] }),
        routed("api", { routes: [{ host: "api.test" }, { host: "shop.a.test", path: "/api" }] }),
        routed("any", { routes: [{ host: "*.a.test" }] }),
        routed("alone", { stack: undefined }),
      );
      expect([...log.unsampled()]).to.deep.equal(expected);
    });

  it("has figures of the last minute, and totals until a route is removed", async () => {
    add("shop", "/", 500);
    await clock.pass(70_000);
    for (let ms = 1; ms <= 120; ms++) add("shop", "/", ms % 10 === 0 ? 502 : 404, ms * 10);
    const [{ requests, errors, requestsPerSecond, durations }] = log.lastMinute("").routes;
    const counts = new Map(Object.entries(durations).map(([ms, count]) => [Number(ms), count]));
    expect([
      requests,
      errors,
      Math.round(requestsPerSecond),
      percentile(counts, 50),
      percentile(counts, 99),
    ]).to.deep.equal([120, 12, 2, 600, 1_200]);
    expect(log.totals().errors).to.deep.equal({ shop: 13 });
    show(routed("blog"));
    expect(log.totals().errors).to.deep.equal({});
  });

  it("sends a service its own requests by its log driver, without their queries", async () => {
    await using receiver = createSocket("udp4").bind(0, "127.0.0.1");
    await once(receiver, "listening");
    const logging = { driver: "syslog", options: { "syslog-address": `udp://127.0.0.1:${receiver.address().port}` } };
    show(routed("shop", { forwarding: { logging } }), routed("blog"));
    expect([...log.unsampled()]).to.deep.equal(["shop"]);
    add("blog", "/other");
    add("shop", "/cart?key=1");
    const [message] = await once(receiver, "message");
    expect(String(message)).to.include(" n1 shop_web.requests - - - 192.0.2.7 GET shop/cart 200 3ms 512B -");
  });

  it("counts the requests for replicas before a moment, without the proxy's redirects and earlier canaries", () => {
    const now = 1_800_000_000_000;
    log = new RequestLog({ hostname: "n1", clock: { now: () => now }, logger: silentLogger });
    const served = directory.routeFor("shop");
    const ago = (seconds, status, more) => ({
      at: now - seconds * 1_000,
      status,
      served,
      task: {},
      weight: 1,
      durationMs: 1,
      ...more,
    });
    log.add([ago(612, 500), ago(50, 200, { weight: 50 }), ago(12, 404), ago(12, 0), ago(12, 503, { task: undefined })]);
    log.add([ago(12, 308, { task: undefined }), ago(12, 500, { task: { canaryShare: 10 } }), ago(10, 500)]);
    expect(
      log.earlier({ serviceId: "shop", ageMs: 10_000, periodsMs: [5_000, 60_000], ofTasks: [] }, new Map()).earlier,
    ).to.deep.equal([
      { total: 3, failed: 2 },
      { total: 53, failed: 2 },
    ]);
  });

  it("counts the requests of single tasks up to now, and forgets a task after ten minutes", () => {
    const now = 1_800_000_000_000;
    const history = new RequestHistory();
    const add = (seconds, taskId, status, weight = 1) =>
      history.add({ at: now - seconds * 1_000, status, task: { taskId }, weight, durationMs: 2 });
    const waiting = new Map([
      ["new", { open: 9, unanswered: 4 }],
      ["old", { open: 0, unanswered: -1 }],
    ]);
    const ask = (taskIds, ageMs, ms) =>
      history.answer({ ageMs: 0, periodsMs: [], ofTasks: [{ taskIds, ageMs, periodsMs: [ms] }] }, now, waiting)
        .ofTasks[0];
    add(700, "gone", 500);
    expect(ask(["gone"], 690_000, 60_000).periods).to.deep.equal([{ total: 1, failed: 1 }]);
    add(30, "old", 200, 50);
    add(1, "old", 500);
    add(0, "new", 500);
    expect([ask(["new"], 0, 5_000), ask(["old", "unknown"], 0, 60_000), ask(["gone"], 690_000, 60_000)]).to.deep.equal([
      { periods: [{ total: 1, failed: 1 }], isSample: false, durationMs: 2, waiting: 3 },
      { periods: [{ total: 51, failed: 1 }], isSample: true, durationMs: 102, waiting: 0 },
      { periods: [{ total: 0, failed: 0 }], isSample: true, durationMs: 0, waiting: 0 },
    ]);
  });
});
