import { expect } from "chai";
import { createOutbox } from "#base/flow-control/outbox.ts";

describe("outbox", () => {
  const readAll = async <T>(outbox: AsyncIterable<T>): Promise<T[]> => {
    const read: T[] = [];
    for await (const message of outbox) read.push(message);
    return read;
  };

  it("keeps only the newest message of each kind, in the order in which the kinds were added", async () => {
    const outbox = createOutbox<string>();
    for (let n = 1; n <= 1_000; n++) for (const kind of ["a", "b"]) outbox.put(kind, () => `${kind}${n}`, 10);
    expect(outbox.bytes).to.equal(20);
    outbox.end();
    outbox.put("c", () => "late");
    expect(await readAll(outbox)).to.deep.equal(["a1000", "b1000"]);
    expect(outbox.bytes).to.equal(0);
  });

  it("creates a message when it is read, and skips it if there is nothing to send", async () => {
    const outbox = createOutbox<number[]>();
    const gathered = [1];
    outbox.put("nothing", () => undefined);
    outbox.put("numbers", () => gathered.splice(0));
    gathered.push(2);
    const reader = outbox[Symbol.asyncIterator]();
    expect((await reader.next()).value).to.deep.equal([1, 2]);
    outbox.put("numbers", () => [3]);
    expect((await reader.next()).value).to.deep.equal([3]);
  });

  it("drops the waiting messages when it fails", async () => {
    const outbox = createOutbox<string>();
    outbox.put("a", () => "a", 10);
    outbox.fail(new Error("too slow"));
    expect(outbox.bytes).to.equal(0);
    const error = await readAll(outbox).catch((e: unknown) => e);
    expect(error).to.have.property("message", "too slow");
  });
});
