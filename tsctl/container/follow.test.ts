import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { Task, TaskState } from "#proto/gen/types.ts";
import type { Cli } from "#tsctl/cli.ts";
import { followContainer } from "./follow.ts";

/** Each of the first three connections fails after an hour. */
const follow = (attaches: boolean): Promise<number | undefined> => {
  const task = Task.fromPartial({ id: "t", status: { state: TaskState.TASK_RUNNING } });
  let hours = 0;
  const control = {
    getTask: async () => ({ task }),
    async *attach() {
      if (attaches) yield { output: { $case: "started", value: true } };
      if (++hours <= 3) throw new TswarmError("not_leader", "no leader");
      yield { output: { $case: "exitCode", value: 7 } };
    },
  };
  const cli = {
    control: async () => control,
    monotonic: () => hours * 3_600_000,
    sleep: () => new Promise(setImmediate),
    interrupt: () => new AbortController().signal,
    err: { write() {} },
  } as unknown as Cli;
  return followContainer(cli, task, { tty: false, interactive: false, detachKeys: "", sigProxy: true });
};

describe("following a container", () => {
  it("continues after each change of the leader", async () => {
    expect(await follow(true)).to.equal(7);
  });

  it("ends if it can't attach for a long time", async () => {
    expect(await follow(false).catch(({ code }) => code)).to.equal("not_leader");
  });
});
