import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import {
  chmodSync,
  chownSync,
  closeSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect } from "chai";
import { isMounted } from "#base/linux/mount-table.ts";
import { silentLogger } from "#base/log.ts";
import { unpackFiles } from "#node-agent/storage/container-files/unpack-files.ts";
import { inPieces, tar } from "#node-agent/storage/images/testing/testdata-archives.ts";
import { createChanges } from "#node-agent/storage/volumes/changes.ts";
import type { Volume } from "#proto/gen/control.ts";
import { type Mount, Task } from "#proto/gen/types.ts";
import { copyFromImage, stagingFolders } from "./image-files.ts";
import type { PreparedMounts } from "./task-volumes.ts";
import { createVolume, filesPath, readSpec } from "./volume-folder.ts";
import { type Filling, openVolumes, type Volumes } from "./volumes.ts";

const taskWith = (fields: Partial<Mount>, id = "t1"): Task =>
  Task.fromPartial({
    id,
    name: `${id}.1`,
    stack: "shop",
    spec: { container: { mounts: [{ type: "volume", target: "/data", ...fields }] } },
  });

/**
 * Mounts a filesystem whose server does not answer. When the server ends, all who wait get an error. It ends by itself after a
 * while, because a test that waits for it would never end otherwise.
 */
const mountSilent = async (path: string) => {
  const server = `exec 3<>/dev/fuse
    mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none "$0"
    echo mounted; exec sleep 20`;
  const child = spawn("sh", ["-c", server, path], { stdio: ["ignore", "pipe", "inherit"] });
  await once(child.stdout, "data");
  return child;
};

describe("volumes", () => {
  let dir: string;
  let rootfs: string;
  let volumes: Volumes;
  let changes: number;
  /** The tasks that hold resources. */
  let tasks: Task[];
  const open = (): Volumes =>
    openVolumes({
      dir: join(dir, "volumes"),
      runDir: join(dir, "run"),
      tasks: () => tasks,
      hasEnded: (taskId) => taskId === "ended",
      onChange: () => changes++,
      logger: silentLogger,
    });
  const prepare = (task: Task): Promise<PreparedMounts> => {
    tasks.push(task);
    return volumes.prepare(task, join(dir, "tasks", task.id), rootfs);
  };
  const release = (task: Task): Promise<void> => {
    tasks = tasks.filter((other) => other !== task);
    return volumes.release(task);
  };
  const sourceOf = async (fields: Partial<Mount>, id?: string): Promise<string> =>
    (await prepare(taskWith(fields, id))).mounts[0]!.source;
  const refusal = (work: Promise<unknown>): Promise<{ code: string; message: string }> =>
    work.then(
      () => ({ code: "", message: "not refused" }),
      (error) => error,
    );

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-volumes-"));
    rootfs = join(dir, "rootfs");
    mkdirSync(join(rootfs, "data"), { recursive: true, mode: 0o700 });
    writeFileSync(join(rootfs, "data/hello"), "from the image");
    chownSync(join(rootfs, "data"), 70, 71);
    changes = 0;
    tasks = [];
    volumes = open();
  });
  afterEach(async () => {
    for (const task of [...tasks]) await release(task);
    // Removed volumes are deleted in the background.
    while (readdirSync(join(dir, "volumes")).some((name) => name.startsWith(".removed-")))
      await new Promise((resolve) => setTimeout(resolve, 5));
    rmSync(dir, { recursive: true, force: true });
  });

  it("are reported once when they are created and removed, also those of tasks", async () => {
    const watched = volumes.watch(new AbortController().signal);
    await Promise.all(["t1", "t2"].map((id) => sourceOf({ source: "shared" }, id)));
    for (const name of ["own", "own", "shared"]) await volumes.create({ name, driverOpts: {}, labels: {} });
    await volumes.remove("own");
    const reported: string[] = [];
    for await (const { name, removed } of watched) {
      reported.push(`${removed ? "-" : "+"}${name}`);
      if (removed) break;
    }
    expect(reported).to.deep.equal(["+shared", "+own", "-own"]);
  });

  for (const gone of ["db", "db/_data"])
    it(`of services are not created again if ${gone} is gone, until a command gives them up`, async () => {
      await sourceOf({ source: "db" });
      volumes.inventory.expect("db");
      expect((await refusal(volumes.forget("db"))).message).to.include("are back");
      rmSync(join(dir, "volumes", gone), { recursive: true });
      volumes = open();
      expect((await refusal(sourceOf({ source: "db" }, "t2"))).message).to.include("accept-loss db");
      expect((await refusal(volumes.create({ name: "db", driverOpts: {}, labels: {} }))).code).to.equal("conflict");
      expect((await volumes.list({ size: false }))[0].error).to.include("are missing");
      await volumes.forget("db");
      volumes = open();
      await sourceOf({ source: "db" }, "t3");
      volumes.inventory.expect("db");
      tasks = [];
      await volumes.remove("db");
      expect(open().inventory.scan()).to.deep.equal([]);
    });

  it("of services are missing on a blank disk, but only after their first use", async () => {
    const folder = join(dir, "volumes/db");
    mkdirSync(folder);
    execFileSync("mount", ["-t", "tmpfs", "none", folder]);
    try {
      volumes.inventory.expect("db");
      await sourceOf({ source: "db" });
      volumes.inventory.expect("db");
      rmSync(join(folder, "_data"), { recursive: true });
      expect((await refusal(sourceOf({ source: "db" }, "t2"))).message).to.include("are missing");
      await volumes.forget("db");
      await sourceOf({ source: "db" }, "t3");
    } finally {
      execFileSync("umount", [folder]);
    }
  });

  for (const point of [".", "db", "db/_data"])
    describe(`of services whose disk at ${point} is not mounted`, () => {
      const inVolume = (name) => join(dir, "volumes/db/_data", name);
      const start = () => sourceOf({ source: "db" }, `t${tasks.length}`);
      const withDisk = async (work) => {
        const path = join(dir, "volumes", point);
        mkdirSync(path, { recursive: true });
        execFileSync("mount", ["-t", "tmpfs", "none", path]);
        try {
          mkdirSync(inVolume("rows"), { recursive: true });
          await work();
        } finally {
          execFileSync("umount", [path]);
        }
        volumes = open();
      };
      const expectMissing = async () => {
        expect(volumes.inventory.records.get("db").isMissing).to.equal(true);
        const save = () => volumes.save({ snapshot: { volume: "db" } });
        const move = () => volumes.moves.send({ moveId: "move", volume: "db" });
        for (const use of [start, save, move]) expect((await refusal(use())).message).to.include("are missing");
      };

      it("are missing until it is mounted, or given up, also if no task has started since the upgrade", async () => {
        await withDisk(() => open().inventory.expect("db"));
        await expectMissing();
        await withDisk(async () => expect(readdirSync(await start())).to.deep.equal(["rows"]));
        await expectMissing();
        await volumes.forget("db");
        expect(readdirSync(await start())).to.deep.equal(["hello"]);
      });

      it("don't get the outdated files that the disk has covered, and are not covered again unasked", async () => {
        await start();
        volumes.inventory.expect("db");
        await withDisk(start);
        await expectMissing();
        writeFileSync(inVolume("later"), "");
        await expectMissing();
        await volumes.forget("db");
        expect(readdirSync(await start())).to.deep.equal(["hello", "later"]);
        expect(volumes.inventory.records.get("db").stack).to.equal("shop");
        volumes.inventory.expect("db");
        await withDisk(async () => expect((await refusal(start())).message).to.include("Unmount the disk"));
        expect(readdirSync(await start())).to.deep.equal(["hello", "later"]);
        await withDisk(async () => {
          await volumes.forget("db");
          expect(readdirSync(await start())).to.deep.equal(["rows"]);
        });
      });
    });

  it("end the watch of a client that does not read", async () => {
    const changes = createChanges();
    const watched = changes.watch(new AbortController().signal);
    for (let i = 0; i < 20_000; i++) changes.report(`v${i}`, false);
    const first = watched[Symbol.asyncIterator]().next();
    expect(await first.catch(String)).to.contain("has not read");
  });

  it("remember when they were used last, and report it when a task is stopped", async () => {
    const task = taskWith({ source: "db" });
    await prepare(task);
    const file = join(dir, "volumes", "db", "volume.json");
    const used = (): number => volumes.inventory.refresh("db").usedAt;
    const begin = Date.now();
    expect(used()).to.be.within(begin - 10_000, begin + 1);
    utimesSync(file, 1, 1);
    const before = changes;
    volumes.stopping(task);
    expect(used()).to.be.within(begin - 1, Date.now() + 1);
    expect(changes).to.equal(before + 1);
    utimesSync(file, 1, 1);
    await release(task);
    expect(used()).to.equal(1_000);
    await prepare(taskWith({ source: "db" }, "t2"));
    expect(used()).to.be.within(begin - 1, Date.now() + 1);
  });

  it("can be folders that were copied from Docker, and then have a time of use, too", async () => {
    mkdirSync(join(dir, "volumes/old/_data"), { recursive: true });
    writeFileSync(join(dir, "volumes/old/_data/file"), "");
    expect(readdirSync(await sourceOf({ source: "old" }))).to.deep.equal(["file"]);
    expect(volumes.inventory.refresh("old").usedAt).to.be.greaterThan(0);
  });

  it("don't keep a container from being stopped if they are gone, damaged, or their server does not answer", async () => {
    const task = (source: string) => taskWith({ source });
    volumes.stopping(task("gone"));
    expect(volumes.inventory.scan()).to.deep.equal([]);
    symlinkSync("damaged", join(dir, "volumes/damaged"));
    volumes.stopping(task("damaged"));
    const path = join(dir, "volumes/remote");
    mkdirSync(path);
    const child = await mountSilent(path);
    try {
      volumes.stopping(task("remote"));
      expect(readFileSync(`/proc/${child.pid}/status`, "utf8")).not.to.include("zombie");
    } finally {
      child.kill();
      execFileSync("umount", ["-l", path]);
    }
  });

  it("know the replicas that have written to them, also one that is first seen when it stops", async () => {
    const replica = (slot: number, mount: Partial<Mount>): Task => ({
      ...taskWith(mount),
      serviceId: "s",
      serviceName: "db",
      slot,
    });
    expect((await prepare(replica(2, { source: "data" }))).warning).to.equal(undefined);
    expect((await prepare(replica(3, { source: "data", readOnly: true }))).warning).to.equal(undefined);
    expect((await prepare(replica(1, { source: "data" }))).warning).to.equal("shares volume data with db.2");
    await volumes.create({ name: "old", driverOpts: {}, labels: {} });
    volumes.stopping(replica(4, { source: "old" }));
    const listed = await open().list({ size: false });
    expect(listed.map(({ owners }) => owners)).to.deep.equal([["db.2", "db.1"], ["db.4"]]);
    expect(volumes.inventory.records.get("old").owners).to.deep.equal([{ volume: "old", service: "db", slot: 4 }]);
  });

  it("are only accessible to root, also if their folder was open to others", async () => {
    chmodSync(join(dir, "volumes"), 0o711);
    open();
    expect(statSync(join(dir, "volumes")).mode & 0o777).to.equal(0o700);
  });

  it("begin with the files, owner and permissions of the image's folder", async () => {
    const path = await sourceOf({ source: "db" });
    expect(path).to.equal(join(dir, "volumes/db/_data"));
    expect(readFileSync(join(path, "hello"), "utf8")).to.equal("from the image");
    const { uid, gid, mode } = statSync(path);
    expect([uid, gid, mode & 0o777]).to.deep.equal([70, 71, 0o700]);
    expect([volumes.inventory.scan(), changes]).to.deep.equal([["db"], 1]);
  });

  it("keep their files when another task uses them", async () => {
    writeFileSync(join(await sourceOf({ source: "db" }), "hello"), "changed");
    volumes = open();
    expect(readFileSync(join(await sourceOf({ source: "db" }), "hello"), "utf8")).to.equal("changed");
  });

  it("are created once for several tasks that start at the same time", async () => {
    const paths = await Promise.all(Array.from({ length: 5 }, () => sourceOf({ source: "db" })));
    expect(new Set(paths).size).to.equal(1);
    expect(readFileSync(join(paths[0]!, "hello"), "utf8")).to.equal("from the image");
  });

  it("stay empty if the image has no such folder, or with nocopy", async () => {
    for (const fields of [
      { source: "a", target: "/none" },
      { source: "b", noCopy: true },
    ])
      expect(readdirSync(await sourceOf(fields))).to.deep.equal([]);
  });

  for (const [kind, driverOpts] of [
    ["in their own folder", {}],
    ["on another filesystem", { type: "tmpfs", device: "tmpfs" }],
  ] as const)
    describe(`that are still empty, ${kind}`, () => {
      const mount = { source: "db", driverOpts };
      let path: string;
      let staging: ReturnType<typeof stagingFolders>;
      beforeEach(async () => {
        path = await sourceOf({ ...mount, target: "/none" }, "running");
        staging = stagingFolders(join(dir, "volumes/db"), path);
      });
      const read = (name: string): string => readFileSync(join(path, name), "utf8");
      const put = (folder: string, files: Record<string, string>): void => {
        mkdirSync(folder, { recursive: true });
        for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
      };
      const leftovers = (): string[] => [staging.partial, staging.complete].filter(existsSync);
      /** Resolves while the files are being copied. */
      const startLongCopy = async () => {
        for (let i = 0; i < 3_000; i++) writeFileSync(join(rootfs, "data", `.${i}`), "");
        const done = sourceOf(mount);
        while (!existsSync(staging.partial)) await nextTurn();
        return { done };
      };

      it("get the files of the next image, in the folder that a running container has mounted", async () => {
        const { ino } = statSync(path);
        await sourceOf({ ...mount, noCopy: true }, "nocopy");
        expect(readdirSync(path)).to.deep.equal([]);
        put(join(rootfs, "data/-a b"), { file: "below" });
        await sourceOf(mount);
        expect([readdirSync(path), read("-a b/file"), leftovers()]).to.deep.equal([["-a b", "hello"], "below", []]);
        expect(statSync(path)).to.include({ ino, uid: 70, gid: 71, mode: 0o40700 });
      });

      it("get the owner of an empty folder, but not that of the next one", async () => {
        chmodSync(path, 0o755);
        rmSync(join(rootfs, "data/hello"));
        await sourceOf(mount);
        mkdirSync(join(rootfs, "mnt"));
        await sourceOf({ ...mount, target: "/mnt", readOnly: true }, "backup");
        expect(statSync(path)).to.include({ uid: 70, gid: 71, mode: 0o40700 });
      });

      it("are filled again for a new container, but not for one that restarts", async () => {
        await sourceOf(mount);
        rmSync(join(path, "hello"));
        await sourceOf(mount);
        expect(readdirSync(path)).to.deep.equal([]);
        await sourceOf(mount, "t2");
        expect(readdirSync(path)).to.deep.equal(["hello"]);
      });

      it("get the files of exactly one of the containers that start at once", async () => {
        put(join(rootfs, "other"), { other: "" });
        const mounts = ["/none", "/data", "/other"].map((target) => ({ ...mount, target }));
        await Promise.all(mounts.map((each, i) => sourceOf(each, `t${i}`)));
        expect(readdirSync(path).join()).to.be.oneOf(["hello", "other"]);
      });

      it("keep only what a container writes during the copy", async () => {
        const { done } = await startLongCopy();
        put(path, { hello: "written" });
        await done;
        expect([readdirSync(path), read("hello"), statSync(path).uid]).to.deep.equal([["hello"], "written", 0]);
        expect(leftovers()).to.deep.equal([]);
      });

      it("get all files if the copy of a former agent still runs", async () => {
        const { done } = await startLongCopy();
        volumes = open();
        await sourceOf(mount);
        expect(readdirSync(path)).to.have.length(3_001);
        await done;
      });

      it("get nothing of a copy that was interrupted", async () => {
        put(staging.partial, { hello: "from the", junk: "" });
        await sourceOf(mount);
        expect([readdirSync(path), read("hello"), leftovers()]).to.deep.equal([["hello"], "from the image", []]);
      });

      it("get the rest of a complete copy after a crash, except what a container has written since", async () => {
        put(staging.complete, { rest: "copied", ".both": "copied" });
        put(path, { moved: "copied", ".both": "written" });
        await sourceOf({ ...mount, noCopy: true });
        expect(readdirSync(path).map(read)).to.deep.equal(["written", "copied", "copied"]);
        expect(leftovers()).to.deep.equal([]);
      });
    });

  it("stay empty if the image's files don't fit", async () => {
    writeFileSync(join(rootfs, "data/large"), Buffer.alloc(1 << 20, 1));
    const mount = { source: "db", driverOpts: { type: "tmpfs", device: "tmpfs", o: "size=64k" } };
    const path = await sourceOf({ ...mount, noCopy: true }, "running");
    expect((await refusal(sourceOf(mount))).message).to.match(/No space left on device.*nocopy/);
    expect(readdirSync(path)).to.deep.equal([]);
  });

  it("are filled through a symbolic link that an administrator has made, if its folder is empty", async () => {
    for (const name of ["empty", "used"]) {
      for (const folder of [name, `volumes/${name}`]) mkdirSync(join(dir, folder));
      symlinkSync(join(dir, name), join(dir, "volumes", name, "_data"));
    }
    writeFileSync(join(dir, "used/own"), "");
    expect(readdirSync(await sourceOf({ source: "empty" }))).to.deep.equal(["hello"]);
    expect(readdirSync(await sourceOf({ source: "used" }, "t2"))).to.deep.equal(["own"]);
  });

  it("never get files of the host through a symbolic link of the image", async () => {
    mkdirSync(join(dir, "secret"));
    writeFileSync(join(dir, "secret/key"), "");
    symlinkSync(join(dir, "secret"), join(rootfs, "link"));
    const path = await sourceOf({ source: "db", target: "/link" });
    expect(() => statSync(join(path, "key"))).to.throw("ENOENT");
  });

  it("without a name belong to their task", async () => {
    expect(await sourceOf({})).to.equal(join(dir, "tasks/t1/volumes/0/_data"));
    expect(volumes.inventory.scan()).to.deep.equal([]);
  });

  it("refuse names that lead to other folders", async () => {
    expect(await refusal(sourceOf({ source: "../tasks" }))).to.have.property("code", "invalid");
  });

  it("can be created before a task uses them, and get the image's files then unless a user has put some there", async () => {
    for (const name of ["empty", "filled"]) await volumes.create({ name, driverOpts: {}, labels: { a: "b" } });
    const [empty, filled] = await volumes.list({ size: true });
    writeFileSync(join(filled!.mountpoint, "own"), "");
    expect(readdirSync(await sourceOf({ source: "empty" }))).to.deep.equal(["hello"]);
    expect(readdirSync(await sourceOf({ source: "filled" }, "t2"))).to.deep.equal(["own"]);
    expect(empty).to.include({ name: "empty", mountpoint: join(dir, "volumes/empty/_data") });
    expect([empty!.labels, empty!.tasks, empty!.sizeBytes! > 0]).to.deep.equal([{ a: "b" }, [], true]);
    expect((await volumes.list({ size: false }))[0]).to.deep.include({ tasks: ["t1.1"], sizeBytes: undefined });
  });

  it("are not created in part on a full disk", async () => {
    const disk = join(dir, "volumes");
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=4k", "none", disk]);
    try {
      writeFileSync(join(disk, "filler"), "x");
      expect((await refusal(volumes.create({ name: "", driverOpts: {}, labels: {} }))).code).to.equal("ENOSPC");
      expect(readdirSync(disk)).to.deep.equal(["filler"]);
    } finally {
      execFileSync("umount", [disk]);
    }
  });

  it("are not created in part if the agent ends", () => {
    const folder = join(dir, "volumes/data");
    // The labels are read when the folders exist already, and the file with the labels does not.
    const labels = {
      get seen() {
        return String(existsSync(folder));
      },
    };
    createVolume(folder, { driverOpts: {}, labels, createdAt: 1 });
    expect(readSpec(folder)!.labels).to.deep.equal({ seen: "false" });
  });

  describe("that are filled", () => {
    let volume: Volume;
    let archive: Buffer;
    beforeEach(async () => {
      volume = await volumes.create({ name: "data", driverOpts: {}, labels: {} });
      archive = await tar([{ name: "d/a", content: "new" }]);
    });
    const unpack: Filling["unpack"] = async (folder, source) => {
      const root = openSync(folder, "r");
      await unpackFiles(root, "/", source, { keepsKinds: false, needsEnd: true }).finally(() => closeSync(root));
    };
    /** @param afterwards is called when the files are unpacked */
    const fill = (bytes: Buffer, force: boolean, afterwards = async (): Promise<unknown> => undefined) =>
      volumes.fill(volume, {
        archive: inPieces(bytes),
        unpack: async (folder, source) => void (await unpack(folder, source).then(afterwards)),
        force,
      });
    const putOld = (): void => {
      mkdirSync(join(volume.mountpoint, "d"));
      for (const name of ["a", "b"]) writeFileSync(join(volume.mountpoint, "d", name), "old");
    };
    const contents = (): string[] => ["a", "b"].map((name) => readFileSync(join(volume.mountpoint, "d", name), "utf8"));
    const truncated = (): Buffer => archive.subarray(0, 1_024);

    it("get all files or none, and keep their owner", async () => {
      chownSync(volume.mountpoint, 70, 70);
      expect((await refusal(fill(truncated(), false))).message).to.contain("truncated");
      // The agent may end here.
      await fill(archive, false, async () => expect(readdirSync(volume.mountpoint)).to.deep.equal([]));
      expect(readdirSync(await sourceOf({ source: "data" }))).to.deep.equal(["d"]);
      expect(statSync(volume.mountpoint)).to.include({ uid: 70, gid: 70, mode: 0o40755 });
      expect((await refusal(fill(archive, false))).message).to.contain("data is not empty");
    });

    it("by force keep their old files until all new ones are there", async () => {
      putOld();
      expect((await refusal(fill(truncated(), true))).message).to.contain("truncated");
      await fill(archive, true, async () => expect(contents()).to.deep.equal(["old", "old"]));
      expect(contents()).to.deep.equal(["new", "old"]);
    });

    it("while a task uses them keep their folder, and are not changed by a truncated archive", async () => {
      putOld();
      const { ino } = statSync(await sourceOf({ source: "data" }));
      expect((await refusal(fill(truncated(), true))).message).to.contain("truncated");
      expect(contents()).to.deep.equal(["old", "old"]);
      await fill(archive, true);
      expect([contents(), statSync(volume.mountpoint).ino]).to.deep.equal([["new", "old"], ino]);
    });

    it("stay unchanged if a task uses them meanwhile, and refuse a second archive", async () => {
      putOld();
      utimesSync(join(volume.mountpoint, "../volume.json"), 1, 1);
      const use = () => sourceOf({ source: "data" });
      const useBriefly = () => use().then(() => release(tasks[0]!));
      expect((await refusal(fill(archive, true, useBriefly))).message).to.contain("data was used or removed meanwhile");
      expect((await refusal(fill(archive, true, () => fill(archive, true)))).message).to.contain("is being restored");
      expect((await refusal(fill(archive, true, use))).message).to.contain("data is in use by t1.1");
      expect(contents()).to.deep.equal(["old", "old"]);
    });
  });

  it("get a random name and Docker's label if they have no name", async () => {
    const { name, labels } = await volumes.create({ name: "", driverOpts: {}, labels: {} });
    expect(name).to.match(/^[0-9a-f]{64}$/);
    expect(labels).to.deep.equal({ "com.docker.volume.anonymous": "" });
  });

  it("don't affect each other if one is damaged, and the error names its file", async () => {
    for (const name of ["db", "damaged"]) await volumes.create({ name, driverOpts: {}, labels: {} });
    const file = join(dir, "volumes/damaged/volume.json");
    writeFileSync(file, "");
    writeFileSync(join(dir, "volumes/metadata.db"), "a file of Docker");
    volumes = open();
    expect(volumes.inventory.scan()).to.deep.equal(["damaged", "db"]);
    const message = `${file} can't be read: Unexpected end of JSON input`;
    const [damaged, db] = await volumes.list({ size: true });
    expect(damaged).to.include({ name: "damaged", error: message });
    expect(db!.sizeBytes).to.be.above(0);
    expect(await sourceOf({ source: "db" })).to.equal(join(dir, "volumes/db/_data"));
    expect(await sourceOf({ source: "damaged" })).to.equal(join(dir, "volumes/damaged/_data"));
    // Without files of its own, it may have been an NFS export.
    writeFileSync(file, "");
    rmSync(join(dir, "volumes/damaged/_data"), { recursive: true });
    expect(await refusal(sourceOf({ source: "damaged" }))).to.include({ message });
    tasks = [];
    await volumes.remove("damaged");
    expect(volumes.inventory.scan()).to.deep.equal(["db"]);
  });

  it("fail only their own tasks when the server of a mounted filesystem does not answer", async () => {
    const driverOpts = { type: "nfs", device: ":/export" };
    for (const name of ["folder", "files"]) await volumes.create({ name, driverOpts: {}, labels: {} });
    mkdirSync(filesPath(join(dir, "volumes/remote"), driverOpts), { recursive: true });
    const places = [
      [{ source: "folder" }, join(dir, "volumes/folder")],
      [{ source: "files" }, join(dir, "volumes/files/_data")],
      [{ source: "remote", driverOpts }, filesPath(join(dir, "volumes/remote"), driverOpts)],
    ] as const;
    for (const [fields, path] of places) {
      const child = await mountSilent(path);
      try {
        expect(volumes.inventory.scan()).to.include("folder").and.to.include("files");
        const refused = refusal(sourceOf(fields));
        const listed = volumes.list({ size: true });
        expect(await sourceOf({ source: `other-${fields.source}` })).to.match(/_data$/);
        // Nothing has waited for the server.
        expect(child.exitCode).to.equal(null);
        child.kill();
        expect((await refused).message).to.match(
          new RegExp(`^volume ${fields.source}: the filesystem at ${path} does not work: .*not connected`),
        );
        expect((await listed).map(({ name }) => name)).to.include(fields.source === "remote" ? "files" : fields.source);
      } finally {
        child.kill();
        execFileSync("umount", ["-l", path]);
      }
    }
  });

  it("are refused as bind mounts below a filesystem whose server does not answer", async () => {
    const path = join(dir, "remote");
    for (const folder of [path, `${path}-other`]) mkdirSync(folder);
    const child = await mountSilent(path);
    try {
      const bind = { type: "bind", source: join(path, "a") };
      const refused = refusal(sourceOf(bind));
      expect(await sourceOf({ type: "bind", source: `${path}-other` })).to.equal(`${path}-other`);
      child.kill();
      expect((await refused).message).to.match(
        new RegExp(`^bind mount: the filesystem of ${path}/a does not work: .*not connected`),
      );
    } finally {
      child.kill();
      execFileSync("umount", ["-l", path]);
    }
  });

  it("create the missing folder of a bind mount only if it says so, and leave files alone", async () => {
    const [folder, file, missing] = ["a/b", "file", "missing"].map((name) => join(dir, name)) as [
      string,
      string,
      string,
    ];
    writeFileSync(file, "x");
    for (const source of [folder, file]) await sourceOf({ type: "bind", source, createSource: true });
    const error = await sourceOf({ type: "bind", source: missing }).catch(({ message }) => message);
    expect(error).to.contain(`bind source path does not exist: ${missing}. Create it on the node, or use a volume.`);
    expect([statSync(folder).isDirectory(), readFileSync(file, "utf8"), existsSync(missing)]).to.deep.equal([
      true,
      "x",
      false,
    ]);
  });

  it("have the label of the stack whose task created them", async () => {
    await sourceOf({ source: "db", labels: { tier: "data" } });
    const [volume] = await volumes.list({ size: false });
    expect(volume!.labels).to.deep.equal({ tier: "data", "com.docker.stack.namespace": "shop" });
  });

  it("are removed only when no task uses them", async () => {
    const task = taskWith({ source: "db" });
    await prepare(task);
    expect(await refusal(volumes.remove("db"))).to.include({
      code: "conflict",
      message: "volume: db is in use by t1.1. Remove the tasks first.",
    });
    await release(task);
    await volumes.remove("db");
    expect(volumes.inventory.scan()).to.deep.equal([]);
    expect(await refusal(volumes.remove("db"))).to.have.property("code", "not_found");
  });

  it("are removed as soon as a task that has ended releases them", async () => {
    const task = taskWith({ source: "db" }, "ended");
    await prepare(task);
    setTimeout(() => void release(task), 100);
    await volumes.remove("db");
    expect(volumes.inventory.scan()).to.deep.equal([]);
  });

  it("can be mounted in part, but never what a symbolic link outside of them leads to", async () => {
    const folder = await sourceOf({ source: "db" });
    mkdirSync(join(folder, "sub"));
    writeFileSync(join(folder, "sub/file"), "");
    mkdirSync(join(dir, "secret"));
    symlinkSync(join(dir, "secret"), join(folder, "link"));
    const { mounts } = await prepare(taskWith({ source: "db", subpath: "sub" }));
    expect(readdirSync(mounts[0]!.source)).to.deep.equal(["file"]);
    // The agent was killed before the container was created.
    volumes = open();
    expect(() => readdirSync(mounts[0]!.source)).to.throw("ENOENT");
    const file = await prepare(taskWith({ source: "db", subpath: "sub/file" }));
    expect(statSync(file.mounts[0]!.source).isFile()).to.equal(true);
    file.close();
    expect([existsSync(file.mounts[0]!.source), readdirSync(join(folder, "sub"))]).to.deep.equal([false, ["file"]]);
    for (const subpath of ["link", "none"])
      expect(await refusal(sourceOf({ source: "db", subpath }))).to.include({
        code: "not_found",
        message: `subpath: volume db has no ${subpath}. Create it in the volume first.`,
      });
  });

  describe("with driver options", () => {
    const tmpfs = (o: string) => ({ type: "tmpfs", device: "tmpfs", o });

    it("are mounted from the first to the last task that uses them", async () => {
      const options = { source: "cache", driverOpts: tmpfs("size=1m,uid=7"), noCopy: true };
      const [a, b] = [taskWith(options, "a"), taskWith(options, "b")];
      const [path, other] = (await Promise.all([a, b].map(prepare))).map(({ mounts }) => mounts[0]!.source);
      expect([other, isMounted(path!), statSync(path!).uid]).to.deep.equal([path, true, 7]);
      await release(a);
      expect(isMounted(path!)).to.equal(true);
      // The agent may be restarted meanwhile.
      volumes = open();
      await release(b);
      expect(isMounted(path!)).to.equal(false);
    });

    it("are unmounted if a symbolic link leads to the folder of the volumes", async () => {
      renameSync(join(dir, "volumes"), join(dir, "disk"));
      symlinkSync(join(dir, "disk"), join(dir, "volumes"));
      volumes = open();
      const task = taskWith({ source: "cache", driverOpts: tmpfs("size=1m") });
      const [mounted] = (await prepare(task)).mounts;
      expect([mounted!.source.startsWith(join(dir, "disk")), isMounted(mounted!.source)]).to.deep.equal([true, true]);
      await release(task);
      expect(isMounted(mounted!.source)).to.equal(false);
    });

    it("keep their options for mounts that have none, and get the image's files if they are empty", async () => {
      const cache = { name: "cache", labels: {} };
      await volumes.create({ ...cache, driverOpts: tmpfs("size=1m") });
      expect((await volumes.create({ ...cache, driverOpts: {} })).driverOpts).to.deep.equal(tmpfs("size=1m"));
      expect((await refusal(volumes.create({ ...cache, driverOpts: tmpfs("size=2m") }))).message).to.match(
        /exists with other options/,
      );
      const path = await sourceOf({ source: "cache" });
      expect([isMounted(path), readdirSync(path)]).to.deep.equal([true, ["hello"]]);
    });

    it("use new options for new tasks, while old tasks keep the old ones", async () => {
      const old = taskWith({ source: "cache", driverOpts: tmpfs("size=1m") }, "old");
      const before = (await prepare(old)).mounts[0]!.source;
      const after = await sourceOf({ source: "cache", driverOpts: tmpfs("size=2m") }, "new");
      expect([isMounted(before), isMounted(after), before === after]).to.deep.equal([true, true, false]);
      await release(old);
      expect([isMounted(before), isMounted(after)]).to.deep.equal([false, true]);
    });

    it("don't hide the files that a volume without options has", async () => {
      const path = await sourceOf({ source: "db" });
      expect(await sourceOf({ source: "db", driverOpts: tmpfs("size=1m") })).not.to.equal(path);
      expect(await sourceOf({ source: "db" })).to.equal(path);
    });

    it("are not created if they can't be mounted", async () => {
      const driverOpts = { type: "nosuch", device: "x" };
      await refusal(sourceOf({ source: "db", driverOpts }));
      expect(volumes.inventory.scan()).to.deep.equal([]);
    });

    it("are unmounted before they are deleted, so the files of the device stay", async () => {
      const device = join(dir, "own files");
      mkdirSync(device);
      writeFileSync(join(device, "file"), "");
      const driverOpts = { type: "none", device, o: "bind" };
      const task = taskWith({ source: "bound", driverOpts });
      const { mounts } = await prepare(task);
      expect(readdirSync(mounts[0]!.source)).to.deep.equal(["file"]);
      // The agent was killed and did not unmount it.
      tasks = [];
      await volumes.remove("bound");
      expect([isMounted(mounts[0]!.source), readdirSync(device)]).to.deep.equal([false, ["file"]]);
    });

    it("fail with the reason of the kernel", async () => {
      const reasons = [
        [
          { type: "none", device: "/none", o: "bind" },
          "failed to mount /none (none): special device /none does not exist.",
        ],
        [{ type: "nosuch", device: "x" }, "failed to mount x (nosuch): unknown filesystem type 'nosuch'."],
      ] as const;
      for (const [driverOpts, message] of reasons)
        expect(await refusal(sourceOf({ source: "db", driverOpts }))).to.have.property("message", message);
    });
  });

  it("never copy an image's files out of the volume, even if another container moves its folders", async () => {
    const [to, host] = [join(dir, "shared"), join(dir, "host")];
    for (const folder of [join(rootfs, "data/sub"), to, host]) mkdirSync(folder, { recursive: true });
    for (let i = 0; i < 5_000; i++) writeFileSync(join(rootfs, "data/sub", `${i}`), "");
    const script = `while ! mv ${to}/sub ${to}/away 2>/dev/null; do :; done; ln -s ${host} ${to}/sub`;
    const ended = once(spawn("sh", ["-c", script]), "exit");
    // The copy may fail.
    await copyFromImage({ rootfs, target: "/data" }, to).catch(() => {});
    await ended;
    expect(readdirSync(host)).to.deep.equal([]);
  });
});
