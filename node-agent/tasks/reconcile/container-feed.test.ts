import { expect } from "chai";
import { createContainerFeed } from "#node-agent/tasks/reconcile/container-feed.ts";
import { ContainerPaths } from "#proto/gen/node.ts";
import { Task, TaskState, TaskStatus } from "#proto/gen/types.ts";

describe("the feed of a node's containers", () => {
  it("lists a container as the same object until its status changes", () => {
    const task = Task.fromPartial({ id: "t1" });
    let status = TaskStatus.fromPartial({ state: TaskState.TASK_STARTING });
    const feed = createContainerFeed(() => ({ tasks: new Map([[task.id, task]]), networks: new Map() }), {
      statusOf: (taskId) => ({ taskId, status, addresses: [] }),
      healthLog: () => undefined,
      has: () => true,
      pathsOf: () => ContainerPaths.fromPartial({}),
    });
    const [first] = feed.list("").tasks;
    expect(feed.list("").tasks[0]).to.equal(first);
    status = { ...status, state: TaskState.TASK_RUNNING };
    expect(feed.list("").tasks[0]).to.not.equal(first);
    expect(feed.list("").tasks).to.deep.equal([{ ...task, status }]);
  });

  it("says that a container is removed when nothing of it is left", async () => {
    const task = Task.fromPartial({ id: "t1", name: "db" });
    const left = new Set([task.id]);
    let tasks = new Map([[task.id, task]]);
    const runner = {
      statusOf: () => undefined,
      healthLog: () => undefined,
      has: (id: string) => left.has(id),
      pathsOf: () => ContainerPaths.fromPartial({}),
    };
    const feed = createContainerFeed(() => ({ tasks, networks: new Map() }), runner);
    const { signal } = new AbortController();
    const before = feed.watch("t1", signal)[Symbol.asyncIterator]();
    expect((await before.next()).value).to.include({ isFirst: true, removed: false });
    tasks = new Map();
    feed.viewChanged();
    const after = feed.watch("t1", signal)[Symbol.asyncIterator]();
    const answers = [before.next(), after.next()];
    const settled = new Promise<void>((resolve) => setImmediate(resolve));
    expect(await Promise.race([...answers, settled.then(() => "no answer")])).to.equal("no answer");
    left.clear();
    feed.removed(task);
    for (const answer of answers) expect((await answer).value).to.deep.include({ task, removed: true });
    expect(await after.next()).to.include({ done: true });
    expect(await feed.watch("t1", signal)[Symbol.asyncIterator]().next()).to.include({ done: true });
  });

  it("finds a container by the beginning of the id that Docker's clients see, or by its hostname", () => {
    const [mine, other] = ["mi".padEnd(25, "x"), "6d".padEnd(25, "y")];
    const tasks = new Map([mine, other].map((id) => [id, Task.fromPartial({ id })]));
    const feed = createContainerFeed(() => ({ tasks, networks: new Map() }), {
      statusOf: () => undefined,
      healthLog: () => undefined,
      has: () => true,
      pathsOf: () => ContainerPaths.fromPartial({}),
    });
    // "6d" is the code of "m".
    for (const ref of ["6d", mine.slice(0, 12), mine]) expect(feed.list(ref).tasks[0]!.id, ref).to.equal(mine);
    for (const ref of ["mi", mine.slice(0, 11)]) expect(() => feed.list(ref), ref).to.throw("there is no container");
  });
});
