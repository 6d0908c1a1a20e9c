import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, readFileSync, readlinkSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { damageOf, debArchive, type Member } from "./archive.ts";
import { controlFile } from "./control-file.ts";

describe("the format of Debian packages", () => {
  const dir = mkdtempSync(join(tmpdir(), "deb-"));
  after(() => rmSync(dir, { recursive: true }));
  const facts = {
    version: "0.2.0+20261226231800.90c8ec4a",
    architecture: "arm64",
    installedBytes: 1,
    needsCompiler: false,
  };

  it("is unpacked by dpkg, with long paths, links and modes", async () => {
    const long = `usr/${"folder/".repeat(20)}file`;
    const data = new Map<string, Member>([
      [long, Buffer.from("odd")],
      ["usr/bin/script", Buffer.from("#!/bin/sh\n")],
      ["usr/bin/link", { linkTo: "script" }],
    ]);
    const file = join(dir, "test.deb");
    writeFileSync(file, await debArchive(new Map([["control", Buffer.from(controlFile(facts))]]), data, 1_800_000_000));
    // dpkg has a reader of its own, which accepts less than the tar that dpkg-deb runs.
    const root = join(dir, "root");
    const flags = [`--root=${root}`, "--log=/dev/null", "--force-architecture,not-root,bad-path"];
    mkdirSync(join(root, "var/lib/dpkg"), { recursive: true });
    execFileSync("dpkg", [...flags, "--force-unsafe-io", "--unpack", file], { stdio: "pipe" });
    expect(readFileSync(join(root, long), "utf8")).to.equal("odd");
    expect(readlinkSync(join(root, "usr/bin/link"))).to.equal("script");
    expect([long, "usr/bin/script"].map((path) => statSync(join(root, path)).mode & 0o777)).to.deep.equal([
      0o644, 0o755,
    ]);
  });

  it("shows damage to dpkg, and to tsctl before it changes a host", async () => {
    const control = new Map([["control", Buffer.from(controlFile(facts))]]);
    const data = await debArchive(control, new Map([["file", randomBytes(100_000)]]), 1_800_000_000);
    expect(damageOf(data)).to.equal(undefined);
    expect(damageOf(data.subarray(0, -2))).to.equal("incomplete");
    data[data.length - 50_000] ^= 1;
    expect(damageOf(data)).to.equal("damaged");
    const file = join(dir, "damaged.deb");
    writeFileSync(file, data);
    expect(() => execFileSync("dpkg-deb", ["-x", file, join(dir, "damaged")], { stdio: "pipe" })).to.throw(/checksum/);
  });

  it("names the oldest versions of programs, and a compiler only if the host needs one", () => {
    expect(controlFile(facts))
      .to.match(/^Depends: crun \(>= [\d.]+\), conmon \(>= [\d.]+\), .*skopeo \(>= [\d.]+\)/m)
      .and.match(/^Recommends: openssh-client$/m)
      .and.not.contain("gcc");
    expect(controlFile({ ...facts, needsCompiler: true })).to.match(/^Depends: .*, gcc, libc6-dev$/m);
  });
});
