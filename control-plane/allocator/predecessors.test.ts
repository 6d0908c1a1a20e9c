import { expect } from "chai";
import * as ops from "#control-plane/operations/index.ts";
import { report, running } from "#control-plane/operations/testing/container-fixture.ts";
import { cluster, commit, ctx } from "#control-plane/operations/testing/network-fixture.ts";
import { TaskState } from "#proto/gen/types.ts";
import { watchPredecessors } from "./predecessors.ts";

const setUp = () => {
  const state = cluster();
  const context = { ...ctx, lastAddresses: new Map(), predecessorOf: watchPredecessors(state) };
  const run = (name, networks = []) => commit(state, (tx) => ops.runContainer(tx, context, running(name, networks)));
  const stop = (task) => report(state, task, TaskState.TASK_COMPLETE);
  const remove = (task) => commit(state, (tx) => tx.delete("task", task.id));
  const rename = ({ id }) => commit(state, (tx) => tx.put("task", { ...tx.get("task", id), name: "old" }));
  return { run, stop, remove, rename };
};
const addressOf = (task) => task.attachments[0].ipv4.split("/")[0];

describe("a container that replaces one of the same name", () => {
  it("gets its address at once, in whichever order several are replaced", () => {
    const { run, stop, remove, rename } = setUp();
    const [api, worker] = [run("api"), run("worker")];
    remove(stop(api));
    rename(stop(worker));
    expect(addressOf(run("other"))).not.to.be.oneOf([api, worker].map(addressOf));
    expect([run("worker"), run("api")].map(addressOf)).to.deep.equal([worker, api].map(addressOf));
  });

  it("gets another address while that one still runs", () => {
    const { run, rename } = setUp();
    const first = run("api");
    rename(first);
    expect(addressOf(run("api"))).not.to.equal(addressOf(first));
  });

  it("does not wait for the quarantine of a fixed address", () => {
    const { run, stop, remove } = setUp();
    const fixed = addressOf(run("any")).replace(/\d+$/, "77");
    const networks = [{ target: "bridge", ipv4: [fixed] }];
    remove(stop(run("db", networks)));
    expect(addressOf(run("db", networks))).to.equal(fixed);
  });
});
