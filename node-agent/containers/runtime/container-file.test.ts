import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { editHosts } from "#node-agent/tasks/reconcile/etc-files.ts";
import { taskPaths } from "#node-agent/tasks/reconcile/task-files.ts";
import { readContainerFile, writeContainerFile } from "./container-file.ts";
import { readRootfsFile } from "./rootfs-file.ts";

const HOLD_LEASE = `
import fcntl, signal, sys
signal.signal(signal.SIGIO, signal.SIG_IGN)
file = open(sys.argv[1], "r+")
fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)
print(flush=True)
sys.stdin.read()`;

describe("files that a container can open", () => {
  let dir: string;
  let holder: ChildProcess | undefined;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-lease-"));
  });
  after(() => {
    holder?.kill();
    rmSync(dir, { recursive: true });
  });

  it("are replaced, and read up to a limit", () => {
    const path = join(dir, "file");
    for (const text of ["longer text", "short"]) writeContainerFile(path, text);
    expect([2, 100].map((limit) => readContainerFile(path, limit).toString())).to.deep.equal(["sh", "short"]);
  });

  it("don't make the agent wait for a lease", async () => {
    const paths = taskPaths(dir, "t1");
    mkdirSync(paths.dir);
    writeFileSync(paths.hosts, "text");
    holder = spawn("/usr/bin/python3", ["-c", HOLD_LEASE, paths.hosts], { stdio: ["pipe", "pipe", "inherit"] });
    await once(holder.stdout!, "data");
    expect(() => editHosts(paths, () => "")).to.throw("has a lease");
    expect(() => readRootfsFile("/", paths.hosts)).to.throw("has a lease");
    expect(() => writeContainerFile(paths.hosts, "")).to.throw("has a lease");
  });
});
