import { existsSync, linkSync, mkdtempSync, readdirSync, renameSync, rmSync, watch } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { attempt } from "#base/attempt.ts";
import { checkPassword } from "#base/linux/restic.ts";
import { followRestic } from "#base/linux/restic-process.ts";
import { ensureWorkersKey } from "#base/linux/restic-workers-key.ts";

describe("a run of restic", () => {
  it("leaves no lock if it is cancelled just when it has taken one", async function () {
    this.timeout(300_000);
    using cleanup = new DisposableStack();
    const url = cleanup.adopt(mkdtempSync(join(tmpdir(), "locks-")), (dir) => rmSync(dir, { recursive: true }));
    const repository = { url, variables: { RESTIC_PASSWORD: "a" } };
    await followRestic(repository, ["init"], { withoutCache: true });
    const cancel = new AbortController();
    const unlocked = Promise.withResolvers();
    const onFile = (_, name) => {
      if (!/^[0-9a-f]{64}$/.test(name)) return;
      cancel.abort(new Error("cancelled"));
      if (!existsSync(join(url, "locks", name))) unlocked.resolve();
    };
    cleanup.adopt(watch(join(url, "locks"), onFile), (watcher) => watcher.close());
    const options = { withoutCache: true, signal: cancel.signal };
    const error = await followRestic(repository, ["backup", import.meta.filename], options).catch((thrown) => thrown);
    await unlocked.promise;
    expect([error.message, readdirSync(join(url, "locks"))]).to.deep.equal(["cancelled", []]);
  });
});

describe("the workers' key", () => {
  it("is added although a killed restic has left its exclusive lock", async function () {
    this.timeout(300_000);
    using cleanup = new DisposableStack();
    const url = cleanup.adopt(mkdtempSync(join(tmpdir(), "locks-")), (dir) => rmSync(dir, { recursive: true }));
    const repository = { url, variables: { RESTIC_PASSWORD: "a" } };
    await followRestic(repository, ["init"], { withoutCache: true });
    let lock = "";
    const watcher = watch(join(url, "locks"), (_, name) => {
      if (!/^[0-9a-f]{64}$/.test(name)) return;
      attempt(() => linkSync(join(url, "locks", name), join(url, "kept")));
      lock ||= name;
    });
    await followRestic(repository, ["prune"], { withoutCache: true }).finally(() => watcher.close());
    renameSync(join(url, "kept"), join(url, "locks", lock));
    await checkPassword(await ensureWorkersKey(repository, "cluster"));
  });
});
