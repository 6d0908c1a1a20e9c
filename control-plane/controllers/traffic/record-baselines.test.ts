import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { Route } from "#proto/gen/route.ts";
import { ServiceLoad } from "#proto/gen/traffic.ts";
import { RestartCondition } from "#proto/gen/types.ts";
import { recordBaselines } from "./record-baselines.ts";
import { measurementsFor, ServiceWatch } from "./service-watch.ts";

describe("the canary of a service with a route and a migration", () => {
  let c: ReturnType<typeof operatedCluster>;
  let ages: number[];
  const status = () => c.service("web").updateStatus;
  const deploy = (change, version) => {
    const container = { env: { version } };
    change("migrate", { task: { container, restart: { condition: RestartCondition.RESTART_NONE } } });
    const canary = { sharePercent: 50, forMs: 1_000, maxErrorsPercent: 1, promote: "auto" };
    change("web", { canary, task: { container }, dependsOn: [{ service: "migrate", completed: true }] });
  };
  const addRoute = () => {
    const [web, routes] = [c.service("web"), [Route.fromPartial({ host: "a.test", scheme: "http", port: 80 })]];
    c.run((tx) => tx.put("service", { ...web, spec: { ...web.spec, routes } }));
  };
  const record = async () => {
    async function* ask(_, request) {
      const { ageMs, periodsMs } = request().value.earlier;
      // The first node has no session at first.
      if (ages.push(ageMs) === 1) return;
      yield { frame: { $case: "routeStats", value: { earlier: periodsMs.map(() => ({ total: 100, failed: 1 })) } } };
    }
    const after = (_, wake) => {
      queueMicrotask(wake);
      return () => {};
    };
    const clock = { now: () => status().startedAt + 700, monotonic: () => 0, after };
    const options = { replicated: { state: c.state, write: c.run }, broker: { ask }, clock, logger: silentLogger };
    await recordBaselines(options, new AbortController().signal)(c.service("web").id);
  };
  /** As a leader that knows only the state. Both nodes report `loadAt` in each round. */
  const judge = (loadAt) => {
    const watch = new ServiceWatch(0);
    watch.restart(measurementsFor(c.service("web")), 0);
    for (let round = 1; round < 9 && measurementsFor(c.service("web")); round++) {
      for (const { id } of c.state.all("node")) watch.add(id, ServiceLoad.fromPartial(loadAt(round)), round * 3_000);
      const write = watch.decide(c.state, c.service("web"), { now: c.ctx.now, monotonic: round * 3_000 });
      if (write) c.run((tx) => write(tx, c.ctx));
    }
  };
  const requests = (failed) => () => ({ requests: { canary: { total: 100, failed }, former: { total: 100, failed } } });

  beforeEach(() => {
    [c, ages] = [operatedCluster(2), []];
    c.cluster.fate = ({ serviceName }) => (serviceName === "migrate" ? "complete" : "run");
    deploy(c.create, "1");
    c.settle();
    deploy(c.update, "2");
  });

  it("gets its baseline while the migration runs", async () => {
    c.cluster.control();
    addRoute();
    await record();
    expect(c.service("web").waitsFor).to.include("migrate");
    expect(status().canary).to.deep.include({ observedSince: 0, baseline: { total: 200, failed: 2 } });
    expect(ages).to.deep.equal([700, 700, 700]);
  });

  it("is not promoted without its baseline, and fails by it although the former version fails too", async () => {
    c.settle();
    addRoute();
    judge(requests(30));
    expect(status().canary.promotedAt).to.equal(0);
    await record();
    judge(requests(30));
    expect(status().message).to.include("before the update the service failed 2 of 200 requests");
  });

  it("is promoted for connections, but not for those of previews, which their proxy reports later", async () => {
    c.settle();
    addRoute();
    await record();
    const connections = { canary: { total: 500 } };
    judge((round) => ({ connections, previewConnections: round > 1 ? 500 : 0 }));
    expect(status().canary.undecided).to.include("fewer than 100");
    judge(() => ({ connections }));
    expect(status().canary.promotedAt).to.be.above(0);
  });
});
