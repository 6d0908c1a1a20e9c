// The leader's alerts in simulated time, from the records of a sample cluster to the messages.

import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { addReceiver, removeReceiver } from "#control-plane/operations/cluster/alerts.ts";
import { createState } from "#control-plane/state/state.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import {
  NOW,
  sampleAbout,
  sampleCluster,
  sampleNode,
  sampleRoute,
  sampleService,
  sampleTask,
} from "#dashboard/testing/sample-cluster.ts";
import { symptomsOf } from "#diagnosis/findings/symptoms.ts";
import { applyChanges, emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf } from "#diagnosis/records/cluster.ts";
import { ReceiverSpec } from "#proto/gen/alert.ts";
import { Event } from "#proto/gen/control.ts";
import { AlertSilence, Cluster, Node, NodeState, Service, ServiceMode, Task, TaskState } from "#proto/gen/types.ts";
import { ALERT_LIMITS } from "#specs/alerts.ts";
import { contentOf, isFiring } from "./alert.ts";
import { followAlerts } from "./follow-alerts.ts";
import { FORMATS } from "./formats.ts";

const [MINUTE, HOUR] = [60_000, 3_600_000];

const crash = (name, { stack = "", runsOnce = false, ...task } = {}) => ({
  service: { [name]: sampleService({ name, stack, runsOnce, running: 0, desired: 1 }) },
  task: {
    [`${name}.1`]: sampleTask({
      name: `${name}.1`,
      service: name,
      node: "node-1",
      state: "failed",
      error: `no ${name}`,
      ...task,
    }),
  },
});
const crashes = (count, prefix = "s") => Array.from({ length: count }, (_, i) => crash(`${prefix}${i}`));
const node = (more) => ({ node: { "node-3": sampleNode({ name: "node-3", ...more }) } });
const DOWN = node({ isReady: false, state: "down", problem: "no heartbeat" });
const certificate = (notAfter) => ({ route: { a: sampleRoute({}, { notAfter }) } });

describe("alerts", () => {
  let [clock, replicated, leader, faults, sent, rounds, answer, isWritable, depth] = [];

  const observe = async (measures) => {
    rounds.push(measures);
    const records = emptyRecords();
    for (const changes of [sampleCluster({ nodes: 3, services: 0, tasksPerService: 0 }), ...faults])
      applyChanges(records, changes);
    return { ...symptomsOf(clusterOf(records, NOW), () => []), depth: measures ? depth : "state" };
  };
  const send = async (_, { name }, batch) => {
    const titles = batch.alerts.map((alert) => `${isFiring(alert) ? "+" : "-"}${contentOf(alert).title}`);
    const failure = await answer(titles.join(), name);
    if (failure === undefined) sent.push({ name, titles, ...batch });
    return failure;
  };
  const elect = () => {
    leader?.stop();
    const write = (...args) => (isWritable ? replicated.write(...args) : Promise.reject(new Error("ENOSPC")));
    leader = followAlerts({
      replicated: { ...replicated, write },
      clock,
      logger: silentLogger,
      send,
      createObserver: () => observe,
    });
    leader.start();
  };
  const put = (table, object) =>
    replicated.write((tx) => tx.put(table, { ...object, meta: tx.get(table, object.id)?.meta }));
  const setNode = (state) => put("node", Node.fromPartial({ id: "node-3", status: { state } }));
  const add = (spec) =>
    replicated.write((tx, ctx) =>
      addReceiver(tx, ctx, ReceiverSpec.fromPartial({ type: "webhook", url: "http://localhost/", ...spec })),
    );
  const silence = (spec, ms = HOUR) =>
    put("silence", AlertSilence.fromPartial({ id: "s", spec, endsAt: clock.now() + ms }));
  const happen = (event) => replicated.write(() => {}, { events: [Event.fromPartial(event)] });
  const titlesAt = (receiver, messages = sent) =>
    messages.flatMap(({ name, titles }) => (name === receiver ? titles : []));
  /** Resolves with what the receiver `ops` gets while the cluster has these faults. */
  const during = async (ms, ...present) => {
    const before = sent.length;
    faults = present;
    await put("cluster", { ...replicated.state.cluster() });
    await clock.pass(ms);
    return titlesAt("ops", sent.slice(before));
  };
  const status = () => [...replicated.state.all("receiver")][0].status;
  const failing = (more) => ({ reason: "no", remedy: "Wait", ...more });

  beforeEach(async () => {
    clock = createManualClock(NOW);
    replicated = createReplicatedState(createState(), clock, seededRandom(1));
    replicated.attach(createMemoryLog(replicated.machine));
    [faults, sent, rounds, answer, isWritable, depth] = [[], [], [], () => undefined, true, "full"];
    await put("cluster", Cluster.fromPartial({ id: "c", spec: { name: "default" } }));
    await add({ name: "ops" });
    await setNode(NodeState.NODE_READY);
    elect();
    await clock.pass(10_000);
  });
  afterEach(() => leader.stop());

  it("cost a healthy day one round a minute, and neither a message nor a write", async () => {
    const { index } = replicated.state;
    await clock.pass(24 * HOUR);
    expect([sent, replicated.state.index]).to.eql([[], index]);
    expect(rounds.length).to.be.within(1_435, 1_441);
  });

  it("cost nothing without receivers", async () => {
    await replicated.write((tx) => removeReceiver(tx, "ops"));
    rounds = [];
    await during(HOUR, DOWN);
    expect(rounds).to.eql([]);
  });

  it("begin after --for, repeat each day, and end with the same id", async () => {
    expect(await during(29_000, crash("web"))).to.eql([]);
    expect(await during(2_000, crash("web"))).to.eql(["+web.1 fails"]);
    expect(await during(25 * HOUR, crash("web", { error: "another reason" }))).to.eql(["+web.1 fails"]);
    expect(contentOf(sent[1].alerts[0]).text).to.equal("another reason");
    expect(await during(MINUTE)).to.eql(["-web.1 fails"]);
    expect(new Set(sent.map(({ alerts }) => alerts[0].id)).size).to.equal(1);
  });

  it("ignore faults that don't last", async () => {
    for (let i = 0; i < 20; i++) expect([await during(20_000, DOWN), await during(10_000)]).to.eql([[], []]);
  });

  it("report a slow crash loop, but no single crash", async () => {
    for (const pause of [HOUR, 5 * MINUTE])
      expect([await during(20_000, crash("web")), await during(pause)]).to.eql([[], []]);
    expect(await during(20_000, crash("web"))).to.eql(["+web.1 fails"]);
  });

  it("don't end when a crashing service finds no node, or a container loses its node", async () => {
    const box = { task: { box: sampleTask({ name: "box", service: "", node: "node-3", state: "unhealthy" }) } };
    expect(await during(MINUTE, crash("web"), box)).to.have.length(2);
    await setNode(NodeState.NODE_DOWN);
    const later = await during(HOUR, crash("web", { node: "", state: "waiting" }), box, DOWN);
    expect(later).to.eql(["+node-3 is down", "+web.1 finds no node"]);
  });

  it("don't end while the only node that could see a hung server or failing requests is silent", async () => {
    const web = crash("web", { state: "running", error: "", node: "node-3" });
    const hung = { hung: { "web.1": { cause: { code: "x", key: "x", place: {} }, summary: "x", since: 1 } } };
    const route = { route: { a: sampleRoute() } };
    const { serviceId, port } = sampleRoute();
    const failingRequests = [{ serviceId, port, statusClass: "5xx", failed: 10, requests: 10, since: 1 }];
    const report = { drift: { "node-3": { differences: [], failingRequests } } };
    expect(await during(MINUTE, web, hung, route, report)).to.have.length(2);
    await setNode(NodeState.NODE_DOWN);
    expect(await during(HOUR, web, route, DOWN)).to.eql(["+node-3 is down"]);
    await setNode(NodeState.NODE_READY);
    expect(await during(MINUTE, web, route)).to.have.length(3);
  });

  it("are sent again when the managers get a further warning, but not for other numbers", async () => {
    const impaired = (...warnings) => ({ cluster: { cluster: sampleAbout({ warnings }) } });
    expect(await during(MINUTE, impaired("a is 2000 entries behind."))).to.have.length(1);
    expect(await during(MINUTE, impaired("a is 3000 entries behind."))).to.eql([]);
    expect(await during(HOUR, impaired("a is 3000 entries behind.", "b can't store changes."))).to.have.length(1);
    expect(contentOf(sent.at(-1).alerts[0]).text).to.contain("can't store changes");
  });

  describe("that end", () => {
    const lastText = () => FORMATS.slack(new URL("http://localhost/"), { ...sent.at(-1), cluster: "c" }).body;
    const putWeb = (more) =>
      put("service", Service.fromPartial({ id: "web", spec: { annotations: { name: "web" } }, ...more }));

    for (const [pendingDelete, word] of [
      [false, "Resolved"],
      [true, "Service removed"],
    ])
      it(`say "${word}"`, async () => {
        await during(MINUTE, crash("web"));
        await putWeb({ pendingDelete });
        await during(MINUTE);
        expect(lastText()).to.contain(`[c] ${word}: `);
      });

    it("claim no repair of a route that may only lack visitors", async () => {
      await putWeb({ spec: { annotations: { name: sampleRoute().serviceName } } });
      const route = { route: { a: sampleRoute() } };
      const { serviceId, port } = sampleRoute();
      const failingRequests = [{ serviceId, port, statusClass: "5xx", failed: 10, requests: 10, since: 1 }];
      await during(MINUTE, route, { drift: { "node-3": { differences: [], failingRequests } } });
      await during(MINUTE, route);
      expect(lastText()).to.contain("[c] No longer seen: ").and.to.contain("tsctl net why");
    });
  });

  it("wait for the turn of a new leader's probes", async () => {
    const web = crash("web", { state: "running", error: "" });
    const hung = { hung: { "web.1": { cause: { code: "x", key: "x", place: {} }, summary: "x", since: 1 } } };
    expect(await during(MINUTE, web, hung)).to.have.length(1);
    elect();
    expect([await during(10 * MINUTE, web), await during(MINUTE, web, hung)]).to.eql([[], []]);
    expect(await during(MINUTE, web)).to.have.length(1);
  });

  it("become a summary when wrong credentials are corrected", async () => {
    answer = () => failing({ isOfMessage: true });
    await during(2 * HOUR, ...crashes(60));
    answer = () => undefined;
    expect(await during(3 * MINUTE, ...faults)).to.have.length(60);
    expect(sent).to.have.length(2);
  });

  it("damp a fault that comes and goes", async () => {
    for (let i = 0; i < 30; i++) for (const present of [[DOWN], []]) await during(2 * MINUTE, ...present);
    await during(5 * MINUTE);
    expect(
      titlesAt("ops")
        .map(([sign]) => sign)
        .join(""),
    ).to.equal("+-+-");
  });

  it("are one for one reason, and another for a service that fails later", async () => {
    const [a, b, c] = ["a", "b", "c"].map((name) => crash(name, { error: "x" }));
    expect(await during(MINUTE, a, b)).to.eql(["+a.1 fails, and 1 other service fails for the same reason"]);
    expect(await during(MINUTE, b, c)).to.eql(["+c.1 fails"]);
    expect(await during(MINUTE, a, b, c)).to.eql(["+a.1 fails"]);
    expect(new Set(sent.map(({ alerts }) => alerts[0].id)).size).to.equal(3);
  });

  it("don't end when a certificate expires, a job runs again, a node is lost or a round fails", async () => {
    await during(MINUTE, certificate(NOW + 1_000), crash("job", { runsOnce: true }), node({ problem: "x" }));
    expect(titlesAt("ops")).to.have.length(3);
    await setNode(NodeState.NODE_DOWN);
    const later = await during(
      HOUR,
      certificate(NOW),
      crash("job", { runsOnce: true, state: "running", error: "" }),
      DOWN,
    );
    expect(later.map(([sign]) => sign)).to.eql(["+", "+"]);
    await setNode(NodeState.NODE_READY);
    depth = "partial";
    expect(await during(HOUR)).to.eql([]);
    depth = "full";
    expect((await during(2 * MINUTE)).map(([sign]) => sign).join("")).to.equal("-----");
  });

  it("survive elections while they wait, are queued and are open", async () => {
    answer = failing;
    for (const ms of [20_000, MINUTE]) {
      await during(ms, DOWN, crash("web"));
      elect();
    }
    answer = () => undefined;
    expect(await during(HOUR, DOWN)).to.eql(["+node-3 is down", "+web.1 fails", "-web.1 fails"]);
    elect();
    expect(await during(HOUR, DOWN)).to.eql([]);
  });

  it("are sent once by a leader that can't write", async () => {
    isWritable = false;
    expect(await during(HOUR, DOWN)).to.eql(["+node-3 is down"]);
  });

  it("report a rollback once, also across elections, and none from before a receiver", async () => {
    await happen({ action: "rollback_started", service: "web", info: { code: "update_failed" } });
    await add({ name: "late" });
    for (let i = 0; i < 2; i++) {
      elect();
      await during(MINUTE);
    }
    expect([titlesAt("ops"), titlesAt("late")]).to.eql([["+The update of web has failed, and is rolled back"], []]);
  });

  it("give a rollback the error of the last task that has failed before it", async () => {
    for (const [id, at] of [
      ["old", NOW - HOUR],
      ["no such file", NOW],
      ["later", NOW + HOUR],
    ])
      await put(
        "task",
        Task.fromPartial({ id, serviceId: "w", status: { state: TaskState.TASK_FAILED, error: id, at } }),
      );
    await happen({
      action: "rollback_started",
      serviceId: "w",
      reason: "1 failed",
      at: clock.now(),
      info: { code: "update_failed" },
    });
    await during(MINUTE);
    expect(contentOf(sent[0].alerts[0]).text).to.equal("1 failed. Last error of a task: no such file");
  });

  it("report a failed run at once, by its finding if it still has one", async () => {
    await put(
      "service",
      Service.fromPartial({
        id: "job",
        spec: { annotations: { name: "job" }, serviceMode: ServiceMode.REPLICATED_JOB },
      }),
    );
    const failed = { action: "give_up", service: "job", serviceId: "job" };
    await happen(failed);
    expect(await during(20_000)).to.eql(["+A run of job job has failed"]);
    faults = [crash("job")];
    await happen(failed);
    await during(20_000, ...faults);
    expect(titlesAt("ops").slice(1)).to.eql(["+job.1 fails"]);
  });

  it("tell a team only about its stack", async () => {
    await add({ name: "team", stacks: ["sh*"] });
    await during(
      MINUTE,
      crash("blog", { stack: "blog", error: "x" }),
      crash("shop", { stack: "shop", error: "x" }),
      DOWN,
    );
    expect(titlesAt("team")).to.eql(["+shop.1 fails"]);
  });

  for (const [spec, hidden] of [
    [{}, ["+node-3 is down", "+web.1 fails"]],
    [{ node: "node-3" }, ["+node-3 is down"]],
    [{ stack: "shop" }, ["+web.1 fails"]],
    [{ code: "task_failing" }, ["+web.1 fails"]],
    [{ code: "task_failing", node: "node-3" }, []],
  ])
    it(`wait for the end of the silence ${JSON.stringify(spec)}`, async () => {
      const present = [
        DOWN,
        crash("web", { stack: "shop" }),
        crash("db", { stack: "shop", node: "node-3", state: "running", error: "" }),
      ];
      await silence(spec);
      expect(await during(HOUR, ...present)).to.have.length(2 - hidden.length);
      expect(await during(2 * MINUTE, ...present)).to.eql(hidden);
      await silence(spec);
      expect(await during(MINUTE, ...present)).to.eql([]);
      expect(await during(MINUTE)).to.have.length(2);
    });

  it("become one summary in a storm, which hides no later fault", async () => {
    await during(MINUTE, ...crashes(300));
    expect(sent.map(({ titles }) => titles.length)).to.eql([ALERT_LIMITS.open + 1]);
    expect(await during(2 * MINUTE, ...crashes(300), DOWN)).to.eql(["+node-3 is down"]);
  });

  it("wait in a bounded queue, which keeps those that are open", async () => {
    let attempts = 0;
    answer = () => failing({ attempts: attempts++ });
    for (let i = 0; i < 10; i++) await during(MINUTE, DOWN, ...crashes(30, `s${i}-`));
    expect(attempts).to.be.within(10, 16);
    expect(status().queue).to.have.length(ALERT_LIMITS.queue);
    expect(status().failure).to.include({ receiver: "ops", error: "no. Wait" });
    answer = () => undefined;
    expect(await during(MINUTE, ...faults)).to.include("+node-3 is down");
    expect(sent[0].dropped + sent[0].titles.length).to.equal(1 + 19 * 30);
    expect(status().failure).to.equal(undefined);
  });

  it("obey Retry-After, also under the next leader", async () => {
    answer = () => failing({ retryAfterMs: 10 * MINUTE });
    await during(MINUTE, DOWN);
    answer = () => undefined;
    elect();
    expect(await during(9 * MINUTE, DOWN)).to.eql([]);
    expect(await during(MINUTE, DOWN)).to.have.length(1);
  });

  it("are held up neither by a refused message nor by a receiver that hangs", async () => {
    await add({ name: "hangs" });
    answer = (titles, name) => {
      if (name === "hangs") return new Promise(() => {});
      return titles.includes("s3.1") ? failing({ isOfMessage: true }) : undefined;
    };
    expect(await during(4 * MINUTE, ...crashes(10))).to.have.length(9);
    expect(status()).to.deep.include({ queue: [], dropped: 1 });
    expect(await during(2 * MINUTE, ...faults, DOWN)).to.eql(["+node-3 is down"]);
  });

  it("send a heartbeat and refresh Alertmanager each minute, while rounds succeed", async () => {
    for (const type of ["heartbeat", "alertmanager"]) await add({ name: type, type });
    const counts = () => ["heartbeat", "alertmanager"].map((type) => sent.filter(({ name }) => name === type).length);
    await during(10 * MINUTE, DOWN);
    expect(counts()).to.eql([10, 11]);
    depth = "partial";
    await during(10 * MINUTE, DOWN);
    expect(counts()[0]).to.equal(10);
  });
});
