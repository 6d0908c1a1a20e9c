import { expect } from "chai";
import { foldStacks } from "#dashboard/model/fold-stacks.ts";
import {
  exchangeText,
  flowId,
  flowNumber,
  flowTitle,
  mapByNode,
  mapByService,
  OUTSIDE,
  PORTS,
} from "#dashboard/model/map.ts";
import { isRelated, layoutMap } from "#dashboard/model/map-layout.ts";
import { matrixOf } from "#dashboard/model/matrix.ts";
import { findable, search } from "#dashboard/model/search.ts";
import {
  NOW,
  sampleAbout,
  sampleCluster,
  sampleFlow,
  sampleNode,
  sampleProbe,
  sampleService,
  sampleTask,
} from "#dashboard/testing/sample-cluster.ts";
import { ageText, findingsOf } from "#diagnosis/findings/findings.ts";
import { applyMessage, type Changes, emptyRecords } from "#diagnosis/records/changes.ts";
import { clusterOf, oldData, sizeText } from "#diagnosis/records/cluster.ts";
import type { TaskRecord } from "#diagnosis/records/records.ts";

const SMALL = sampleCluster({ nodes: 3, services: 6, tasksPerService: 4 });
const SIZE = { width: 1_000, height: 700 };

const read = (...changes: readonly Changes[]) => {
  const records = emptyRecords();
  records.source.set("state", { at: NOW, error: "" });
  for (const each of changes) applyMessage(records, { now: NOW, isComplete: false, changes: each });
  const cluster = clusterOf(records, NOW);
  return { ...cluster, findings: findingsOf(cluster) };
};

describe("cluster of the dashboard", () => {
  it("has a finding for a disk that is filling up", () => {
    const diskWarning = { text: "93% of the space for /data is in use", since: NOW - 1_000 };
    const [id, node] = Object.entries(SMALL.node!)[0]!;
    const { findings } = read(SMALL, { node: { [id]: { ...node!, diskWarning } } });
    expect(findings).to.have.length(1);
    expect(findings[0]).to.include({ ...diskWarning, kind: "wrong", title: `The disk of ${node!.name} is filling up` });
  });

  it("does not give a degraded node the age of its session", () => {
    const [id, node] = Object.entries(SMALL.node!)[0]!;
    const { findings } = read(SMALL, { node: { [id]: { ...node!, problem: "crun fails", since: NOW - 600_000 } } });
    expect(findings[0]).to.include({ title: `${node!.name} gets no new tasks`, since: 0 });
  });

  it("joins services, tasks, nodes and networks", () => {
    const cluster = read(SMALL);
    expect(cluster.tasks).to.have.length(24);
    expect(cluster.services.every(({ status, tasks }) => status === "ok" && tasks.length === 4)).to.equal(true);
    expect(cluster.nodes.reduce((sum, { tasks }) => sum + tasks.length, 0)).to.equal(24);
    expect(cluster.networks.map(({ hue }) => hue)).to.deep.equal([1, 2, 3, 4, 0, 0]);
    expect(cluster.findings).to.deep.equal([]);
  });

  it("says what is wrong first, with the command that helps", () => {
    const broken = sampleTask({
      service: "service-2",
      name: "service-2.1",
      state: "failed",
      error: "exit 137. See the log.",
      failures: 7,
    });
    const { findings } = read(SMALL, {
      task: { "service-2.1": { ...broken, failingSince: NOW - 24 * 60_000, startAfter: NOW + 38_000 } },
      node: { "node-3": sampleNode({ name: "node-3", isReady: false, problem: "no heartbeat" }) },
      service: { new: sampleService({ name: "new", desired: 2, running: 0 }) },
    });
    expect(findings.map(({ kind, title, command }) => [kind, title, command])).to.deep.equal([
      ["wrong", "node-3 is down", "ssh root@192.0.2.11 systemctl status tswarm-agent"],
      ["wrong", "service-2.1 fails", "tsctl service logs --tail 50 service-2"],
      ["change", "new starts", "tsctl service wait new"],
    ]);
    expect(findings[1]!.text).to.equal("exit 137. See the log. 7 times in 24 min, next try in 38 s");
  });

  it("does not count standalone containers as tasks of services", () => {
    const box = sampleTask({ name: "box", service: "", slot: 0 });
    expect(sizeText(read(SMALL))).to.equal("24 tasks of 6 services on 3 nodes");
    expect(sizeText(read(SMALL, { task: { box } }))).to.equal(
      "24 tasks of 6 services on 3 nodes, and 1 standalone container",
    );
  });

  it("names standalone containers that their node restarts again and again", () => {
    const box = (more: Partial<TaskRecord>) =>
      sampleTask({ service: "", slot: 0, error: "exit 3", failures: 7, ...more });
    const changes = {
      task: {
        waiting: box({ name: "waiting", state: "starting", since: NOW - 5_000 }),
        started: box({ name: "started", since: NOW - 5_000 }),
        proven: box({ name: "proven", since: NOW - 40_000 }),
        ended: box({ name: "ended", state: "failed", failures: 0 }),
        unhealthy: box({ name: "unhealthy", state: "unhealthy", failures: 0 }),
        unknown: box({ name: "unknown", state: "starting", node: "node-3" }),
      },
      node: { "node-3": sampleNode({ name: "node-3", isReady: false }) },
    };
    expect(read(SMALL, changes).findings.map(({ title, text, command }) => [title, text, command])).to.deep.equal([
      ["started fails", "exit 3, 7 times", "tsctl logs --tail 50 started"],
      ["unhealthy fails", "exit 3", "tsctl logs --tail 50 unhealthy"],
      ["waiting fails", "exit 3, 7 times", "tsctl logs --tail 50 waiting"],
    ]);
  });

  it("a service starts since its task was replaced, not since it was created", () => {
    const starting = sampleTask({
      service: "service-2",
      name: "service-2.1",
      state: "starting",
      createdAt: NOW - 5_000,
    });
    const { findings } = read(SMALL, { task: { "service-2.1": starting } });
    expect(findings[0]).to.include({ title: "service-2 starts", since: NOW - 5_000 });
  });

  it("finds nothing that changes in a job that waits for its next run", () => {
    const job = sampleService({ mode: "replicated-job", running: 0, isBetweenRuns: true });
    expect(read({ service: { job } }).findings).to.deep.equal([]);
  });

  it("says that events don't reach the event bus", () => {
    const cluster = sampleAbout({ busError: "connection refused", busFailingSince: 7 });
    const [finding] = read({ cluster: { cluster } }).findings;
    expect(finding).to.include({ title: "Events don't reach the event bus", text: "connection refused", since: 7 });
  });

  it("a task waits for a node since it was created, also if the reason has changed", () => {
    const task = sampleTask({ node: "", state: "waiting", error: "no suitable node", since: NOW, createdAt: 7 });
    const cluster = read({ service: { web: sampleService({ running: 0 }) }, task: { task } });
    expect(cluster.findings[0]).to.include({ title: "web.1 finds no node", since: 7 });
    expect(mapByService(cluster).rows[1]!.text).to.equal("0/1 · 1 waits");
  });

  it("suggests more memory for tasks that have reached their limit", () => {
    const task = sampleTask({ state: "failed", error: "out of memory (exit 137)", errorCode: "out_of_memory" });
    const commandWith = (memoryLimit: number) =>
      read({ service: { web: sampleService({ memoryLimit }) }, task: { task } }).findings[0]!.command;
    expect(commandWith(256 << 20)).to.equal("tsctl service update --limit-memory 512m web");
    expect(commandWith(0)).to.equal("tsctl service logs --tail 50 web");
  });

  it("does not show tasks as running whose node is down", () => {
    const down = sampleNode({ isReady: false, problem: "no heartbeat" });
    const { nodes, findings } = read(SMALL, { node: { "node-1": down } });
    expect([...new Set(nodes[0]!.tasks.map(({ look }) => look))]).to.deep.equal(["unknown"]);
    expect(findings.map(({ title, text }) => [title, text])).to.deep.equal([["node-1 is down", "no heartbeat"]]);
  });

  describe("with a manager that is down", () => {
    const warnings = ["node-3 can't be reached."];
    const slot = (service: string, more: Partial<TaskRecord> = {}) => {
      const same = { service, name: `${service}.1` };
      const error = `no suitable node (the data of volume ${service} is on node-3)`;
      return {
        [`${service}.1`]: sampleTask({ ...same, node: "", state: "waiting", error, createdAt: NOW, ...more }),
        [`${service}.old`]: sampleTask({ ...same, node: "node-3", isWanted: false }),
      };
    };
    const lost: Changes = {
      cluster: { cluster: sampleAbout({ warnings }) },
      node: { "node-3": sampleNode({ name: "node-3", isReady: false, problem: "no heartbeat" }) },
      manager: { "node-3": { isLeader: false, isReachable: false, lag: 0, syncMs: 0 } },
      task: { ...slot("service-1"), ...slot("service-2") },
    };
    const titlesWith = (more: Changes): string[] => read(SMALL, lost, more).findings.map(({ title }) => title);

    it("has one finding with all consequences", () => {
      expect(read(SMALL, lost).findings.map(({ text }) => text)).to.deep.equal([
        "no heartbeat. No other node can run its tasks of service-1 and service-2. It is a manager: node-3 can't be reached",
      ]);
    });

    it("keeps other problems apart", () => {
      const down = "node-3 is down";
      expect(titlesWith({ task: slot("service-2", { version: 2 }) })).to.eql([down, "service-2.1 finds no node"]);
      const failed = slot("service-2", { node: "node-1", state: "failed", error: "exit 1" });
      expect(titlesWith({ task: failed })).to.eql([down, "service-2.1 fails"]);
      const manager = { "node-2": lost.manager!["node-3"]! };
      expect(titlesWith({ manager })).to.eql(["The managers need attention", down]);
      const cluster = { cluster: sampleAbout({ warnings, hasQuorum: false }) };
      expect(titlesWith({ cluster })).to.eql(["The managers have no quorum", down]);
    });
  });

  it("tells a rollback from an update", () => {
    const update = { isRollback: true, from: "", to: "web:1", startedAt: NOW, endedAt: 0, isPaused: false };
    const service = sampleService({ desired: 3, updated: 2, update: { ...update, message: "", policy: "" } });
    const [finding] = read({ service: { web: service } }).findings;
    expect(finding).to.include({ title: "web is rolled back", text: "2 of 3 tasks are restored, 0 start" });
    const paused = { ...update, isPaused: true, endedAt: NOW, message: "1 of 3 tasks failed", policy: "" };
    const [stopped] = read({ service: { web: { ...service, update: paused } } }).findings;
    expect(stopped).to.include({ title: "The rollback of web is paused", command: "tsctl service update web" });
  });

  it("gives one finding for failures with one cause", () => {
    const lost = (name: string) =>
      sampleTask({ service: name, name: `${name}.1`, node: "", state: "waiting", error: "no suitable node" });
    const stopped = (name: string) => sampleService({ name, desired: 1, running: 0, networks: ["app"] });
    const changes = {
      task: { "service-2.1": lost("service-2"), "service-3.1": lost("service-3") },
      service: { "service-2": stopped("service-2"), "service-3": stopped("service-3") },
      flow: { flow: sampleFlow({ from: "service-1", to: "service-2", failed: 3, reason: "refused" }) },
    };
    expect(read(SMALL, changes).findings.map(({ title, text }) => [title, text])).to.deep.equal([
      ["service-2.1 finds no node, and 1 other service fails for the same reason", "no suitable node"],
    ]);
  });

  it("names connections that fail, with the command that explains them", () => {
    const lookup = { from: "service-1", name: "dbx", since: NOW };
    expect(read(SMALL, { lookup: { lookup } }).findings[0]).to.include({
      title: "service-1 can't find dbx",
      command: "tsctl net why service-1 dbx",
    });
    const flow = sampleFlow({ from: "service-1", to: "service-2", failed: 3, reason: "refused", node: "node-2" });
    const [finding] = read(SMALL, { flow: { flow } }).findings;
    expect(finding).to.include({
      title: "service-1 can't connect to service-2",
      text: "Connections to port 5432 fail on node-2: refused",
      command: "tsctl net why service-1 service-2:5432",
    });
    expect(ageText(finding!, 2_000)).to.equal("at least 2 s");
  });

  it("names failed connections to other hosts only if none of them answers", () => {
    const titles = (rate: number) =>
      read(SMALL, { flow: { flow: sampleFlow({ from: "service-1", to: "", rate, failed: 3 }) } }).findings.map(
        ({ title }) => title,
      );
    expect([titles(0), titles(1)]).to.deep.equal([["service-1 can't connect to outside"], []]);
  });

  it("never lets containers and nodes add something to its commands", () => {
    const lookup = { from: "service-1", name: "$(reboot)", since: NOW };
    const path = {
      ...{ kind: "path", object: "node 192.0.2.12", problem: "missing", expected: "", found: "", since: NOW },
      path: { scope: "node", node: "192.0.2.12", from: "web.1", to: "--host=elsewhere" },
    };
    const drift = { "node-1": { checked: 9, differences: [path], repaired: [] } };
    expect(read(SMALL, { lookup: { lookup }, drift }).findings.map((finding) => finding.command)).to.have.members([
      "tsctl net doctor --node node-1",
      "tsctl net why service-1 '$(reboot)'",
    ]);
  });

  it("gives nodes with the same hostname different names", () => {
    const twin = sampleNode({ name: "node-1", diskWarning: { text: "full", since: 0 } });
    const { nodes, findings } = read(SMALL, { node: { abcdefgh: twin } });
    const names = nodes.map(({ name }) => name);
    expect(findings[0]!.command).to.equal("tsctl system df --node abcdef");
    expect(new Set(names).size).to.equal(4);
    expect(names).to.include("node-1 (abcdef)");
  });

  it("knows how old its data is", () => {
    const source = {
      ...{ events: { at: NOW, error: "the stream ended" }, probes: { at: NOW, error: "" } },
      usage: { at: 0, error: "it was never read" },
    };
    const agesAt = (now: number, state = now) => {
      const { sources } = read(SMALL, { source: { ...source, state: { at: state, error: "" } } });
      return oldData({ sources }, now).map(({ name, ageMs }) => [name, ageMs]);
    };
    expect(agesAt(NOW + 9_000)).to.deep.equal([]);
    expect(agesAt(NOW + 14_000)).to.deep.equal([["events", 14_000]]);
    expect(agesAt(NOW + 14_000, NOW)).to.deep.equal([["state", 14_000]]);
  });

  it("has only the problems of the managers until everything is read", () => {
    const cluster = { cluster: sampleAbout({ warnings: ["no quorum.", "bring n2 back."], hasQuorum: false }) };
    const failed = read({ ...SMALL, cluster, task: {}, source: { state: { at: 0, error: "no manager leads" } } });
    expect(failed.isComplete).to.equal(false);
    expect(failed.findings.map(({ title, text }) => [title, text])).to.deep.equal([
      ["The managers have no quorum", "no quorum; bring n2 back"],
    ]);
  });

  it("finds objects by name, address and id", () => {
    const id = "p7wpsm29ned9zqjb4k8l0x3vt";
    const waiting = sampleTask({ name: "box", service: "", node: "" });
    const items = findable(
      read(SMALL, { node: { [id]: sampleNode({ name: "edge 1" }) }, task: { [id]: waiting } }),
      [],
    );
    expect(search(items, id).map(({ name, path }) => [name, path])).to.deep.equal([
      ["edge 1", "nodes/edge%201"],
      ["box", "nodes"],
    ]);
    expect(search(items, "service-2")[0]).to.include({ kind: "service", name: "service-2" });
    expect(search(items, "10.3.0.4").map(({ name }) => name)).to.deep.equal(["service-4.3"]);
    expect(search(items, "nothing like this")).to.deep.equal([]);
  });
});

describe("map of the dashboard", () => {
  it("gives every flow a place of its own, inside of its network", () => {
    for (const model of [mapByService(read(SMALL)), mapByNode(read(SMALL))]) {
      const { bands, rows } = layoutMap(model, read(SMALL).networks, SIZE, undefined);
      const places = bands.flatMap((band) => band.flows.map(({ x }) => x));
      expect(new Set(places).size).to.equal(places.length).and.to.be.greaterThan(5);
      for (const { x, width, flows } of bands) for (const flow of flows) expect(flow.x).to.be.within(x, x + width);
      expect(new Set(rows.map(({ y }) => y)).size).to.equal(rows.length);
    }
  });

  it("does not move flows when their rates change", () => {
    const place = (rate: number) => {
      const cluster = read(SMALL, {
        flow: { more: sampleFlow({ from: "service-1", to: "service-6", network: "edge", rate }) },
      });
      const { bands } = layoutMap(mapByService(cluster), cluster.networks, SIZE, undefined);
      return bands.flatMap(({ flows }) => flows.map(({ flow, x }) => [flow.key, x]));
    };
    expect(place(1)).to.deep.equal(place(100_000));
  });

  it("draws failed connections beside those that work, and one line for a client of many servers", () => {
    const scrapes = ["2", "3", "4", "5"].map((to) => [
      to,
      sampleFlow({ from: "service-1", to: `service-${to}`, network: "edge", port: 9_100, rate: 2 }),
    ]);
    const failing = sampleFlow({
      from: "",
      to: "service-1",
      network: "",
      port: 80,
      rate: 5,
      failed: 3,
      reason: "refused",
    });
    const cluster = read({ ...SMALL, flow: { ...Object.fromEntries(scrapes), failing } });
    const model = mapByService(cluster);
    const { bands } = layoutMap(model, cluster.networks, SIZE, undefined);
    expect(
      bands.flatMap(({ flows }) =>
        flows.map(({ flow: { from, to, network, rate, isWrong } }) => [from, to.length, network, rate, isWrong]),
      ),
    ).to.deep.equal([
      [OUTSIDE, 1, PORTS, 5, false],
      [OUTSIDE, 1, PORTS, 3, true],
      ["service-1", 4, "edge", 8, false],
    ]);
    const [joined] = bands.find(({ key }) => key === "edge")!.flows;
    expect(isRelated(joined!.flow, "service-1>service-4")).to.equal(true);
    expect(isRelated(joined!.flow, "service-1>service-6")).to.equal(false);
    // Each of them has its own numbers beside the map.
    expect(model.flows.filter(({ network }) => network === "edge").map(({ rate }) => rate)).to.deep.equal([2, 2, 2, 2]);
  });

  it("says what passes between two services", () => {
    const flow = { a: sampleFlow({ rate: 12, packets: 340, rttMs: 0.314 }), b: sampleFlow({ port: 80, rate: 0 }) };
    const { flows } = mapByService(read({ flow }));
    expect(exchangeText(flows)).to.equal("12 connections, 420 packets and 20 kB a second, round trip 0.31 ms");
    const [between] = mapByNode(read(SMALL)).flows;
    expect(exchangeText([between!])).to.match(/^[\d.]+ packets and /);
    expect([812, 1_234, 5e7].map((traffic) => flowNumber({ ...between!, traffic }))).to.deep.equal([
      "812",
      "1.2k",
      "50M",
    ]);
    const [dns] = mapByService(read({ flow: { a: sampleFlow({ port: 53, protocol: "udp", rttMs: 0 }) } })).flows;
    expect(exchangeText([dns!])).to.equal("80 packets and 10 kB a second");
    expect(flowTitle(dns!)).to.equal("outside → outside:53/udp · 80 packets and 10 kB a second");
  });

  it("has one row for each stack if there are many services, but opens those with something wrong", () => {
    const large = sampleCluster({ nodes: 3, services: 70, tasksPerService: 1 });
    const stacks = Object.entries(large.service!).map(([name, service], i) => [
      name,
      { ...service!, stack: `stack${i % 7}` },
    ]);
    const cluster = read(large, {
      service: Object.fromEntries(stacks),
      task: { "service-2.1": sampleTask({ service: "service-2", name: "service-2.1", state: "failed" }) },
    });
    const rowsFor = (pick?: string) => foldStacks(mapByService(cluster), cluster.services, pick).rows;
    expect(rowsFor()).to.have.length(1 + 6 + 10);
    expect(rowsFor("stack0")).to.have.length(1 + 5 + 20);
    const { rows, flows } = foldStacks(mapByService(cluster), cluster.services, undefined);
    const keys = rows.map(({ key }) => key);
    expect(rows.find(({ key }) => key === "stack0")).to.include({ text: "10 services" });
    expect(flows.length).to.be.greaterThan(6);
    for (const { from, to } of flows) expect(keys).to.include.members([from, ...to]);
    // A flow between two stacks can be picked too.
    const between = flows.find(({ from, to }) => from.startsWith("stack") && to[0]!.startsWith("stack"))!;
    const picked = foldStacks(mapByService(cluster), cluster.services, between.key);
    expect(picked.flows).to.deep.include(between);
    const small = mapByService(read(SMALL));
    expect(foldStacks(small, read(SMALL).services, undefined)).to.equal(small);
  });

  it("limits the flows of a large map, but keeps those that fail", () => {
    const large = sampleCluster({ nodes: 50, services: 48, tasksPerService: 41 });
    const flow = Object.fromEntries(
      Array.from({ length: 30 }, (_, i) => {
        const failed = i === 29 ? 1 : 0;
        const ends = { from: `service-${i + 1}`, to: `service-${i + 2}` };
        return [String(i), sampleFlow({ ...ends, network: "edge", rate: failed ? 0 : 100 - i, failed })];
      }),
    );
    const cluster = read({ ...large, flow });
    const [edge] = layoutMap(mapByService(cluster), cluster.networks, SIZE, undefined).bands;
    expect(edge).to.include({ title: "edge", hidden: 14 });
    expect(edge!.flows.some(({ flow: { isWrong } }) => isWrong)).to.equal(true);
    // A flow that gets a little stronger than another one does not take its place.
    const drawn = new Set(edge!.flows.map((drawnFlow) => flowId(drawnFlow.flow)));
    const [last, next] = [flow[14]!, flow[15]!];
    const swapped = read({ ...large, flow: { ...flow, 14: { ...last, rate: 85 }, 15: { ...next, rate: 86 } } });
    const keysWith = (known?: ReadonlySet<string>) =>
      layoutMap(mapByService(swapped), swapped.networks, SIZE, undefined, known).bands[0]!.flows.map((each) =>
        flowId(each.flow),
      );
    expect(keysWith(drawn)).to.have.members([...drawn]);
    expect(keysWith()).not.to.have.members([...drawn]);
  });
});

describe("matrix of the dashboard", () => {
  it("compares what networks say with what was measured", () => {
    const wrong = sampleProbe({ to: "service-3", pairs: 4, wrong: 2 });
    const matrix = matrixOf(read(SMALL, { probe: { "service-1>service-3": wrong } }), undefined);
    expect(matrix.cells.get("service-1>service-2")!.common.map(({ name }) => name)).to.deep.equal(["app"]);
    expect(matrix.cells.get("service-1>service-3")!.common).to.deep.equal([]);
    expect(matrix.wrong.map(({ from, to }) => [from, to])).to.deep.equal([["service-1", "service-3"]]);
    expect(matrixOf(read(SMALL), "edge").names).to.deep.equal(["service-1", "service-6"]);
  });
});
