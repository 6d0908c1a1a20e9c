import { expect } from "chai";
import { commit } from "#control-plane/operations/testing/network-fixture.ts";
import { createState } from "#control-plane/state/state.ts";
import { Node, Service, ServiceSpec, Task, TaskState, VolumeRecord } from "#proto/gen/types.ts";
import { volumeId } from "#proto/model/volume-records.ts";
import { checkData } from "./data-checks.ts";

const DAY_MS = 86_400_000;

/** Slot 1 has used its volume on n1, and slot 2 on n2 until `laterMs` afterwards. */
const check = ({ laterMs = DAY_MS, replicas = 1, source = "data", isRunning = false }) => {
  const state = createState();
  const mounts = [{ type: "volume", source, target: "/data" }];
  const task = { container: { mounts }, placement: { maxReplicasPerNode: 1 } };
  const spec = ServiceSpec.fromPartial({ annotations: { name: "db" }, replicas, task });
  commit(state, (tx) => {
    for (const slot of [1, 2]) {
      const [nodeId, name] = [`n${slot}`, source.replace("{{.Task.Slot}}", slot) || `db.${slot}.data`];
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
  return () => checkData(state, undefined, state.get("service", "db"));
};

describe("a service that starts from nothing", () => {
  it("is refused if a higher slot has later files", () => {
    expect(check({})).to.throw("db.1 would start with volume data on n1, but db.2 has used data on n2 later");
    expect(check({ source: "data-{{.Task.Slot}}" })).to.throw("--node n1 data-1 && tsctl volume clone data-2 data-1");
    expect(check({ source: "" })).to.throw("tsctl volume clone db.2.data db.1.data");
  });

  for (const change of [
    { laterMs: 30_000 },
    { laterMs: -DAY_MS },
    { replicas: 2 },
    { replicas: 0 },
    { isRunning: true },
  ])
    it(`is accepted with ${JSON.stringify(change)}`, () => expect(check(change)).not.to.throw());
});
