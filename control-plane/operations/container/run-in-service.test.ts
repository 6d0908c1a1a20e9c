import { expect } from "chai";
import { nodeView } from "#control-plane/nodes/view/testing/node-view.ts";
import { removeService } from "#control-plane/operations/services/services.ts";
import { operatedCluster } from "#control-plane/operations/testing/operated-cluster.ts";
import { makeNetwork } from "#control-plane/orchestrator/testing/fake-cluster.ts";
import { homeOf } from "#control-plane/state/keys.ts";
import { RunInServiceRequest } from "#proto/gen/control.ts";
import { NodeAvailability } from "#proto/gen/types.ts";
import { workloadIdOf } from "#specs/policy/workload.ts";
import { runInService } from "./run-in-service.ts";

let c: ReturnType<typeof operatedCluster>;
const mounts = [{ type: "volume", source: "data", target: "/data" }];
const run = (request = {}) =>
  c.run((tx) => runInService(tx, c.ctx, RunInServiceRequest.fromPartial({ service: "db", args: ["ls"], ...request })));
const report = (id) =>
  c.changeNode(id, (node) => ({ ...node, description: { ...node.description, volumes: ["data"] } }));
const nodeOf = (slot) => c.running("db").find((task) => task.slot === slot).nodeId;

describe("a container of `service run`", () => {
  beforeEach(() => {
    c = operatedCluster(3);
    c.run((tx) => tx.put("network", makeNetwork("net1")));
  });

  it("has the settings of a replica, except those that would get it connections or take its room", () => {
    const container = {
      mounts,
      command: ["entry"],
      args: ["serve"],
      hostname: "db-{{.Task.Slot}}",
      env: { SLOT: "{{.Task.Slot}}", MODE: "serve" },
      labels: { "traefik.enable": "true" },
      health: { test: ["CMD", "check"] },
    };
    const task = { container, reservations: { memoryBytes: 15e9 }, networks: [{ target: "net1", aliases: ["sql"] }] };
    c.createUndecided("db", { replicas: 2, task });
    const service = c.service("db");
    c.settle();
    const { id } = run({ slot: 2, env: { MODE: "{{.Task.Slot}}" } });
    c.settle();
    const made = c.state.get("task", id);
    expect([made.nodeId, workloadIdOf(made)]).to.deep.equal([nodeOf(2), service.id]);
    expect(made.spec.container).to.deep.include({
      command: ["entry"],
      args: ["ls"],
      hostname: "db-2",
      env: { SLOT: "2", MODE: "{{.Task.Slot}}" },
      labels: { "tswarm.auto-remove": "true" },
    });
    const view = nodeView(c.state, nodeOf(1));
    expect(view.get(`endpoint/net1/${id}`).item.value)
      .to.include({ serviceId: "" })
      .and.not.to.have.property("unreadyFor", service.id);
    expect(view.has(`service/net1/${id}`)).to.equal(false);
  });

  it("finds the data of a service that was scaled to 0", () => {
    report("n3");
    c.create("db", { replicas: 0, task: { container: { mounts } } });
    expect(homeOf(run())).to.equal("n3");
  });

  it("gets no new volume instead of one that it can't reach, and not that of another replica", () => {
    c.createUndecided("db", { replicas: 2, task: { container: { mounts } } });
    c.settle();
    for (const slot of [1, 2]) report(nodeOf(slot));
    expect(() => run({ slot: 3 })).to.throw(/db.3 has no volumes yet/);
    c.changeNode(nodeOf(1), (node) => ({ ...node, spec: { ...node.spec, availability: NodeAvailability.DRAIN } }));
    expect(() => run({ slot: 1 })).to.throw(/no node can run a container of db.*not available/);
    c.settle();
    expect(() => run({ slot: 1 })).to.throw(/the data of volume data is on/);
  });

  it("gets only the volume of its own slot while the service is scaled to 0", () => {
    const data = { volumes: ["data"], volumeOwners: [{ volume: "data", service: "db", slot: 2 }] };
    c.changeNode("n3", (node) => ({ ...node, description: { ...node.description, ...data } }));
    c.create("db", { replicas: 0, task: { container: { mounts } } });
    expect(homeOf(run({ slot: 2 }))).to.equal("n3");
    for (const slot of [0, 4]) expect(() => run({ slot })).to.throw(/has no volumes yet/);
  });

  it("is stopped with its service", () => {
    c.create("db", { task: { networks: [{ target: "net1" }] } });
    const { id } = run();
    c.settle();
    c.run((tx) => removeService(tx, c.ctx, { ref: "db" }));
    c.settle();
    expect(c.state.get("task", id)).to.equal(undefined);
  });

  it("follows the constraints, and needs a command", () => {
    c.create("db", { replicas: 0, task: { placement: { constraints: ["node.hostname==n2"] } } });
    expect(homeOf(run())).to.equal("n2");
    expect(() => run({ args: [] })).to.throw(/the command is missing/);
  });
});
