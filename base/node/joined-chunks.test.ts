import { PassThrough, Readable } from "node:stream";
import { expect } from "chai";
import { JOINED_BYTES, joinedChunks } from "#base/node/joined-chunks.ts";

describe("joinedChunks", () => {
  it("joins what is ready into messages of a limited size", async () => {
    const chunks = Array.from({ length: 100 }, (_, i) => Buffer.alloc(16 << 10, i));
    const joined = await Array.fromAsync(joinedChunks(Readable.from(chunks, { objectMode: false })));
    expect(Buffer.concat(joined).equals(Buffer.concat(chunks))).to.equal(true);
    expect(joined.length).to.be.below(15);
    expect(Math.max(...joined.map(({ length }) => length))).to.be.at.most(JOINED_BYTES + (64 << 10));
  });

  it("yields a keystroke without waiting for the next, and leaves the stream open", async () => {
    const stream = new PassThrough();
    stream.write("a");
    for await (const chunk of joinedChunks(stream)) {
      expect(`${chunk}`).to.equal("a");
      break;
    }
    expect(stream.destroyed).to.equal(false);
  });
});
