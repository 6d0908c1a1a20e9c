import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { checkFolder, checkProgram, checkRootfs, checkWriting } from "#node-agent/reports/health/checks.ts";
import { onNewEvidence } from "#node-agent/reports/health/repeat-check.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { dockerArchive, inPieces, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";

const outcome = (check: Promise<void>): Promise<string> =>
  check.then(
    () => "ok",
    (error: Error) => error.message,
  );

describe("checks of what all tasks need", () => {
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "health-"));
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=4m,nr_inodes=200", "disk", dir]);
  });
  afterEach(() => {
    execFileSync("umount", ["--lazy", dir]);
    rmSync(dir, { recursive: true });
  });
  const fill = (): void => void expect(() => writeFileSync(join(dir, "big"), Buffer.alloc(5 << 20))).to.throw("ENOSPC");

  it("pass on a working host, and leave nothing behind", async () => {
    await checkFolder(dir);
    await checkWriting(dir);
    await checkFolder(join(dir, "not-created-yet"));
    await checkRootfs(join(dir, "mount"));
    await checkProgram("crun");
    await checkProgram("conmon");
    expect(readdirSync(dir)).to.deep.equal([]);
  });

  it("find a disk without space", async () => {
    fill();
    expect(await outcome(checkFolder(dir))).to.contain("no space is left");
    expect(await outcome(checkWriting(dir))).to.contain("no space is left");
  });

  it("find a full ext4, which counts blocks as free that even root can't use", async () => {
    const image = `${dir}.ext4`;
    execFileSync("mkfs.ext4", ["-q", "-b", "4096", image, "100M"]);
    try {
      execFileSync("mount", ["-o", "loop", image, dir]);
    } finally {
      rmSync(image);
    }
    try {
      const big = join(dir, "big");
      expect(() => writeFileSync(big, Buffer.alloc(100 << 20))).to.throw("ENOSPC");
      expect(await outcome(checkFolder(dir))).to.contain("no space is left");
      truncateSync(big, statSync(big).size - (2 << 20));
      execFileSync("sync", ["--file-system", dir]);
      expect(await outcome(checkFolder(dir)), "with room only for root").to.equal("ok");
    } finally {
      execFileSync("umount", [dir]);
    }
  });

  it("find a disk without inodes", async () => {
    for (let i = 0; i < 190; i++) writeFileSync(join(dir, String(i)), "");
    expect(await outcome(checkFolder(dir))).to.contain("no inodes are left");
  });

  it("find a read-only disk", async () => {
    execFileSync("mount", ["-o", "remount,ro", dir]);
    expect(await outcome(checkFolder(dir))).to.contain("read-only");
  });

  for (const [content, mode, problem] of [
    [undefined, 0, "is missing"],
    ["#!/bin/sh\necho 1", 0o644, "can't be executed"],
    ["\0damaged", 0o755, "can't be executed"],
    ["#!/bin/sh\necho no library >&2; exit 127", 0o755, "fails with exit code 127 (no library)"],
    ["#!/bin/sh\n", 0o755, "prints no version"],
  ] as const)
    it(`find a program that ${problem}`, async () => {
      if (content !== undefined) writeFileSync(join(dir, "crun"), content, { mode });
      expect(await outcome(checkProgram(join(dir, "crun")))).to.contain(problem);
    });

  it("are repeated after a failure, and otherwise only for a reason", async () => {
    let [evidence, isBroken, runs] = ["a", false, 0];
    const check = onNewEvidence(
      () => evidence,
      async () => {
        runs++;
        if (isBroken) throw new Error("broken");
      },
    );
    await check();
    await check();
    [evidence, isBroken] = ["b", true];
    expect([await outcome(check()), await outcome(check()), runs]).to.deep.equal(["broken", "broken", 3]);
  });

  it("can be resolved by removing an image, although the disk has no room for a new index", async () => {
    const store = await openImageStore({ dir: join(dir, "images"), logger: silentLogger });
    const archive = await dockerArchive(["web:1"], [await tar([{ name: "file", content: "x".repeat(100_000) }])]);
    const [image] = await store.load(inPieces(archive));
    fill();
    expect(await store.removeIf(image!.digest, () => false)).to.equal(undefined);
    expect(await store.removeIf(image!.digest, () => true)).to.be.at.least(100_000);
    expect(store.list()).to.deep.equal([]);
  });
});
