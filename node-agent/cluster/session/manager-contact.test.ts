import { expect } from "chai";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { ANSWER_MS, createManagerContact, FIRST_ANSWER_MS } from "#node-agent/cluster/session/manager-contact.ts";
import { createStatusQueue } from "#node-agent/cluster/session/status-queue.ts";
import { TaskStatusUpdate } from "#proto/gen/dispatcher.ts";

describe("contact with the managers", () => {
  const update = TaskStatusUpdate.fromPartial({ taskId: "t" });
  const setup = () => {
    const [clock, queue] = [createManualClock(), createStatusQueue()];
    const contact = createManagerContact({
      clock,
      session: () => ({ confirm: queue.add }),
      isOnlyManager: () => false,
    });
    return { clock, queue, contact };
  };

  it("waits longer for the first session", async () => {
    const { clock, contact } = setup();
    const answer = contact.answer(update);
    await clock.pass(FIRST_ANSWER_MS - 1);
    contact.accepted();
    expect(await answer).to.equal(true);
  });

  it("does not wait again for managers that were silent, until they have acknowledged the status", async () => {
    const { clock, queue, contact } = setup();
    contact.accepted();
    const first = contact.answer(update);
    await clock.pass(ANSWER_MS);
    expect([await first, await contact.answer(update)]).to.deep.equal([false, false]);
    queue.acknowledge(1);
    const next = contact.answer(update);
    queue.acknowledge(2);
    expect(await next).to.equal(true);
  });
});
