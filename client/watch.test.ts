import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeConnection, LOST, scripted } from "#client/testing/changing-leaders.ts";
import { followTask } from "#client/watch.ts";
import type { WatchRequest } from "#proto/gen/control.ts";
import { Task } from "#proto/gen/types.ts";

describe("a task across changes of the leader", () => {
  const at = (version: number): Task => Task.fromPartial({ id: "t1", meta: { version } });
  const begin = (version: number) => ({ version, events: [] });
  const change = (version: number, action = "update") => ({
    version,
    events: [{ action, object: { object: { $case: "task", value: at(version) } } }],
  });
  /** @param stored what each read returns. After these, the task is gone */
  const follow = async (from: string | Task, stored: Task[], ...scripts: object[][]) => {
    const requests: WatchRequest[] = [];
    const getTask = async () => {
      if (stored.length === 0) throw new TswarmError("not_found", "it is gone");
      return { task: stored.shift() };
    };
    const tasks = await Array.fromAsync(
      followTask(fakeConnection({ getTask, watch: scripted(requests, ...scripts) }), from),
    );
    return { versions: tasks.map(({ meta }) => meta!.version), since: requests.map(({ since }) => since) };
  };

  it("has each state once, and none that is older than the one that was read", async () => {
    const followed = await follow(
      "t1",
      [at(3)],
      [begin(1), change(2), change(3), change(4), LOST],
      [begin(4), change(5), change(5, "remove")],
    );
    expect(followed).to.deep.equal({ versions: [3, 4, 5], since: [undefined, 4] });
  });

  it("is read again if the next leader lacks the changes", async () => {
    const next = [{ ...change(7), snapshot: true }, begin(9), change(10), change(10, "remove")];
    expect((await follow("t1", [at(1), at(7)], [begin(1), LOST], next)).versions).to.deep.equal([1, 7, 10]);
  });

  it("ends if it was removed meanwhile, so that the snapshot is empty", async () => {
    expect((await follow("t1", [at(1)], [begin(1), LOST], [begin(9)])).versions).to.deep.equal([1]);
  });

  it("has the states after a known one, although it is gone already", async () => {
    const followed = await follow(at(2), [], [begin(2), change(3), change(3, "remove")]);
    expect(followed).to.deep.equal({ versions: [2, 3], since: [2] });
  });
});
