import { execFileSync } from "node:child_process";
import { lstatSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { tarEnd, tarHeader } from "#base/node/tar/write-header.ts";
import { localArchives } from "./local-archives.ts";

describe("a file that is unpacked on this machine", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-local-"));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const SIZE = 1 << 20;
  const unpack = (isCut, target = "dump", letter = "n") =>
    localArchives.unpackFile(
      join(dir, target),
      async function* (name) {
        yield tarHeader({ type: "file", name, size: SIZE, mode: 0o640, uid: 0, gid: 0, mtime: new Date(0) });
        yield Buffer.alloc(SIZE / 2, letter);
        await sleep(50);
        if (isCut) throw new Error("the connection was lost");
        yield Buffer.alloc(SIZE / 2, letter);
        yield tarEnd();
      },
      false,
    );

  it("replaces the old one", async () => {
    writeFileSync(join(dir, "dump"), "old");
    await unpack(false);
    expect(lstatSync(join(dir, "dump"))).to.include({ size: SIZE, mode: 0o100640 });
    expect(readdirSync(dir)).to.deep.equal(["dump"]);
  });

  it("leaves the old one if the transfer breaks", async () => {
    writeFileSync(join(dir, "dump"), "old");
    expect(await unpack(true).catch((error) => error.message)).to.equal("the connection was lost");
    expect(readFileSync(join(dir, "dump"), "utf8")).to.equal("old");
    expect(readdirSync(dir)).to.deep.equal(["dump"]);
  });

  it("does not mix up copies to the same folder", async () => {
    await Promise.all(["a", "b"].map((name) => unpack(false, name, name)));
    for (const name of ["a", "b"])
      expect(readFileSync(join(dir, name)).equals(Buffer.alloc(SIZE, name))).to.equal(true);
  });

  it("replaces a link to a folder", async () => {
    symlinkSync(".", join(dir, "dump"));
    await unpack(false);
    expect(lstatSync(join(dir, "dump")).size).to.equal(SIZE);
  });

  it("does not take the place of a pipe or a device", async () => {
    execFileSync("mkfifo", [join(dir, "dump")]);
    expect(await unpack(false).catch((error) => error.message)).to.contain("dump is not a regular file");
    expect(lstatSync(join(dir, "dump")).isFIFO()).to.equal(true);
  });
});
