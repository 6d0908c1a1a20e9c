import { expect } from "chai";
import { createJoiner, parseLine } from "./k8s-file.ts";

const parse = (line: string) => parseLine(Buffer.from(line));
const text = (data: Uint8Array | undefined) => data && Buffer.from(data).toString();

describe("parseLine", () => {
  it("finds a line after a hole that a power loss left in the file", () => {
    const line = "2026-11-21T02:49:23.5+00:00 stdout F after";
    expect(text(parse(`${"\0".repeat(100)}${line}`)?.data)).to.equal("after");
    expect(parse("\0".repeat(100))).to.equal(undefined);
  });
  it("returns time, stream and text with its blanks", () => {
    const piece = parse("2026-11-21T02:49:23.678517359+00:00 stderr F  a b ")!;
    expect(piece).to.deep.include({
      atUs: Date.UTC(2026, 10, 21, 2, 49, 23) * 1000 + 678517,
      stderr: true,
      partial: false,
    });
    expect(text(piece.data)).to.equal(" a b ");
    expect(text(parse("2026-11-21T02:49:23.5+00:00 stdout F ")?.data)).to.equal("");
  });
  it("accepts other time zones, and times without a fraction", () => {
    expect(parse("2026-11-21T02:49:24.000000001+02:00 stdout F x")?.atUs).to.equal(
      Date.UTC(2026, 10, 21, 0, 49, 24) * 1000,
    );
    expect(parse("2026-11-21T02:49:25Z stdout P x")).to.deep.include({
      atUs: Date.UTC(2026, 10, 21, 2, 49, 25) * 1000,
      partial: true,
    });
  });
  it("returns undefined for malformed lines", () => {
    const wrong = [
      "",
      "x",
      "2026-11-21T02:49:23Z stdin F x",
      "not-a-time-at-all-but-long stdout F x",
      "\0\0\0\0 \0 \0",
    ];
    for (const line of wrong) expect(parse(line), line).to.equal(undefined);
  });
});

describe("createJoiner", () => {
  const piece = (atUs: number, flag: "P" | "F", data: string, stderr = false) => ({
    atUs,
    stderr,
    partial: flag === "P",
    data: Buffer.from(data),
  });
  it("joins the pieces of each stream separately, with the time of the first piece", () => {
    const joiner = createJoiner();
    expect(joiner.push(piece(1, "P", "a"))).to.equal(undefined);
    expect(joiner.push(piece(2, "P", "x", true))).to.equal(undefined);
    expect(joiner.push(piece(3, "F", "b"))).to.deep.equal(piece(1, "F", "ab"));
    expect(joiner.push(piece(4, "F", "c"))?.atUs).to.equal(4);
    expect(joiner.rest()).to.deep.equal([piece(2, "P", "x", true)]);
    expect(joiner.rest()).to.deep.equal([]);
  });
  it("copies pieces, because the reader reuses its buffer", () => {
    const joiner = createJoiner();
    const buffer = Buffer.from("old");
    joiner.push({ atUs: 1, stderr: false, partial: true, data: buffer });
    buffer.write("new");
    expect(text(joiner.push(piece(2, "F", "!"))?.data)).to.equal("old!");
  });
  it("returns a long line in parts, without changing a byte", () => {
    const joiner = createJoiner();
    const pieces = Array.from({ length: 100 }, (_, i) => piece(i, i < 99 ? "P" : "F", `${i}`.repeat(8192)));
    const parts = pieces.flatMap((each) => joiner.push(each) ?? []);
    expect(Math.max(...parts.map((part) => part.data.length))).to.be.within(8192, 300_000);
    expect(parts.map((part) => part.partial)).to.deep.equal([...parts.slice(1).map(() => true), false]);
    expect(new Set(parts.map((part) => part.atUs))).to.deep.equal(new Set([0]));
    expect(Buffer.concat(parts.map((part) => part.data)).equals(Buffer.concat(pieces.map((p) => p.data)))).to.equal(
      true,
    );
    expect(joiner.rest()).to.deep.equal([]);
  });
});
