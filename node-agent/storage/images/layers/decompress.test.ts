import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { zstdCompressSync } from "node:zlib";
import { expect } from "chai";
import { inPieces } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { decompress } from "./decompress.ts";

const children = (): string[] =>
  readFileSync(`/proc/self/task/${process.pid}/children`, "utf8")
    .split(" ")
    .filter((pid) => pid !== "");

for (const program of ["xz", "bzip2"])
  describe(`decompress with ${program}`, () => {
    const data = randomBytes(300_000);
    const compress = (input: Buffer): Buffer => execFileSync(program, ["-1"], { input });
    const failure = (source: AsyncIterable<Uint8Array>) => buffer(decompress(source)).then(() => "none", String);

    it("returns the data", async () => {
      expect((await buffer(decompress(inPieces(compress(data))))).equals(data)).to.equal(true);
    });

    it("reports truncated and damaged data, and errors of the source", async () => {
      const packed = compress(data);
      expect(await failure(inPieces(packed.subarray(0, -20)))).to.contain(`${program}: `);
      expect(await failure(inPieces(Buffer.from(packed).fill(0, 12, 200)))).to.contain(`${program}: `);
      async function* broken() {
        yield packed.subarray(0, 1_000);
        throw new Error("the client has left");
      }
      expect(await failure(broken())).to.equal("Error: the client has left");
    });

    it("ends the program when the reader leaves", async () => {
      const before = children();
      for await (const _ of decompress(inPieces(compress(Buffer.alloc(4 << 20))))) break;
      while (children().some((pid) => !before.includes(pid))) await sleep(5);
    });
  });

describe("decompress", () => {
  it("reads all frames of zstd, and skips those with metadata", async () => {
    const parts = [randomBytes(300_000), Buffer.alloc(0), Buffer.alloc(400_000), Buffer.from("end")];
    const skippable = Buffer.from("532a4d1802000000abcd", "hex");
    const packed = Buffer.concat(parts.flatMap((part) => [skippable, zstdCompressSync(part)]));
    expect((await buffer(decompress(inPieces(packed)))).equals(Buffer.concat(parts))).to.equal(true);
    expect(await buffer(decompress(inPieces(packed.subarray(0, -1)))).catch(String)).to.contain("unexpected end");
  });

  it("passes on an archive whose first name begins like bzip2", async () => {
    expect(String(await buffer(decompress(inPieces(Buffer.from("BZh9.txt\0\0\0")))))).to.equal("BZh9.txt\0\0\0");
  });
});
