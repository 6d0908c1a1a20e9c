import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { restic } from "#base/linux/restic.ts";
import { silentLogger } from "#base/log.ts";
import { BackupSnapshot, Task } from "#proto/gen/types.ts";
import { openVolumes, type Volumes } from "./volumes.ts";

describe("the remedy of a node for its volume", () => {
  let dir: string;
  let volumes: Volumes;
  let files: string;
  const refusal = (work) => work.then(() => "not refused", String);

  beforeEach(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-remedies-"));
    volumes = openVolumes({
      dir: join(dir, "volumes"),
      runDir: join(dir, "run"),
      tasks: () => [],
      hasEnded: () => false,
      onChange: () => {},
      logger: silentLogger,
    });
    files = (await volumes.create({ name: "data", driverOpts: {}, labels: {} })).mountpoint;
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  it("unmounts a filesystem that prevents the removal", async () => {
    execFileSync("mount", ["-t", "tmpfs", "none", files]);
    const text = await refusal(volumes.remove("data"));
    execFileSync("umount", [files]);
    expect(text).to.include(`${files}. Unmount it first`);
    await volumes.remove("data");
    // The files are deleted in the background.
    while (readdirSync(join(dir, "volumes")).some((name) => name.startsWith(".removed-"))) await sleep(5);
    expect(readdirSync(join(dir, "volumes"))).to.not.include("data");
  });

  it("unmounts a filesystem that a backup would leave out", async function () {
    this.timeout(60_000);
    const repository = { url: join(dir, "backups"), variables: { RESTIC_PASSWORD: "test" } };
    await restic(repository, ["init"], {});
    const snapshot = BackupSnapshot.fromPartial({ volume: "data", series: "data", node: "node1" });
    const save = () => volumes.save({ repository, snapshot, signal: new AbortController().signal, prepare() {} });
    const inner = join(files, "inner");
    mkdirSync(inner);
    execFileSync("mount", ["-t", "tmpfs", "none", inner]);
    const text = await refusal(save());
    execFileSync("umount", [inner]);
    expect(text).to.include(`${inner} would be left out. Unmount it`);
    expect(await restic(repository, ["ls", "--no-lock", (await save()).id], {})).to.include("/_data/inner");
  });

  it("creates a missing subpath", async () => {
    const mounts = [{ type: "volume", source: "data", target: "/data", subpath: "sub" }];
    const task = Task.fromPartial({ id: "t", spec: { container: { mounts } } });
    const prepare = () => volumes.prepare(task, join(dir, "task"), dir);
    expect(await refusal(prepare())).to.include("Create it in the volume first");
    mkdirSync(join(files, "sub/inner"), { recursive: true });
    const prepared = await prepare();
    const seen = readdirSync(prepared.mounts[0].source);
    prepared.close();
    await volumes.release(task);
    expect(seen).to.deep.equal(["inner"]);
  });
});
