import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { PieceReader } from "./piece-reader.ts";

const readerOf = (...pieces: string[]) => new PieceReader(Readable.from(pieces.map((piece) => Buffer.from(piece))));

describe("PieceReader", () => {
  it("reads across pieces, also empty ones", async () => {
    const reader = readerOf("a", "", "bcd", "ef", "gh", "ij", "");
    expect(`${await reader.read(2)} ${await reader.exactly(3)}`).to.equal("ab cde");
    await reader.skip(2);
    expect(await text(reader.upTo(9))).to.equal("hi");
    expect([`${await reader.some(5)}`, reader.position(), await reader.isAtEnd()]).to.eql(["j", 10, true]);
  });

  it("notices missing bytes", async () => {
    expect(await readerOf("a").read(2)).to.equal(undefined);
    expect(await readerOf("a").exactly(2).catch(String)).to.contain("unexpected end of data");
  });
});
