import { expect } from "chai";
import type { Clock } from "#base/clock.ts";
import type { AttachHandle } from "#node-agent/containers/runtime/runtime.ts";
import { createAttachments } from "#node-agent/tasks/reconcile/attachments.ts";
import { Task, TaskStatus } from "#proto/gen/types.ts";

describe("a client that attaches to a run of a container", () => {
  const handle = {} as AttachHandle;
  const task = Task.fromPartial({ id: "t1", awaitAttach: true });
  const failed = TaskStatus.fromPartial({ run: 1, error: "no such program" });

  for (const isLate of [false, true])
    for (const [run, what, expected] of [
      [1, "gets the failure of its run", { failed }],
      [2, "does not get the failure of an earlier run", { handle }],
    ] as const)
      it(`${what}, if it comes ${isLate ? "after" : "before"} it`, async () => {
        const attachments = createAttachments({ attach: () => handle }, { after() {} } as unknown as Clock, () => {});
        if (isLate) attachments.ended(task, failed);
        const { attached } = attachments.waitForStart("t1", run);
        if (!isLate) attachments.ended(task, failed);
        attachments.connect("t1");
        expect(await attached).to.deep.equal(expected);
      });
});
