// Opens a restic repository of format 1. `tsctl backup now` has written it, for a stack `shop` whose service `db` has the volume `data`.

import { execFileSync } from "node:child_process";
import { createReadStream, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { fetchState } from "#control-plane/manager/recovery/repository.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup } from "#control-plane/store/backup-file/format.ts";
import { restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";

describe("a stored repository of format 1", function () {
  this.timeout(60_000);
  let dir: string;
  before(() => {
    dir = mkdtempSync(join(tmpdir(), "stored-repository-"));
    for (const name of ["repository", "volumes"]) mkdirSync(join(dir, name));
    execFileSync("tar", [
      "-C",
      join(dir, "repository"),
      "-xf",
      join(import.meta.dirname, "testdata/repository-1.tar.gz"),
    ]);
  });
  after(() => rmSync(dir, { recursive: true }));

  it("gives back the state and the volume", async () => {
    const given = { url: join(dir, "repository"), secret: "RESTIC_PASSWORD=sample\n", snapshot: "" };
    const prepare = await fetchState(given, join(dir, "state"));
    const tx = stateOf(await decodeBackup(createReadStream(join(dir, "state")))).begin();
    prepare(tx, { now: 1, newId: () => "restore1" });
    expect(tx.serviceByName("shop_db").spec.backups[0]).to.include({ volume: "shop_data", schedule: "0 3 * * *" });
    const [restore] = tx.all("restore");
    expect(restore).to.include({ series: "shop_data/shop_db.1", snapshot: "6161e7ac" });
    const request = AgentRestoreRequest.fromPartial({
      ...restore,
      restoreId: restore.id,
      repository: repositoryOf(tx),
    });
    const node = {
      dir: join(dir, "volumes"),
      claimRoom: createDiskRoom(() => freeBytesIn(dir)),
      untilUnused: async () => {},
      onChange() {},
    };
    await restoreVolume(node, request, { signal: new AbortController().signal, untilAllowed: async () => {} });
    expect(readFileSync(join(dir, "volumes/shop_data/_data/rows"), "utf8")).to.equal("one\n");
  });
});
