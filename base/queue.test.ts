import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { expect } from "chai";
import { createQueue } from "#base/queue.ts";
import { seededRandom } from "#base/testing/seeded-random.ts";

const settle = () => new Promise<void>((resolve) => setImmediate(resolve));

describe("queue", () => {
  it("returns all values in order, then ends", async () => {
    const queue = createQueue<number>();
    queue.push(1);
    const read: number[] = [];
    const reading = (async () => {
      for await (const value of queue) read.push(value);
    })();
    await settle();
    queue.push(2);
    queue.push(3);
    queue.end();
    queue.push(4);
    await reading;
    expect(read).to.deep.equal([1, 2, 3]);
  });

  it("returns the values from before a failure, then throws, also if `end` is called later", async () => {
    const queue = createQueue<number>();
    queue.push(1);
    queue.fail(new Error("lost"));
    queue.end();
    const read: number[] = [];
    const error = await (async () => {
      for await (const value of queue) read.push(value);
    })().catch((e: unknown) => e);
    expect(read).to.deep.equal([1]);
    expect(error).to.have.property("message", "lost");
  });

  it("holds no values after the reader has left", async () => {
    const queue = createQueue<number>();
    queue.push(1);
    queue.push(2);
    for await (const _ of queue) break;
    queue.push(3);
    expect(queue.size).to.equal(0);
  });

  it("blocks a writer until a value is read, the queue ends, or the reader leaves", async () => {
    for (const way of ["read", "end", "leave"] as const) {
      const queue = createQueue<number>();
      const reader = queue[Symbol.asyncIterator]();
      queue.push(1);
      queue.push(2);
      queue.push(3);
      await reader.next();
      let went = false;
      const writing = queue.waitForRoom(2).then(() => {
        went = true;
      });
      await settle();
      expect(went, way).to.equal(false);
      if (way === "read") await reader.next();
      else if (way === "end") queue.end();
      else await reader.return?.();
      await writing;
    }
  });

  it("drops the waiting values when the reader is cut off, and throws immediately", async () => {
    const queue = createQueue<number>();
    for (let n = 0; n < 10; n++) queue.push(n);
    queue.abort(new Error("too slow"));
    expect(queue.size).to.equal(0);
    const error = await queue[Symbol.asyncIterator]()
      .next()
      .catch((e: unknown) => e);
    expect(error).to.have.property("message", "too slow");
  });

  it("measures the waiting values with the given function", async () => {
    const queue = createQueue<string>((text) => text.length);
    const reader = queue[Symbol.asyncIterator]();
    for (const text of ["four", "a longer text"]) queue.push(text);
    expect(queue.size).to.equal(17);
    await reader.next();
    expect(queue.size).to.equal(13);
  });

  it("holds no references to values that were read, in any order of pushing and reading", async () => {
    setFlagsFromString("--expose-gc");
    const collect = runInNewContext("gc") as () => void;
    for (let seed = 1; seed <= 10; seed++) {
      const random = seededRandom(seed);
      const queue = createQueue<object>();
      const reader = queue[Symbol.asyncIterator]();
      const pushed: WeakRef<object>[] = [];
      let read = 0;
      // Never let the queue become empty, as with a reader that is slower than the writer.
      while (pushed.length < 3_000) {
        const next = 1 + random.int(20);
        for (let n = 0; n < next; n++) {
          const value = { n: pushed.length };
          pushed.push(new WeakRef(value));
          queue.push(value);
        }
        const most = random.int(2 * next);
        for (let n = 0; n < most && queue.size > 1; n++) {
          const step = await reader.next();
          expect(step.value).to.have.property("n", read++);
        }
      }
      await settle();
      collect();
      const held = pushed.filter((ref) => ref.deref() !== undefined).length;
      // The value that was read last may still be on the stack.
      expect(held, `seed ${seed}`).to.be.within(queue.size, queue.size + 2);
    }
  });
});
