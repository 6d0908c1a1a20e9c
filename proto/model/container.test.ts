import { expect } from "chai";
import { Task, TaskState } from "#proto/gen/types.ts";
import { containerState } from "#proto/model/container.ts";

describe("the state of a task that was shut down and has no start time", () => {
  const status = { state: TaskState.TASK_SHUTDOWN };

  it("is exited for a service, because early versions have not stored the time", () => {
    expect(containerState(Task.fromPartial({ serviceId: "web", status }))).to.equal("exited");
  });

  it("is created for a standalone container", () => {
    expect(containerState(Task.fromPartial({ status }))).to.equal("created");
  });
});
