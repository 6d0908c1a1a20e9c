import { expect } from "chai";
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
import { applyChanges, type Changes, emptyRecords } from "#diagnosis/records/changes.ts";
import { type Cluster, clusterOf } from "#diagnosis/records/cluster.ts";
import type { NodeRecord, ServiceRecord, TaskRecord } from "#diagnosis/records/records.ts";
import { driftRecord } from "#diagnosis/records/records-of.ts";
import { DoctorResponse } from "#proto/gen/control.ts";
import type { Drift } from "#proto/model/drift.ts";
import { findingsAbout, findingsOf, KINDS } from "./findings.ts";

const node = (more: Partial<NodeRecord>): Changes => ({ node: { "node-3": sampleNode({ name: "node-3", ...more }) } });
const service = (more: Partial<ServiceRecord>): Changes => ({
  service: { "service-2": sampleService({ name: "service-2", running: 0, ...more }) },
});
const task = (more: Partial<TaskRecord>): Changes => ({
  task: { "service-2.1": sampleTask({ name: "service-2.1", service: "service-2", error: "x", ...more }) },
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

/** One fault of each kind. Programs rely on these codes. */
const FAULTS: Readonly<Record<string, Changes>> = {
  managers_impaired: { cluster: { cluster: sampleAbout({ warnings: ["x"] }) } },
  event_bus_failing: { cluster: { cluster: sampleAbout({ busError: "x" }) } },
  node_down: node({ isReady: false, problem: "x" }),
  node_degraded: node({ problem: "x" }),
  drain_stuck: task({ error: "", node: "node-3", drainError: "x" }),
  disk_filling: node({ diskWarning: { text: "x", since: 1 } }),
  path_lost: drift({ path: { scope: "all", node: "", from: "a", to: "b" } }),
  containers_silent: drift({ path: { scope: "container", node: "", from: "a", to: "service-3.1" } }),
  node_drifted: drift({ outcome: "repaired", repairs: 2 }),
  connections_failing: { flow: { a: sampleFlow({ from: "service-1", to: "service-2", node: "node-1", failed: 1 }) } },
  pings_lost: { probe: { a: sampleProbe() } },
  isolation_broken: { probe: { b: sampleProbe({ isExpected: false }) } },
  name_unknown: { lookup: { a: { from: "service-1", name: "x", since: 1 } } },
  update_paused: service({ update: { ...update, isPaused: true, endedAt: 2 } }),
  task_pending: task({ state: "waiting", node: "" }),
  task_rejected: task({ state: "failed", isRejected: true }),
  task_failing: task({ state: "failed" }),
  service_stuck: service({ hasFailed: true }),
  container_failing: { task: { box: sampleTask({ service: "", state: "unhealthy" }) } },
  service_updating: service({ update }),
  service_starting: service({ desired: 2 }),
};

const clusterWith = (...faults: readonly Changes[]): Cluster => {
  const records = emptyRecords();
  for (const changes of [sampleCluster({ nodes: 3, services: 3, tasksPerService: 1 }), ...faults])
    applyChanges(records, changes);
  return clusterOf(records, NOW);
};

const codesWith = (...faults: readonly Changes[]): string[] =>
  findingsOf(clusterWith(...faults)).map(({ code }) => code);

describe("the kinds of findings", () => {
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
    ["service_starting", "connections_failing"],
    ["update_paused", "task_failing"],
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
    const shown = () => clusters.map((cluster) => findingsOf(cluster).map(({ title, text, command, ...rest }) => rest));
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

  it("don't include what an agent of an earlier version has repaired", () =>
    expect(codesWith(drift({ outcome: undefined, action: "repaired" }))).to.eql([]));
});
