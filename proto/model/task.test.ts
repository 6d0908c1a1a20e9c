import { expect } from "chai";
import { Task } from "#proto/gen/types.ts";
import { statusTime } from "#proto/model/task.ts";

describe("time of a task's status", () => {
  const timeAt = (at: number) =>
    statusTime(Task.fromPartial({ meta: { createdAt: 1_000, updatedAt: 5_000 }, status: { at } }));

  it("is that of the node, unless its clock is obviously wrong", () => {
    expect([2_000, 3_605_000, 0].map(timeAt)).to.deep.equal([2_000, 5_000, 1_000]);
  });

  it("is the creation of a task without a status", () => {
    expect(statusTime(Task.fromPartial({ meta: { createdAt: 1_000, updatedAt: 5_000 } }))).to.equal(1_000);
  });
});
