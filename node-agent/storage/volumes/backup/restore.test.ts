import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempDisposableSync, renameSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { hasOwnFiles, writeSpec } from "#node-agent/storage/volumes/volume-folder.ts";
import { bindVolumeName } from "#proto/model/data.ts";
import { restoreVolume } from "./restore.ts";

describe("the restore of a bind mount on another node", function () {
  this.timeout(120_000);

  it("is refused before any task stops if its path has other files there, unless it gets another name", async () => {
    using temporary = mkdtempDisposableSync(join(tmpdir(), "tswarm-restore-"));
    const [dir, saved, hostPath, url] = ["volumes", "saved", "srv", "repo"].map((name) => join(temporary.path, name));
    for (const folder of [dir, join(saved, "_data"), join(hostPath, "stale")]) mkdirSync(folder, { recursive: true });
    writeFileSync(join(saved, "_data/rows"), "1");
    writeSpec(saved, { driverOpts: {}, labels: {}, createdAt: 5, hostPath });
    const variables = { RESTIC_PASSWORD: "test" };
    const restic = (...args) =>
      execFileSync("restic", ["--no-cache", "-q", "-r", url, ...args], { cwd: saved, env: variables });
    restic("init");
    restic("backup", "_data", "volume.json");

    const stops = [];
    const options = { dir, claimRoom: async () => undefined, untilUnused: async () => {}, onChange() {} };
    const restore = (volume) => {
      const request = {
        repository: { url, variables },
        snapshot: "latest",
        restoreId: "r",
        volume,
        keptAs: "",
        owners: [],
      };
      const untilAllowed = async () => void stops.push(volume);
      return restoreVolume(options, request, { signal: new AbortController().signal, untilAllowed });
    };
    const name = bindVolumeName(hostPath);
    expect(await restore(name).catch(({ message }) => message)).to.include("where the node has others");
    await restore("copy");
    expect(stops).to.eql(["copy"]);
    renameSync(hostPath, `${hostPath}.old`);
    await restore(name);
    expect(hasOwnFiles(join(dir, name))).to.equal(true);
  });
});
