// The way of images from a node's store through the leader and restic into another store, without a cluster.

import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { restic } from "#base/linux/restic.ts";
import { silentLogger } from "#base/log.ts";
import { realClock } from "#base/node/system.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import { forgetUnusedImages, saveImages } from "#control-plane/volumes/backup/save-images.ts";
import { saveState } from "#control-plane/volumes/backup/save-state.ts";
import { requestBackups } from "#control-plane/volumes/series.ts";
import { savedCluster } from "#control-plane/volumes/testing/saved-cluster.ts";
import { restoreImages } from "#node-agent/storage/images/restore-images.ts";
import { type ImageStore, openImageStore } from "#node-agent/storage/images/store.ts";
import { dockerArchive, inPieces, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { NodeRole, SavedImage } from "#proto/gen/types.ts";
import { ROOT } from "#test-cluster/e2e/fixture.ts";
import { changedBackup } from "#tsctl/cluster/backup-flags.ts";

const BASE_BYTES = 2 << 20;

describe("images in the backups of the state", function () {
  this.timeout(300_000);
  const c = savedCluster(2);
  const { signal } = new AbortController();
  let [dir, url, transfers, isDamaged] = ["", "", 0, false];
  let store: ImageStore;
  let base: Buffer;
  async function* send(digest: string): AsyncGenerator<unknown> {
    transfers++;
    const value = await buffer(await store.save([digest], []));
    if (isDamaged) value[BASE_BYTES / 2] ^= 1;
    yield { frame: { $case: "image", value: { result: { $case: "data", value } } } };
  }
  const context = {
    replicated: { state: c.state, write: async (operation) => ({ value: c.run((tx) => operation(tx, c.ctx)) }) },
    broker: { open: (_, { value }) => ({ frames: send(value.request.value.digest), close() {} }) },
    log: { health: () => ({ raftIds: [1] }), status: () => ({ members: [{ leader: true, nodeId: "n1" }] }) },
    access: { forWorkers: async () => repositoryOf(c.state) },
    clock: realClock,
    signal,
  };
  const configure = (settings: object): void =>
    c.run((tx) => {
      const { spec, ...cluster } = tx.cluster();
      tx.put("cluster", { ...cluster, spec: { ...spec, backup: { ...spec.backup, ...settings } } });
    });
  const release = async (version: string): Promise<void> => {
    const image = `localhost/app:${version}`;
    await store.load(
      inPieces(await dockerArchive([image], [base, await tar([{ name: "version", content: version }])])),
    );
    c.changeNode("n2", (node) => ({ ...node, description: { ...node.description, images: store.describe() } }));
    (c.service("app") ? c.update : c.create)("app", { task: { container: { image } } });
    c.settle();
  };
  const series = () => c.state.get("backup", "cluster");
  const storedBytes = (): number => Number.parseInt(execFileSync("du", ["-sb", url], { encoding: "utf8" }), 10);
  const listed = (): string[] => {
    const args = ["backup", "ls", "--quiet", "--repository", url, "--secret-file", join(dir, "secret")];
    return execFileSync(join(ROOT, "bin/tsctl"), args, { encoding: "utf8", stdio: "pipe" }).trim().split("\n");
  };

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "saved-images-"));
    url = join(dir, "repository");
    store = await openImageStore({ dir: join(dir, "old"), logger: silentLogger });
    base = await tar([{ name: "base", content: randomBytes(BASE_BYTES) }]);
    configure({ repository: url });
    c.run((tx) => requestBackups(tx, c.ctx.now, []));
    await restic(repositoryOf(c.state), ["init"], {});
  });
  after(() => rmSync(dir, { recursive: true }));

  it("records a damaged image, but saves the state, which is listed without a cluster", async () => {
    await release("1");
    isDamaged = true;
    await saveState(context);
    expect(series().images[0].error).to.include("damaged");
    isDamaged = false;
    writeFileSync(join(dir, "secret"), "RESTIC_PASSWORD=wrong");
    expect(listed).to.throw(/--secret-file: .*wrong password/);
    writeFileSync(join(dir, "secret"), "RESTIC_PASSWORD=x");
    expect(listed()).to.deep.equal([series().last.id]);
  });

  it("transfers each image once, and stores each layer once", async () => {
    await saveState(context);
    const before = storedBytes();
    transfers = 0;
    await release("2");
    await saveState(context);
    expect(transfers).to.equal(1);
    expect(storedBytes() - before).to.be.within(1, BASE_BYTES / 50);
    expect(series().images.map(({ isInUse }) => isInUse)).to.deep.equal([true, false]);
  });

  it("reports an image that is gone for good only if a service uses it", async () => {
    const gone = [true, false].map((isInUse) =>
      SavedImage.fromPartial({ digest: `sha256:${"1".repeat(64)}`, isInUse }),
    );
    const [image, ...others] = await saveImages(context, gone);
    expect([image.isInUse, others]).to.deep.equal([true, []]);
    expect(image.error).to.include("no node has it");
  });

  it("restores them with their digests and names, also behind one that fails", async () => {
    const blank = await openImageStore({ dir: join(dir, "new"), logger: silentLogger });
    const lost = { ...series().images[0], digest: `sha256:${"0".repeat(64)}`, snapshot: { id: "00000000" } };
    const request = { repository: { url, secret: "RESTIC_PASSWORD=x" }, images: [lost, ...series().images] };
    expect((await restoreImages(blank, request, signal)).failed.map(({ digest }) => digest)).to.deep.equal([
      lost.digest,
    ]);
    expect(blank.describe()).to.have.deep.members(store.describe());
  });

  it("can leave them out, and removes them with the last state that needs them", async () => {
    configure(changedBackup(c.state.cluster().spec.backup, { backupImages: "false" }));
    await saveState(context);
    expect(series().images).to.deep.equal([]);
    expect(await forgetUnusedImages(c.state, signal)).to.equal(false);
    await restic(repositoryOf(c.state), ["forget", ...listed().slice(0, -1)], {});
    expect(await forgetUnusedImages(c.state, signal)).to.equal(true);
    expect(JSON.parse(await restic(repositoryOf(c.state), ["snapshots", "--json"], {}))).to.have.length(1);
  });

  it("lets a manager pull the image of a service that has had no task, and says if it can't", async () => {
    c.changeNode("n1", (node) => ({ ...node, spec: { ...node.spec, role: NodeRole.MANAGER } }));
    await store.load(inPieces(await dockerArchive(["job:1"], [base])));
    const { digest } = store.resolve("job:1");
    const image = { ...SavedImage.fromPartial({ digest, names: ["job:1"], isInUse: true, isPulled: true }), used: {} };
    const saveWith = (fetch) => saveImages({ ...context, prefetch: { fetch } }, [image]);
    expect((await saveWith(() => Promise.reject(new TswarmError("forbidden", "denied"))))[0].error).to.match(
      /can't be pulled.*denied/,
    );
    const images = await saveWith(async () => {});
    const blank = await openImageStore({ dir: join(dir, "pulled"), logger: silentLogger });
    await restoreImages(blank, { repository: { url, secret: "RESTIC_PASSWORD=x" }, images }, signal);
    expect(blank.describe().map(({ pulledNames }) => pulledNames)).to.deep.equal([["job:1"]]);
  });
});
