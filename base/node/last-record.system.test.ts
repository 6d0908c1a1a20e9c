import { appendFileSync, mkdtempSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { MS_BIND, MS_RDONLY, MS_REMOUNT, mount, umount } from "#base/linux/mount.ts";
import { appendRecord, readLastRecord } from "#base/node/last-record.ts";

describe("the last record of a file", () => {
  let dir: string;
  let path: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-"));
    path = join(dir, "f");
  });
  afterEach(() => rmSync(dir, { recursive: true }));
  const last = () => readLastRecord(path)?.toString();

  it("is the record that was written last", () => {
    appendRecord(path, Buffer.from("one"));
    expect(last()).to.equal("one");
    appendRecord(path, Buffer.from("second"));
    expect(last()).to.equal("second");
  });

  it("is the previous one if the last one is incomplete", () => {
    appendRecord(path, Buffer.from("one"));
    const whole = statSync(path).size;
    appendRecord(path, Buffer.from("second"));
    const bytes = readFileSync(path);
    for (let size = bytes.length - 1; size >= whole; size--) {
      writeFileSync(path, bytes.subarray(0, size));
      expect(last(), `${size} bytes`).to.equal("one");
      appendRecord(path, Buffer.from("after it"));
      expect(last(), `${size} bytes, then another`).to.equal("after it");
    }
    writeFileSync(path, bytes);
    truncateSync(path, whole - 1);
    expect(last()).to.equal(undefined);
  });

  it("is found before zeros and other invalid data", () => {
    writeFileSync(path, Buffer.alloc(64));
    expect(last()).to.equal(undefined);
    rmSync(path);
    appendRecord(path, Buffer.from("one"));
    appendFileSync(path, Buffer.alloc(64, 0x11));
    expect(last()).to.equal("one");
  });

  it("survives a write that fails because the disk is full", () => {
    mount("tmpfs", dir, "tmpfs", 0, "size=4k");
    try {
      appendRecord(path, Buffer.from("one"));
      expect(() => appendRecord(path, Buffer.alloc(5_000, 1))).to.throw(/ENOSPC/);
      expect(last()).to.equal("one");
      expect(() => appendRecord(path, Buffer.alloc(5_000, 1))).to.throw(/ENOSPC/);
      appendRecord(path, Buffer.from("after it"));
      expect(last()).to.equal("after it");
    } finally {
      umount(dir);
    }
  });

  it("replaces the earlier ones if the disk is full", () => {
    mount("tmpfs", dir, "tmpfs", 0, "size=8k");
    try {
      appendRecord(path, Buffer.alloc(1_500, "a"));
      appendRecord(path, Buffer.alloc(1_500, "b"));
      writeFileSync(join(dir, "filler"), Buffer.alloc(4_096));
      appendRecord(path, Buffer.alloc(1_600, "c"));
      expect(last()).to.equal("c".repeat(1_600));
      appendRecord(path, Buffer.from("d"));
      expect(last()).to.equal("d");
    } finally {
      umount(dir);
    }
  });

  it("is found on a read-only disk", () => {
    appendRecord(path, Buffer.from("one"));
    appendFileSync(path, "torn");
    mount(dir, dir, "", MS_BIND, "");
    try {
      mount("", dir, "", MS_BIND | MS_REMOUNT | MS_RDONLY, "");
      expect(last()).to.equal("one");
    } finally {
      umount(dir);
    }
  });

  it("can't be read from a missing file", () => {
    expect(() => readLastRecord(path)).to.throw(/ENOENT/);
  });
});
