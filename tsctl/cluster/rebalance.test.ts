// Runs the command against a real manager in this process. There is no leader loop, so the moves don't begin.
import { expect } from "chai";
import type { Control } from "#client/connection.ts";
import { startTestManager, type TestManager } from "#control-plane/manager/testing/manager.ts";
import { applyNodeSession } from "#control-plane/operations/index.ts";
import { ControlDefinition } from "#proto/gen/control.ts";
import { NodeDescription, Service, Task, TaskState } from "#proto/gen/types.ts";
import { createClient } from "#proto/rpc/client.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";

describe("tsctl cluster rebalance", () => {
  let manager: TestManager;
  let control: Control;
  const run = async (...flags: string[]) =>
    (await tsctl(new FakeCluster(), ["cluster", "rebalance", ...flags], { control })).out;
  const images = [{ digest: "sha256:1", names: ["localhost/web:1"] }];

  before(async () => {
    manager = await startTestManager();
    control = createClient(ControlDefinition, manager.dial(await manager.identity("m1", "manager")));
  });
  after(() => manager.close());

  it("shows the plan, carries it out, and names the moves in progress", async () => {
    const { replicated } = manager;
    expect(await run()).to.equal("The cluster is balanced\n");
    await replicated.write((tx, ctx) => {
      const task = { container: { image: "localhost/web:1" } };
      const spec = { annotations: { name: "web" }, replicas: 4, task };
      tx.put("service", Service.fromPartial({ id: "web", specVersion: 1, spec }));
      for (const slot of [1, 2, 3, 4]) {
        const own = { id: `web${slot}`, name: `web.${slot}`, slot, nodeId: "m1", serviceId: "web", serviceName: "web" };
        const state = { desiredState: TaskState.TASK_RUNNING, status: { state: TaskState.TASK_RUNNING } };
        tx.put("task", Task.fromPartial({ ...own, ...state, spec: task, specVersion: 1 }));
      }
      const description = NodeDescription.fromPartial({
        hostname: "beta",
        images,
        componentErrors: ["manager: hangs"],
      });
      applyNodeSession(tx, ctx, "w1", { description, addr: "" });
    });
    const reason = "the agent has failing components on beta: see tsctl node ls";
    const stays = `alpha keeps 4 tasks of web: ${reason}\n`;
    expect(await run("--plan")).to.equal(`The cluster is not balanced, but no task can move:\n${stays}`);
    await replicated.write((tx, ctx) => {
      applyNodeSession(tx, ctx, "w1", {
        description: NodeDescription.fromPartial({ hostname: "beta", images }),
        addr: "",
      });
    });
    const moves =
      "SERVICE   TASK      FROM      TO\nweb       web.3     alpha     beta\nweb       web.4     alpha     beta\n";
    const targets = () => replicated.state.tasksOfService("web").map(({ moveTo }) => moveTo);
    expect(await run("--plan")).to.equal(`2 tasks would move:\n${moves}`);
    expect(targets()).to.deep.equal(["", "", "", ""]);
    expect(await run()).to.equal(`2 tasks will move:\n${moves}`);
    expect(targets()).to.have.members(["", "", "w1", "w1"]);
    expect(await run()).to.equal(`An earlier rebalancing is in progress. 2 tasks still to move:\n${moves}`);
    expect(JSON.parse(await run("--format", "json")).moves[0]).to.include({ from: "alpha", to: "beta" });
    const budgetWait = { change: "rebalance", service: "web", replicas: ["web.1"], since: 1, until: 0 };
    await replicated.write((tx) => tx.put("task", { ...tx.get("task", "web3")!, budgetWait }));
    const { err } = await tsctl(new FakeCluster(), ["cluster", "rebalance"], { control });
    expect(err).to.include("web.3: the rebalancing waits for web.1");
  });
});
