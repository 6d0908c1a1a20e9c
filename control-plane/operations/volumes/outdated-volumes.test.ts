import { expect } from "chai";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { Node, Service, ServiceSpec, Task, TaskState, VolumeRecord } from "#proto/gen/types.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { volumeWarnings } from "./volume-warnings.ts";

const DAY_MS = 86_400_000;

/** Slot 1 has used its volume on n1, and slot 2 on n2 until `laterMs` afterwards. */
const warnings = ({ laterMs = DAY_MS, replicas = 1, source = "data", isRunning = false }) => {
  const state = createState();
  const task = { container: { mounts: [{ type: "volume", source, target: "/data" }] } };
  const spec = ServiceSpec.fromPartial({ annotations: { name: "db" }, replicas, task });
  commit(state, (tx) => {
    for (const slot of [1, 2]) {
      const [nodeId, name] = [`n${slot}`, source.replace("{{.Task.Slot}}", slot)];
      const use = { owners: [{ service: "db", slot }], usedAt: 2 * DAY_MS + (slot - 1) * laterMs };
      tx.put("node", Node.fromPartial({ id: nodeId, description: { hostname: nodeId }, hasVolumeRecords: true }));
      tx.put("volume", VolumeRecord.fromPartial({ id: volumeId(nodeId, name), nodeId, name, ...use }));
    }
    tx.put("service", Service.fromPartial({ id: "db", spec }));
    const desiredState = isRunning ? TaskState.TASK_RUNNING : TaskState.TASK_SHUTDOWN;
    tx.put(
      "task",
      Task.fromPartial({ id: "t", serviceId: "db", slot: 2, desiredState, status: { state: desiredState } }),
    );
  });
  return volumeWarnings(state, spec).filter((text) => text.includes("later"));
};

describe("a service that starts from nothing", () => {
  it("warns if a higher slot has later files", () => {
    expect(warnings({}).join()).to.contain("volume data on n1, although another replica has used data on n2 later");
    expect(warnings({ source: "data-{{.Task.Slot}}" }).join()).to.match(/data-1 on n1.*data-2 on n2.*volume clone/);
  });

  for (const change of [
    { laterMs: 30_000 },
    { laterMs: -DAY_MS },
    { replicas: 2 },
    { replicas: 0 },
    { isRunning: true },
  ])
    it(`does not warn with ${JSON.stringify(change)}`, () => expect(warnings(change)).to.deep.equal([]));
});
