import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createState } from "#control-plane/state/state.ts";
import { commitTo } from "#control-plane/state/testing/commit.ts";
import type { State } from "#control-plane/state/types.ts";
import { Task } from "#proto/gen/types.ts";
import { type BatchLimits, type Commit, migrate } from "./migrate.ts";
import type { Migration } from "./migration.ts";

const IDS = ["a", "b", "c", "d", "e"];
const NO_LIMITS: BatchLimits = { reads: 100, writes: 100, bytes: 1e9 };

const naming: Migration<"task"> = {
  name: "naming",
  table: "task",
  rewrite(tx, task) {
    if (task.name === "") tx.put("task", { ...task, name: task.id });
  },
};

describe("a migration", () => {
  let state: State;
  const commit: Commit = async (operation) => commitTo(state, operation);
  const names = (): string[] => IDS.map((id) => state.get("task", id)!.name);
  beforeEach(() => {
    state = createState();
    commitTo(state, (tx) => {
      for (const id of IDS) tx.put("task", Task.fromPartial({ id }));
    });
  });

  for (const [limit, commands] of [
    [{}, 1],
    [{ reads: 2 }, 3],
    [{ writes: 3 }, 2],
    [{ bytes: 1 }, 5],
  ] as const)
    it(`needs ${commands} commands with the limits ${JSON.stringify(limit)}`, async () => {
      await migrate(state, commit, [naming], { ...NO_LIMITS, ...limit });
      expect(names()).to.deep.equal(IDS);
      expect(state.index).to.equal(1 + commands);
    });

  it("leaves an object that it can't rewrite as it was, and rewrites all others", async () => {
    const failing: Migration<"task"> = {
      ...naming,
      rewrite(tx, task, ctx) {
        naming.rewrite(tx, task, ctx);
        if (task.id === "c") throw new Error("damaged");
      },
    };
    const failures = await migrate(state, commit, [failing]);
    expect(failures.map(({ step, id, error }) => [step, id, error.message])).to.deep.equal([
      ["naming", "c", "damaged"],
    ]);
    expect(names()).to.deep.equal(["a", "b", "", "d", "e"]);
  });

  it("ends when the quorum is lost", async () => {
    const error = new TswarmError("unavailable", "no quorum");
    expect(await migrate(state, () => Promise.reject(error), [naming]).catch((thrown) => thrown)).to.equal(error);
  });
});
