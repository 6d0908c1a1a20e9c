import { execFileSync } from "node:child_process";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { gzipSync } from "node:zlib";
import { expect } from "chai";
import { tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { verifyChecksum, withChecksum } from "./archive-checksum.ts";

const inPiecesOf = (size: number, bytes: Buffer): Readable =>
  Readable.from(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) => bytes.subarray(i * size, (i + 1) * size)),
  );

const verdict = (bytes: Buffer, pieceSize = bytes.length): Promise<string> =>
  buffer(verifyChecksum(inPiecesOf(pieceSize, bytes))).then(
    () => "accepted",
    (error) => error.message,
  );

describe("the checksum of a volume's archive", () => {
  let plain: Buffer;
  let archive: Buffer;
  before(async () => {
    plain = await tar([{ name: "a", content: "text" }]);
    archive = await buffer(withChecksum(inPiecesOf(700, plain)));
  });

  it("does not disturb other programs", () => {
    for (const [program, ...args] of [["tar"], ["busybox", "tar"]])
      expect(execFileSync(program!, [...args, "-xO"], { input: archive, encoding: "utf8" })).to.equal("text");
  });

  it("is accepted in pieces of any size, and compressed", async () => {
    for (const size of [1, 511, 2_048, 2_049, 100_000]) expect(await verdict(archive, size)).to.equal("accepted");
    expect(await buffer(verifyChecksum(inPiecesOf(9, gzipSync(archive))))).to.deep.equal(archive);
  });

  it("is not required of other archives, even if they contain one of a volume", async () => {
    expect(await verdict(plain)).to.equal("accepted");
    expect(await verdict(await tar([{ name: "backup.tar", content: archive }]))).to.equal("accepted");
  });

  it("detects each changed byte", async () => {
    for (let at = 0; at < archive.length; at++) {
      const changed = Buffer.from(archive);
      changed[at]! ^= 1;
      expect(await verdict(changed), `byte ${at}`).to.match(/^archive: its checksum is/);
    }
  });

  it("detects a missing end", async () => {
    for (let length = 1_024; length < archive.length; length += 256)
      expect(await verdict(archive.subarray(0, length)), `${length} bytes`).to.match(/^archive: its checksum is/);
  });
});
