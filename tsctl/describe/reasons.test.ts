import { expect } from "chai";
import { Event, ServiceView } from "#proto/gen/control.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import { eventLines } from "#tsctl/output/event-lines.ts";
import { taskRows } from "#tsctl/service/task-list.ts";
import { FakeCluster, tsctl } from "#tsctl/testing/fake-cluster.ts";
import { stateText } from "./description.ts";
import { describeService } from "./service.ts";
import { describeTask } from "./task.ts";

describe("the reasons of tasks", () => {
  const createReason = { code: "drain", text: "node2 was drained" };
  const stopReason = { code: "backup", text: "volume data was saved" };
  const stopped = Task.fromPartial({ name: "web.1", desiredState: TaskState.TASK_SHUTDOWN, createReason, stopReason });
  const ofEarlierVersion = Task.fromPartial({ name: "web.4" });

  it("are in the description of a task", () => {
    const textOf = (task: Task) => stateText(describeTask(task, undefined, []), 0);
    expect(textOf(stopped)).to.match(/Created because:\s+node2 was drained\nStopped because:\s+volume data was saved/);
    expect(textOf(ofEarlierVersion)).not.to.include("because");
  });

  it("are combined in the description of a service", () => {
    const textOf = (...tasks: Task[]) => stateText(describeService(ServiceView.create(), tasks, [], [], 0), 0);
    const present = ["web.3", "web.2"].map((name) => Task.fromPartial({ name, createReason }));
    expect(textOf(stopped, ofEarlierVersion, ...present)).to.include(
      "  web.2 and web.3: created because node2 was drained\n  web.1: an earlier task was stopped because volume data was saved\n",
    );
    expect(textOf(ofEarlierVersion)).not.to.include("Reasons");
  });

  it("are fields of lists", () => {
    const [row] = taskRows([stopped], [], 0, { trunc: true, resolve: true, nested: false });
    expect(row).to.include({
      CreateReason: createReason.text,
      CreateReasonCode: "drain",
      StopReason: stopReason.text,
      StopReasonCode: "backup",
    });
  });

  it("are shown instead of what the event of a stop has inferred", () => {
    const event = Event.fromPartial({ action: "stop", reason: "its service was updated", stopReason });
    expect(eventLines([event]))
      .to.include(stopReason.text)
      .and.not.include("updated");
  });

  it("explain events, and leave their attribute `reason` as it is", async () => {
    const common = { type: "task", name: "web.1", createReason, stopReason };
    async function* events() {
      yield { version: 1, events: ["start", "stop"].map((action) => Event.fromPartial({ ...common, action })) };
    }
    const run = async (...flags: string[]) =>
      (await tsctl(new FakeCluster(), ["events", ...flags], { control: { events } })).out;
    expect(await run()).to.match(/start web.1: node2 was drained\n.*stop web.1: volume data was saved\n/);
    const { Actor } = JSON.parse((await run("--format", "json")).split("\n")[1]!);
    expect(Actor.Attributes).to.include({ reason: "", createReasonCode: "drain", stopReason: stopReason.text });
  });
});
