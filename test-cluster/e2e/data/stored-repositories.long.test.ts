// Restores two stored repositories, each written by `tsctl backup now` for a stack `shop`.

import { execFileSync } from "node:child_process";
import { createReadStream, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { fetchState } from "#control-plane/manager/recovery/repository.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { decodeBackup } from "#control-plane/store/backup-file/format.ts";
import { restoreImages } from "#node-agent/storage/images/restore-images.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";

describe("a stored repository", function () {
  this.timeout(120_000);
  const { signal } = new AbortController();
  let dir: string;
  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "stored-repositories-"));
    for (const name of ["repository", "volumes"]) mkdirSync(join(dir, name));
  });
  afterEach(() => rmSync(dir, { recursive: true }));

  const recover = async (sample: string) => {
    const repository = { url: join(dir, "repository"), secret: "RESTIC_PASSWORD=sample\n", snapshot: "" };
    execFileSync("tar", [
      "-C",
      repository.url,
      "-xf",
      join(import.meta.dirname, `../../release/upgrade/testdata/${sample}.tar.gz`),
    ]);
    const prepare = await fetchState(repository, join(dir, "state"));
    const tx = stateOf(await decodeBackup(createReadStream(join(dir, "state")))).begin();
    const { images } = prepare(tx, { now: 1, newId: () => "restore1" });
    const store = await openImageStore({ dir: join(dir, "images"), logger: silentLogger });
    return { tx, store, ...(await restoreImages(store, { repository, images }, signal)) };
  };

  it("of 0.3.0 gives back its volume, and names the image that it lacks", async () => {
    const { tx, failed } = await recover("repository-0.3.0");
    expect(failed.map(({ name }) => name)).to.deep.equal(["localhost/busybox:1"]);
    const [restore] = tx.all("restore");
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
    await restoreVolume(node, request, { signal, untilAllowed: async () => {} });
    expect(readFileSync(join(dir, "volumes/shop_data/_data/rows"), "utf8")).to.equal("one\n");
  });

  it("with images of format 1 gives back the build of its service", async () => {
    const { tx, store } = await recover("repository-images-1");
    const { digest, layers } = store.resolve("localhost/shop_web:1");
    expect(digest).to.equal(tx.serviceByName("shop_web").spec.task.container.imageDigest);
    expect(readFileSync(join(layers[0], "page"), "utf8")).to.equal("hello\n");
  });
});
