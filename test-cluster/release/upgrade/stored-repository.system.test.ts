// Restores the state, the volumes and the images of the restic repositories in the samples. `tsctl backup now` has written them.
import { existsSync, mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { fetchState } from "#control-plane/manager/recovery/repository.ts";
import { repositoryOf } from "#control-plane/operations/cluster/backup-settings.ts";
import type { ReadTx, Tx } from "#control-plane/state/types.ts";
import { stateOf } from "#control-plane/store/backup-file/contents.ts";
import { restoreImages } from "#node-agent/storage/images/restore-images.ts";
import { openImageStore } from "#node-agent/storage/images/store.ts";
import { restoreVolume } from "#node-agent/storage/volumes/backup/restore.ts";
import { createDiskRoom, freeBytesIn } from "#node-agent/storage/volumes/room.ts";
import { AgentRestoreRequest } from "#proto/gen/dispatcher.ts";
import { migrateState, useSample } from "#test-cluster/release/upgrade/open-sample.ts";
import { RESTIC_SECRET } from "#test-cluster/release/upgrade/sample.ts";

type Contents = {
  /** A file in the folder of volumes, and its text. */
  readonly volume?: readonly [path: string, text: string];
  /** A service, a file in the last layer of its image, and its text. */
  readonly image?: readonly [service: string, path: string, text: string];
  /** An image that the state needs, and that the release has not saved. */
  readonly unsaved?: string;
  /** Its state is sealed neither with the password nor with an unlock key. */
  readonly allowsUnsealed?: true;
  readonly users?: readonly string[];
};

const OF_RECORDER: Contents = { volume: ["rows/_data/file", "kept\n"], users: ["ci", "sam"] };

const SAMPLES: Readonly<Record<string, Contents>> = {
  "repository-1": { volume: ["shop_data/_data/rows", "one\n"], allowsUnsealed: true },
  "repository-0.3.0": {
    volume: ["shop_data/_data/rows", "one\n"],
    unsaved: "localhost/busybox:1",
    allowsUnsealed: true,
  },
  "repository-images-1": { image: ["shop_web", "page", "hello\n"], allowsUnsealed: true },
  "repository-sealed-1": { volume: ["shop_data/_data/rows", "one\n"] },
  "release-0.3.0": OF_RECORDER,
  "release-0.4.0": { ...OF_RECORDER, image: ["blog_app", "built/index.html", "page 2\n"] },
};

const { signal } = new AbortController();

const restoreVolumes = async (tx: ReadTx, dir: string): Promise<void> => {
  mkdirSync(dir);
  const node = { dir, claimRoom: createDiskRoom(() => freeBytesIn(dir)), untilUnused: async () => {}, onChange() {} };
  // Volumes that were never saved get a restore that waits for the user.
  for (const restore of tx.all("restore").filter(({ snapshot }) => snapshot !== "")) {
    const request = AgentRestoreRequest.fromPartial({
      ...restore,
      restoreId: restore.id,
      repository: repositoryOf(tx),
    });
    await restoreVolume(node, request, { signal, untilAllowed: async () => {} });
  }
};

for (const [name, { volume, image, unsaved, allowsUnsealed, users }] of Object.entries(SAMPLES))
  describe(`stored repository: ${name}`, function () {
    this.timeout(120_000);
    const sample = useSample(name);
    let tx: Tx;
    let recoverImages: () => Promise<{
      store: Awaited<ReturnType<typeof openImageStore>>;
      failed: readonly { name: string }[];
    }>;

    before(async () => {
      const isOfCluster = existsSync(sample.path("printed.json"));
      const repository = { url: sample.path(isOfCluster ? "repository" : ""), secret: RESTIC_SECRET, snapshot: "" };
      const unlockKey = isOfCluster ? sample.printed().unlockKey : "";
      const { backup, prepare } = await fetchState({ ...repository, allowsUnsealed }, sample.path("state"), unlockKey);
      const state = stateOf(backup);
      await migrateState(state);
      tx = state.begin();
      let created = 0;
      const { images } = prepare(tx, { now: 1, newId: () => `new${created++}` });
      recoverImages = async () => {
        const store = await openImageStore({ dir: sample.path("images"), logger: silentLogger });
        return { store, ...(await restoreImages(store, { repository, images }, signal)) };
      };
    });

    if (users)
      it("gives back the users", () =>
        expect([...tx.all("user")].map(({ spec }) => spec!.name)).to.include.members([...users]));

    if (volume)
      it("gives back the volume", async () => {
        const [path, text] = volume;
        await restoreVolumes(tx, sample.path("volumes"));
        expect(readFileSync(sample.path("volumes", path), "utf8")).to.equal(text);
      });

    if (image)
      it("gives back the build of a service", async () => {
        const [service, path, text] = image;
        const container = tx.serviceByName(service)!.spec!.task!.container!;
        const { digest, layers } = (await recoverImages()).store.resolve(container.image)!;
        expect(digest).to.equal(container.imageDigest);
        expect(readFileSync(join(layers.at(-1)!, path), "utf8")).to.equal(text);
      });

    if (unsaved)
      it("names the image that it lacks", async () =>
        expect((await recoverImages()).failed.map((failure) => failure.name)).to.deep.equal([unsaved]));
  });
