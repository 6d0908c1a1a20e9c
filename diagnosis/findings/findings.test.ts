import { expect } from "chai";
import {
  NOW,
  sampleAbout,
  sampleCluster,
  sampleFlow,
  sampleNode,
  sampleProbe,
  sampleRoute,
  sampleService,
  sampleTask,
} from "#dashboard/testing/sample-cluster.ts";
import { applyChanges, type Changes, emptyRecords } from "#diagnosis/records/changes.ts";
import { type Cluster, clusterOf } from "#diagnosis/records/cluster.ts";
import type { NodeRecord, ServiceRecord, TaskRecord } from "#diagnosis/records/records.ts";
import { driftRecord, faultRecord, updateRecord } from "#diagnosis/records/records-of.ts";
import { DoctorResponse } from "#proto/gen/control.ts";
import { FaultSpec } from "#proto/gen/fault.ts";
import { Service, UpdateState } from "#proto/gen/types.ts";
import type { Drift } from "#proto/model/drift.ts";
import { findingsAbout, findingsOf, KINDS, suspectsOf } from "./findings.ts";
import { incidentsOf, isAlerting, SUBJECT_OF, symptomsOf } from "./symptoms.ts";

const node = (more: Partial<NodeRecord>): Changes => ({ node: { "node-3": sampleNode({ name: "node-3", ...more }) } });
const service = (more: Partial<ServiceRecord>): Changes => ({
  service: { "service-2": sampleService({ name: "service-2", running: 0, ...more }) },
});
const loss = (at: number): Changes => ({
  ...service({}),
  cluster: {
    cluster: sampleAbout({ losses: [{ volume: "data", service: "service-2", node: "node-4", at, snapshot: "" }] }),
  },
});
const task = (more: Partial<TaskRecord>): Changes => ({
  task: { "service-2.1": sampleTask({ name: "service-2.1", service: "service-2", error: "x", ...more }) },
});
const route: (...more: Parameters<typeof sampleRoute>) => Changes = (...more) => {
  const record = sampleRoute(...more);
  return { route: { [record.url]: record } };
};
const failure = { code: "authority_down", message: "x", remedy: "y", since: 1, retryAt: 0 };
const underPolicy = (isAudited: boolean): Changes => ({
  flow: { a: sampleFlow({ from: "service-1", policy: { isAudited, rate: 1, reason: "x", remedy: "y" } }) },
});
const drift = (more: Partial<Drift>): Changes => ({
  drift: { "node-1": driftRecord(DoctorResponse.fromPartial({ findings: [{ outcome: "open", ...more }] })) },
});
const update = {
  isRollback: false,
  from: "",
  to: "",
  startedAt: 1,
  endedAt: 0,
  isPaused: false,
  message: "",
  policy: "",
};

const ENDS = {
  nodes: ["node-1", "node-2"],
  network: "app",
  client: "service-1.1",
  server: "service-2.1",
  since: 1,
} as const;
const resolver = (hasFallback: boolean): Changes => ({
  drift: {
    "node-2": driftRecord(DoctorResponse.fromPartial({ notices: [{ resolver: { address: "x", hasFallback } }] })),
  },
});
const failingRequests = (failed: number, requests: number) =>
  driftRecord(
    DoctorResponse.fromPartial({
      failingRequests: [{ serviceId: "service-2", port: 8000, statusClass: "5xx", failed, requests, since: 1 }],
    }),
  );
const causeIn = (task: string | undefined, code = "not_listening") => ({
  ...{ at: NOW, reached: false, summary: "the cause", remedy: "the remedy", steps: [], stations: [] },
  cause: { code, key: `${code} ${task}`, place: { node: "node-2", task } },
});
const injected = (endsAt: number): Changes => {
  const spec = FaultSpec.fromPartial({
    from: { serviceId: "service-1" },
    to: { serviceId: "service-2" },
    partition: true,
  });
  const tasks = new Map(["service-1", "service-2"].map((id) => [`${id}.1`, sampleTask({ service: id })]));
  return { fault: { f: faultRecord({ ...spec, durationMs: endsAt - 1 }, 1, tasks) } };
};

const backup = (more: object) => {
  const times = { failingSince: 1, dueAt: 1, lateAt: NOW + 1 };
  const backups = [{ volume: "a", subject: "a", node: "", error: "", cleanupError: "", ...times, ...more }];
  return { cluster: { cluster: sampleAbout({ backups }) } };
};

const troubledMove = (hasFailed) => ({
  cluster: {
    cluster: sampleAbout({ volumeTroubles: [{ volumes: ["data"], work: "move", reason: "x", since: 1, hasFailed }] }),
  },
});
const budgetWait = { change: "drain", service: "service-2", replicas: ["service-2.1"], since: 1, until: 0 };

const silentTunnel = (publicAddr) => ({
  node: Object.fromEntries(
    ["node-2", "node-3"].map((name) => {
      const silentNodes = name === "node-3" ? ["node-2"] : [];
      return [name, sampleNode({ name, tunnel: { hasTunnel: true, lan: "", port: 4793, publicAddr, silentNodes } })];
    }),
  ),
});

/** One fault of each kind. Programs rely on these codes. */
const FAULTS: Readonly<Record<string, Changes>> = {
  managers_impaired: { cluster: { cluster: sampleAbout({ warnings: ["x"] }) } },
  event_bus_failing: { cluster: { cluster: sampleAbout({ busError: "x" }) } },
  node_down: node({ isReady: false, problem: "x" }),
  address_translated: node({ translation: { source: "203.0.113.7", isForwarded: true } }),
  address_shared: {
    node: {
      "node-2": sampleNode({ name: "node-2", tunnel: { vtep: "10.0.0.2", lanAddr: "10.0.0.2", silentNodes: [] } }),
      "node-3": sampleNode({ name: "node-3", tunnel: { vtep: "198.18.192.1", lanAddr: "10.0.0.2", silentNodes: [] } }),
    },
  },
  overlays_exposed: node({ isExposed: true }),
  tunnel_unavailable: node({ tunnel: { obstacle: "x", silentNodes: [] } }),
  tunnel_silent: silentTunnel("203.0.113.7"),
  relay_lost: silentTunnel(""),
  node_degraded: node({ problem: "x" }),
  node_duplicated: node({ secondHosts: [{ address: "192.0.2.77", since: 1 }] }),
  drain_stuck: task({ error: "", node: "node-3", drainError: "x" }),
  node_overloaded: node({ pressures: [{ resource: "cpu", consumer: "web.1", taskId: "t", since: 1 }] }),
  disk_filling: node({ diskWarning: { text: "x", since: 1 } }),
  floating_address_not_held: {
    cluster: { cluster: sampleAbout({ floating: [{ address: "192.0.2.50", node: "", problem: "x" }] }) },
  },
  floating_address_conflict: {
    cluster: { cluster: sampleAbout({ floating: [{ address: "192.0.2.50", node: "a", problem: "x" }] }) },
  },
  floating_address_hook_failed: {
    cluster: {
      cluster: sampleAbout({ floating: [{ address: "192.0.2.50", node: "a", problem: "", hookError: "x" }] }),
    },
  },
  backup_failed: backup({ error: "x" }),
  backup_late: backup({ lateAt: 1 }),
  backup_missing: backup({ unsavedSince: 1 }),
  backup_incomplete: backup({ unsavedImages: ["app:1 (no node has it)"] }),
  backup_cleanup_failed: backup({ cleanupError: "x" }),
  backup_damaged: backup({ verified: [{ series: "a/a.1", snapshot: "1", at: 1, damage: "x" }] }),
  backup_repository_damaged: backup({ check: { damage: "x", damagedSince: 1 } }),
  backup_check_failed: backup({ check: { error: "x", triedAt: 1 } }),
  restore_waits: {
    cluster: { cluster: sampleAbout({ restores: [{ volume: "a", subject: "a", reason: "x", since: 1 }] }) },
  },
  path_lost: drift({ path: { scope: "all", node: "", from: "a", to: "b" } }),
  containers_silent: drift({ path: { scope: "container", node: "", from: "a", to: "service-3.1" } }),
  node_drifted: drift({}),
  drift_recurring: drift({ outcome: "repaired", repairs: 3, at: NOW }),
  fault_injected: injected(NOW + 1),
  packets_lost: { path: { p: { ...ENDS, lost: 30 } } },
  mtu_hole: { path: { q: { ...ENDS, lost: 0, hole: { bytes: 1_200, mtu: 1_450 } } } },
  server_hung: { hung: { "service-2.1": { ...causeIn("service-2.1", "paused"), since: 1 } } },
  policy_incomplete: {
    drift: { "node-1": driftRecord(DoctorResponse.fromPartial({ notices: [{ unfilteredTaskId: "service-1.1" }] })) },
  },
  resolver_dead: resolver(false),
  resolver_skipped: resolver(true),
  managers_at_risk: { cluster: { cluster: sampleAbout({ advice: ["x"] }) } },
  node_unavailable: node({ availability: "drain" }),
  subnet_filling: { addresses: { app: { used: 240, size: 253 } } },
  route_conflict: { conflict: { a: { node: "node-1", network: "app", route: "x", subnet: "y" } } },
  connections_failing: { flow: { a: sampleFlow({ from: "service-1", to: "service-2", node: "node-1", failed: 1 }) } },
  connections_denied: underPolicy(false),
  connections_audited: underPolicy(true),
  pings_lost: { probe: { a: sampleProbe() } },
  isolation_broken: { probe: { b: sampleProbe({ isExpected: false }) } },
  name_unknown: { lookup: { a: { from: "service-1", name: "x", since: 1 } } },
  update_paused: service({ update: { ...update, isPaused: true, endedAt: 2 } }),
  task_pending: task({ state: "waiting", node: "" }),
  task_rejected: task({ state: "failed", isRejected: true }),
  task_failing: task({ state: "failed" }),
  task_stuck: task({ error: "", wait: { text: "x", since: NOW - 60_000, isBounded: false } }),
  task_not_stopping: { task: { old: sampleTask({ service: "service-1", isWanted: false, stopsBy: NOW - 60_000 }) } },
  health_check_failing: task({ error: "", failingCheck: { output: "x", since: NOW - 60_000 } }),
  process_killed: task({ error: "", oomKills: { count: 1, lastAt: NOW, memoryLimit: 0 } }),
  process_killed_earlier: task({ error: "", oomKills: { count: 1, lastAt: 1, memoryLimit: 0 } }),
  files_not_replaced: task({ error: "", staleFiles: { error: "ENOSPC", since: 1 } }),
  volume_work_waiting: troubledMove(false),
  move_failed: troubledMove(true),
  change_waiting: task({ error: "", budgetWait }),
  change_blocked: {
    ...task({ error: "", node: "node-3" }),
    ...node({ isReady: false }),
    cluster: { cluster: sampleAbout({ volumeWaits: [{ subject: "volume data", wait: budgetWait }] }) },
  },
  run_skipped: service({ skipped: { count: 1, since: 1, reason: "x", code: "run_active" } }),
  run_replaced: service({ replaced: { count: 1, since: 1 } }),
  task_slow: task({ error: "", wait: { text: "x", since: NOW, isBounded: true, busySince: NOW - 60_000 } }),
  nodes_connecting: { cluster: { cluster: sampleAbout({ awaitedNodes: ["node-3"] }) } },
  secret_split: {
    service: {
      "service-1": sampleService({ name: "service-1", secretVersions: { key: "a" } }),
      "service-2": sampleService({ name: "service-2", secretVersions: { key: "b" } }),
    },
  },
  rotation_paused: service({ pausedRotation: { secret: "shop_key", error: "web.1 has failed", since: NOW } }),
  secret_removed: service({ removedSecret: "shop_key", stack: "shop" }),
  canary_undecided: service({ undecidedCanary: "node-1 sends no measurements" }),
  load_missing: service({ missingLoad: "node-1 sends no measurements" }),
  data_lost: loss(NOW),
  volume_missing: {
    cluster: { cluster: sampleAbout({ missingVolumes: [{ name: "data", nodeId: "node-1", since: NOW }] }) },
  },
  volumes_unknown: { cluster: { cluster: sampleAbout({ nodesWithUnknownVolumes: ["node-1"] }) } },
  data_lost_earlier: loss(NOW - 3_600_000),
  service_stuck: service({ hasFailed: true }),
  container_failing: { task: { box: sampleTask({ service: "", state: "unhealthy" }) } },
  service_updating: service({ update }),
  service_starting: service({ desired: 2 }),
  proxy_failing: node({ proxy: { error: "x" } }),
  route_rejected: route({ rejections: [{ nodeId: "node-1", node: "node-1", error: "x" }] }),
  route_without_backends: route({ backends: 0 }),
  route_redirect_loop: {
    route: {
      ...route({ redirect: "a.example" }).route,
      ...route({ host: "a.example", redirect: "shop.example.com" }).route,
    },
  },
  wildcard_redirect_loop: route({ host: "*.a.example", redirect: "www.a.example" }),
  route_denied: route({ denial: { reason: "x", remedy: "y" } }),
  route_backends_failing: {
    ...route(),
    flow: { a: sampleFlow({ from: "", to: "service-2", proxyEnd: "from", port: 8000, rate: 0, failed: 1 }) },
  },
  route_requests_failing: { ...route(), drift: { "node-3": failingRequests(10, 10) } },
  certificate_failing: route({}, { failure, notAfter: NOW }),
  certificate_expired: route({}, { notAfter: NOW }),
  certificate_expiring: route({}, { notAfter: NOW + 1_000 }),
  certificate_ordering: route({}, { notAfter: 0 }),
  receiver_failing: {
    cluster: { cluster: sampleAbout({ failingReceivers: [{ receiver: "ops", error: "x", since: 1 }] }) },
  },
  acme_unset: route({}, { source: "local" }),
};

const clusterWith = (...faults: readonly Changes[]): Cluster => {
  const records = emptyRecords();
  for (const changes of [sampleCluster({ nodes: 3, services: 3, tasksPerService: 1 }), ...faults])
    applyChanges(records, changes);
  return clusterOf(records, NOW);
};

const codesWith = (...faults: readonly Changes[]): string[] =>
  findingsOf(clusterWith(...faults)).map(({ code }) => code);

describe("the finding of a task that work on its volume holds back", () => {
  it("does not blame the nodes", () => {
    const [{ title }] = findingsOf(clusterWith(task({ state: "waiting", node: "", isFenced: true, createdAt: 1 })));
    expect(title).to.equal("service-2.1 waits for its volume");
  });
});

describe("findings of redirects", () => {
  it("are none for redirects without tasks", () => {
    const redirect = (host: string, to: string) => route({ host, redirect: to, port: 0, backends: 0 });
    expect(codesWith(redirect("a.example", "b.example"), redirect("b.example", "c.example"))).to.eql([]);
  });

  it("name a wildcard that redirects to a host which it covers, unless that has its own route", () => {
    const wildcard = route({ host: "*.a.example", redirect: "www.a.example", port: 0, backends: 0 });
    expect(codesWith(wildcard)).to.eql(["wildcard_redirect_loop"]);
    expect(codesWith(wildcard, route({ host: "www.a.example" }))).to.eql([]);
  });

  it("don't advise an authority for a host that keeps the local CA", () =>
    expect(codesWith(route({ issuer: "local" }, { source: "local" }))).to.eql([]));
});

describe("findings with causes", () => {
  const refused = (from: string, node: string) =>
    sampleFlow({ from, node, to: "service-2", failed: 1, reason: "refused" });
  const CLIENTS: Changes = {
    task: { box: sampleTask({ name: "box", service: "", node: "node-1" }) },
    flow: { a: refused("service-1", "node-1"), b: refused("box", "node-1"), c: refused("service-3", "node-3") },
  };
  const inServer = causeIn("service-2.1");

  it("are one for all clients, also for those that were not examined", () => {
    const cluster = clusterWith(CLIENTS, { explanation: { a: inServer, b: inServer } });
    const findings = findingsOf(cluster);
    expect(findings).to.have.length(1);
    const affected = ["box", "service-1", "service-3"].map((client) => `${client} → service-2:5432`);
    expect(findings[0]).to.deep.include({ text: "the cause", remedy: "the remedy", cause: inServer.cause, affected });
    for (const id of ["service-2", "service-2.1", "service-3", "box"])
      expect(
        findingsAbout(cluster, [id]).map(({ text }) => text),
        id,
      ).to.eql(["the cause"]);
  });

  it("are none for a client that is refused by one address family, and connects by the other", () => {
    const explanation = { a: { ...inServer, cause: undefined, reached: true } as never };
    const a = refused("service-1", "node-1");
    expect(codesWith({ flow: { a }, explanation })).to.eql([]);
    expect(codesWith({ flow: { a: { ...a, rate: 0 } }, explanation })).to.eql(["connections_failing"]);
  });

  it("don't blame the path to a node for a cause in its only container", () => {
    const silent = drift({ path: { scope: "all", node: "", from: "service-1.1", to: "service-2.1" } });
    const flow = { a: { ...refused("service-1", "node-1"), reason: "no answer" } } as const;
    expect(codesWith(silent, { node: { "node-3": null }, flow, explanation: { a: inServer } })).to.eql([
      "connections_failing",
    ]);
  });

  it("are two for two causes with the same symptom", () =>
    expect(codesWith(CLIENTS, { explanation: { a: inServer, b: causeIn("box") } })).to.have.length(2));

  it("are one for different symptoms", () => {
    const probe = { x: sampleProbe({ from: "service-3", tasks: ["service-3.1", "service-2.1"] }) };
    const explanation = { a: inServer, "silent service-3.1>service-2.1": inServer };
    expect(codesWith(FAULTS.connections_failing!, { probe, explanation })).to.eql(["connections_failing"]);
  });

  for (const code of ["fault_injected", "server_hung"])
    it(`are not hidden by ${code} if the cause is another one`, () =>
      expect(codesWith(FAULTS[code]!, FAULTS.connections_failing!, { explanation: { a: inServer } })).to.eql([
        code,
        "connections_failing",
      ]));

  it("ask for no probes in a healthy cluster, and for one for each failure", () => {
    expect(suspectsOf(clusterWith())).to.eql([]);
    expect(suspectsOf(clusterWith(CLIENTS)).map(({ client }) => client)).to.eql(["service-1.1", "box", "service-3.1"]);
    expect(suspectsOf(clusterWith(CLIENTS), ["box"])).to.have.length(1);
  });
});

describe("a finding ends, although its record is still there,", () => {
  const works = { ...causeIn(""), reached: true, cause: undefined } as never;
  const removed = (name: string): Changes => ({ service: { [name]: null }, task: { [`${name}.1`]: null } });
  for (const [code, when, change] of [
    ["node_drifted", "a change and its undoing are repaired", drift({ outcome: "repaired", repairs: 2, at: NOW })],
    ["drift_recurring", "the changes stop", drift({ outcome: "repaired", repairs: 9, at: NOW - 61_000 })],
    ["fault_injected", "its time is over", injected(NOW)],
    ["name_unknown", "the client is removed", removed("service-1")],
    ["name_unknown", "the name is found", { explanation: { a: works } }],
    ["pings_lost", "the client is removed", removed("service-1")],
    ["server_hung", "the server is removed", removed("service-2")],
    ["packets_lost", "connections lose nothing", { explanation: { p: works } }],
    ["resolver_dead", "the node is removed", { node: { "node-2": null } }],
    ["route_requests_failing", "the route gets another port", route({ port: 8001 })],
    ["route_conflict", "the network is removed", { network: { app: null } }],
  ] as const)
    it(`${code} when ${when}`, () => expect(codesWith(FAULTS[code]!, change)).to.eql([]));
});

describe("findings of routes", () => {
  it("are none for a local name, plain HTTP, or a new certificate with a short life", () =>
    expect(
      codesWith(
        route({ host: "a.test", isLocal: true }, { source: "local" }),
        route({ scheme: "http" }),
        route({}, { notAfter: NOW + 86_400_000 }),
      ),
    ).to.eql([]));

  it("add up the failing requests of all nodes, and name all routes to the port", () => {
    const drift = { "node-1": failingRequests(10, 30), "node-2": failingRequests(10, 10) };
    const findings = findingsOf(clusterWith(route(), route({ path: "/api" }), { drift }));
    expect(findings.map(({ title, text, command }) => [title, text, command])).to.eql([
      [
        "Requests for https://shop.example.com and https://shop.example.com/api fail",
        "On node-1 and node-2, 50% of the last 40 requests to port 8000 of service-2 got status 5xx or no answer",
        "tsctl net why outside https://shop.example.com",
      ],
    ]);
  });

  for (const cause of [
    "route_without_backends",
    "route_denied",
    "route_backends_failing",
    "server_hung",
    "service_starting",
  ])
    it(`leave out failing requests that ${cause} explains`, () =>
      expect(codesWith(FAULTS.route_requests_failing!, FAULTS[cause]!)).to.eql([cause]));

  it("are one for all hosts and paths with the same failure", () => {
    const routes = [{ host: "a.example" }, { host: "a.example", path: "/api" }, { host: "b.example" }];
    const findings = findingsOf(clusterWith(...routes.map((each) => route(each, { failure }))));
    expect(findings.map(({ args }) => args.hosts)).to.eql([["a.example", "b.example"]]);
  });
});

describe("a task without a node", () => {
  for (const [filter, subject, command] of [
    ["available", "", "node update --availability active node-3"],
    ["constraint", "node.labels.rack==a", "node update --label-add rack=a NODE"],
    ["resources", "cpu", "service update --reserve-cpu CPUS service-2"],
    ["max-replicas", "", "service update --replicas-max-per-node 0 service-2"],
    ["encryption", "", "describe node node-3"],
    ["", "", "service ps --no-trunc service-2"],
  ] as const)
    it(`has the remedy "${command}"`, () => {
      const waiting = task({ state: "waiting", node: "", obstacle: { filter, subject, node: "node-3" } });
      expect(findingsOf(clusterWith(waiting))[0]!.command).to.equal(`tsctl ${command}`);
    });
});

describe("the kinds of findings", () => {
  it("advise no rollback of a rotation", () => {
    const status = { state: UpdateState.UPDATE_PAUSED, startedAt: 1, completedAt: 1 };
    const update = updateRecord(Service.fromPartial({ rotation: { status, secret: "key" } }));
    const paused = service({ isUpdating: true, update, pausedRotation: { secret: "key", error: "failed", since: 1 } });
    expect(findingsOf(clusterWith(paused)).map(({ command }) => command)).to.eql(["tsctl secret rotate key FILE"]);
  });

  it("advise no forced update that would skip a migration, or run nothing", () => {
    const textWith = (more) =>
      findingsOf(clusterWith(service({ hasFailed: true, ...more }), FAULTS.task_failing))[0].text;
    expect(textWith({})).to.contain("--force");
    expect(textWith({ waits: { completions: ["migrate"] } })).not.to.contain("--force");
    const paused = { ...update, endedAt: 1, isPaused: true };
    const [finding] = findingsOf(
      clusterWith(service({ runsOnce: true, desired: 0, isUpdating: true, update: paused })),
    );
    expect(finding.command).to.equal("tsctl service scale service-2=1");
  });

  it("put advice last", () =>
    expect(codesWith(FAULTS.managers_at_risk!, FAULTS.service_starting!, FAULTS.mtu_hole!)).to.eql([
      "mtu_hole",
      "service_starting",
      "managers_at_risk",
    ]));

  it("each have a code of their own, and a test", () =>
    expect(KINDS.map(({ code }) => code)).to.have.members(Object.keys(FAULTS)));

  for (const { code, example } of KINDS)
    it(`${code} is found, with its documented arguments`, () => {
      expect(codesWith(FAULTS[code]!)).to.eql([code]);
      expect(findingsOf(clusterWith(FAULTS[code]!))[0]!.args).to.have.keys(Object.keys(example));
    });

  for (const [cause, consequence] of [
    ["node_down", "containers_silent"],
    ["path_lost", "connections_failing"],
    ["path_lost", "pings_lost"],
    ["packets_lost", "connections_failing"],
    ["server_hung", "connections_failing"],
    ["fault_injected", "connections_failing"],
    ["fault_injected", "packets_lost"],
    ["service_starting", "connections_failing"],
    ["update_paused", "task_failing"],
    ["service_starting", "route_without_backends"],
  ] as const)
    it(`${cause} explains ${consequence}`, () =>
      expect(codesWith(FAULTS[cause]!, FAULTS[consequence]!)).to.eql([cause]));

  it("explain only what depends on the same object", () =>
    expect(codesWith(FAULTS.node_down!, FAULTS.task_pending!)).to.eql(["node_down", "task_pending"]));

  it("are shown for one object with their causes", () => {
    const cluster = clusterWith(FAULTS.update_paused!, FAULTS.task_failing!, FAULTS.disk_filling!);
    expect(findingsAbout(cluster, ["service-2.1"]).map(({ code }) => code)).to.eql(["update_paused", "task_failing"]);
  });

  it("keep their identity, groups, order and suppression if they are reworded", () => {
    const second = (error: string): Changes => ({
      task: { "service-3.1": sampleTask({ service: "service-3", state: "failed", error }) },
    });
    const faults = [...Object.values(FAULTS), second("x"), second("y")];
    const clusters = faults.flatMap((a) => faults.map((b) => clusterWith(a, b)));
    const shown = () =>
      clusters.map((cluster) => findingsOf({ ...cluster }).map(({ title, text, command, ...rest }) => rest));
    const before = shown();
    const originals = KINDS.map((kind) => ({ ...kind }));
    let calls = 0;
    try {
      for (const words of [() => "the same", () => `different ${calls--}`]) {
        for (const kind of KINDS) Object.assign(kind, { title: words, text: words, remedy: words });
        expect(shown()).to.eql(before);
      }
    } finally {
      for (const [i, kind] of KINDS.entries()) Object.assign(kind, originals[i]);
    }
    expect(calls).to.be.below(0);
  });

  it("don't depend on the words of nodes", () => {
    expect(codesWith(drift({ outcome: "repaired", repairs: 1, action: "failed; changed again" }))).to.eql([]);
    expect(codesWith(drift({ action: "repaired", object: "all other nodes" }))).to.eql(["node_drifted"]);
    const cluster = clusterWith(service({ memoryLimit: 1 }), task({ state: "failed", error: "out of memory" }));
    expect(findingsOf(cluster)[0]!.command).to.equal("tsctl service logs --tail 50 service-2");
  });
});

describe("risks in a cluster that works", () => {
  for (const code of ["policy_incomplete", "secret_split", "backup_incomplete"])
    it(`fail status: ${code}`, () => {
      const cluster = clusterWith(FAULTS[code]);
      expect(findingsOf(cluster).map(({ kind }) => kind)).to.eql(["wrong"]);
    });

  it("include a translated address, which hides no lost path", () => {
    expect(findingsOf(clusterWith(FAULTS.address_translated)).map(({ kind }) => kind)).to.eql(["advice"]);
    const lost = drift({ path: { scope: "all", node: "node-3", from: "service-1.1", to: "service-3.1" } });
    expect(codesWith(FAULTS.address_translated, lost)).to.eql(["path_lost", "address_translated"]);
  });
});

describe("symptoms", () => {
  const alerting = KINDS.filter(isAlerting);

  it("have subjects that are arguments of their kinds", () => {
    expect([...SUBJECT_OF.keys()]).to.have.members(alerting.map(({ code }) => code));
    for (const { code, example } of alerting)
      expect(Object.keys(example), code).to.include.members(SUBJECT_OF.get(code));
  });

  it("give the same findings as the faults of each kind", () => {
    for (const { code } of alerting) {
      const cluster = clusterWith(FAULTS[code]);
      const found = incidentsOf(symptomsOf(cluster, () => []).roots).map(({ finding }) => finding);
      expect(found, code)
        .to.eql(findingsOf(cluster).filter((finding) => finding.code === code))
        .and.have.length(1);
    }
  });
});

describe("a finding after a release", () => {
  const failing = (releasedAt: number, since: number, ...more: Changes[]) =>
    clusterWith(
      service({ stack: "shop", release: { number: 7, deployedAt: releasedAt } }),
      task({ state: "failed", since }),
      ...more,
    );

  it("names it and its rollback, also as an alert", () => {
    const cluster = failing(NOW - 3_600_000, NOW - 3_500_000);
    const [{ finding }] = incidentsOf(symptomsOf(cluster, () => []).roots);
    expect(finding).to.deep.equal(findingsOf(cluster)[0]);
    expect(finding.release).to.deep.equal({ stack: "shop", number: 7, command: "tsctl stack rollback shop" });
    expect(finding.text).to.match(
      /\. Release 7 of stack shop may be the cause. To undo it: tsctl stack rollback shop$/,
    );
  });

  it("does not if it has begun before or long after it, or is one of a node", () => {
    const findings = [
      findingsOf(failing(NOW - 1_000, NOW - 2_000)),
      findingsOf(failing(NOW - 700_000, NOW - 1_000)),
      findingsOf(failing(NOW - 1_000, NOW - 2_000, node({ isReady: false, problem: "down" }))),
    ];
    for (const list of findings)
      expect(list.map(({ release }) => release)).to.eql(list.map(() => undefined)).and.not.be.empty;
  });
});
