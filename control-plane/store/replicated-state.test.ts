import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";
import { createState } from "#control-plane/state/state.ts";
import type { Tx } from "#control-plane/state/types.ts";
import { createMemoryLog } from "#control-plane/store/log/testing/memory-log.ts";
import { createReplicatedState } from "#control-plane/store/replicated-state.ts";
import { Service } from "#proto/gen/types.ts";

const setup = () => {
  const clock = createManualClock();
  const replicated = createReplicatedState(createState(), clock, seededRandom(1));
  const log = createMemoryLog(replicated.machine);
  replicated.attach(log);
  return { replicated, log, clock };
};
/** Increments a counter in an object, which shows if an operation was applied twice. */
const count = (tx: Tx): number => {
  const known = tx.get("service", "s");
  const specVersion = (known?.specVersion ?? 0) + 1;
  tx.put("service", { ...(known ?? Service.fromPartial({ id: "s" })), specVersion });
  return specVersion;
};
const codeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => "",
    (e: TswarmError) => e.code,
  );

describe("replicated state", () => {
  it("resolves with value and index once the write is applied; creates no entry without changes", async () => {
    const { replicated, log } = setup();
    expect(await replicated.write(count)).to.deep.equal({ value: 1, index: 1 });
    expect(await replicated.write((tx) => tx.get("service", "s")!.specVersion)).to.deep.equal({ value: 1, index: 1 });
    expect(log.entries).to.have.length(1);
  });

  it("writes nothing if the operation throws", async () => {
    const { replicated, log } = setup();
    const write = replicated.write((tx) => {
      count(tx);
      throw new TswarmError("invalid", "no");
    });
    expect(await codeOf(write)).to.equal("invalid");
    expect(log.entries).to.have.length(0);
  });

  it("applies each of several concurrent writes exactly once", async () => {
    const { replicated } = setup();
    await replicated.write(count);
    const values = await Promise.all([1, 2, 3, 4].map(() => replicated.write(count)));
    expect(values.map((v) => v.value).toSorted()).to.deep.equal([2, 3, 4, 5]);
    expect(replicated.state.get("service", "s")!.specVersion).to.equal(5);
  });

  it("an exclusive write sees all earlier writes, and later ones see its changes", async () => {
    const { replicated, log } = setup();
    const order: string[] = [];
    const service = (id: string) => (tx: Tx) => {
      order.push(`${id} sees ${[...tx.all("service")].map((s) => s.id)}`);
      tx.put("service", Service.fromPartial({ id }));
    };
    const writes: Promise<unknown>[] = [];
    log.beforeCommit(() => {
      writes.push(replicated.write(service("alone"), { alone: true }));
      writes.push(replicated.write(service("second"), { alone: true }));
      writes.push(replicated.write(service("later")));
    });
    await replicated.write(service("first"));
    await Promise.all(writes);
    expect(order).to.deep.equal([
      "first sees ",
      "alone sees first",
      "second sees first,alone",
      "later sees first,alone,second",
    ]);
    log.refuse(1);
    expect(await codeOf(replicated.write(count, { alone: true }))).to.equal("unavailable");
    await replicated.write(count);
  });

  it("runs an operation in steps, with other work but no other writes in between", async () => {
    const { replicated, log, clock } = setup();
    const order: string[] = [];
    const inSteps = function* (tx: Tx) {
      for (const id of ["a", "b"]) {
        order.push(id);
        tx.put("service", Service.fromPartial({ id }));
        yield;
      }
      return tx.count("service");
    };
    const written = replicated.writeInSteps(inSteps);
    clock.after(0, () => {
      order.push("other work");
      void replicated.write(() => order.push("write"));
      void replicated.notAlone().then(() => order.push("proposal"));
    });
    await clock.pass(10);
    expect((await written).value).to.equal(2);
    await clock.pass(10);
    expect(order).to.deep.equal(["a", "other work", "b", "write", "proposal"]);
    expect(log.entries).to.have.length(1);
  });

  it("divides the changes of an operation only if that is allowed", async () => {
    const { replicated, log } = setup();
    const many = (tx: Tx): void => {
      for (let i = 0; i < 2_001; i++)
        tx.put("service", tx.get("service", `s${i}`) ?? Service.fromPartial({ id: `s${i}` }));
    };
    await replicated.write(many);
    expect(log.entries).to.have.length(1);
    await replicated.write(many, { isDivisible: true });
    expect(log.entries).to.have.length(3);
  });

  it("only plans an operation, or gives it up if another manager has written in between", async () => {
    const { replicated, log, clock } = setup();
    const inSteps = function* (tx: Tx) {
      yield;
      return count(tx);
    };
    const planned = replicated.writeInSteps(inSteps, { isPlan: true });
    await clock.pass(10);
    expect((await planned).value).to.equal(1);
    expect(log.entries).to.have.length(0);
    const interrupted = codeOf(replicated.writeInSteps(inSteps));
    clock.after(0, () => replicated.state.apply(1, { id: "other", time: 0, changes: [], user: "" }));
    await clock.pass(10);
    expect(await interrupted).to.equal("not_leader");
    expect(log.entries).to.have.length(0);
  });

  it("repeats an operation after a conflict, and runs it alone after several conflicts", async () => {
    const { replicated, log } = setup();
    const other = (): void => {
      void replicated.write(count);
    };
    log.beforeCommit(other);
    expect((await replicated.write(count)).value).to.equal(2);
    const unlucky = replicated.write((tx) => {
      log.beforeCommit(other);
      return count(tx);
    });
    // Two writes before, eight of the others, and its own.
    expect((await unlucky).value).to.equal(11);
  });

  it("never repeats an operation that may have been committed", async () => {
    const { replicated, log } = setup();
    log.failNext("after", new TswarmError("unknown_outcome", "leadership was lost"));
    expect(await codeOf(replicated.write(count))).to.equal("unknown_outcome");
    expect(replicated.state.get("service", "s")!.specVersion).to.equal(1);
    log.failNext("before", new TswarmError("not_leader", "another leads"));
    expect(await codeOf(replicated.write(count))).to.equal("not_leader");
    expect(replicated.state.get("service", "s")!.specVersion).to.equal(1);
  });

  it("rejects writes before the log is attached", async () => {
    const replicated = createReplicatedState(createState(), createManualClock(), seededRandom(1));
    expect(await codeOf(replicated.write(count))).to.equal("unavailable");
  });
});
