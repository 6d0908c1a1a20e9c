import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { createServer } from "node:net";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { Task } from "#proto/gen/types.ts";
import { volumesOn } from "#proto/model/data.ts";
import { downgradeObstacle } from "./downgrade.ts";
import { createVolume } from "./volume-folder.ts";
import { openVolumes } from "./volumes.ts";

let dir: string;
let volumes: ReturnType<typeof openVolumes>;
let tasks: Task[];

const write = (path, text) => {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
};
const contents = (folder) =>
  Object.fromEntries(readdirSync(folder).map((name) => [name, readFileSync(join(folder, name), "utf8")]));
const taskDir = ({ id }) => join(dir, "tasks", id);
const replica = (id, mounts, imageDigest = "one") =>
  Task.fromPartial({
    ...{ id, name: "db.1", serviceId: "db", serviceName: "db", slot: 1 },
    serviceTraits: { data: { imageVolumes: ["/data"] } },
    spec: { container: { mounts, imageDigest } },
  });
/** Returns the path of the task's files. The image has one page with its digest. */
const prepare = async (task) => {
  const { imageDigest } = task.spec.container;
  write(join(dir, imageDigest, "data/page"), imageDigest);
  tasks.push(task);
  return (await volumes.prepare(task, taskDir(task), join(dir, imageDigest))).mounts[0].source;
};
const start = async (task) => {
  const path = await prepare(task);
  await volumes.starting(task, taskDir(task));
  return path;
};
const refusal = (work) =>
  work.then(
    () => "not refused",
    ({ message }) => message,
  );
const read = async (name) => {
  await using files = await volumes.openMoment({ volume: name });
  return contents(files.path);
};

const startAgent = () => {
  const folders = { dir: join(dir, "volumes"), runDir: join(dir, "run") };
  volumes = openVolumes({ ...folders, tasks: () => tasks, hasEnded: () => false, onChange() {}, logger: silentLogger });
};

/** The node sees a network filesystem at the path. It has no server, so a tmpfs on top of it holds the files. */
const mountServer = (path) => {
  mkdirSync(path, { recursive: true });
  const fuse = 'mount -i -t fuse.sshfs -o fd=3,rootmode=40000,user_id=0,group_id=0 none "$0/$1" 3<>/dev/fuse';
  const script = `mount -t tmpfs none "$0/top"; ${fuse}; mount --no-canonicalize --move "$0/top" "$0/$1"`;
  mkdirSync(join(dir, "top"), { recursive: true });
  execFileSync("sh", ["-ec", script, dir, path.slice(dir.length + 1)]);
  return { [Symbol.dispose]: () => void execFileSync("sh", ["-ec", 'umount -c "$0"; umount -c "$0"', path]) };
};

describe("the data of a replica", () => {
  beforeEach(() => {
    // Bind mounts of /tmp hold no data.
    dir = mkdtempSync("/srv/tswarm-data-");
    tasks = [];
    startAgent();
  });
  afterEach(async () => {
    while (readdirSync(join(dir, "volumes")).some((name) => name.startsWith(".removed-"))) await sleep(5);
    rmSync(dir, { recursive: true });
  });

  for (const [kind, mounts] of Object.entries({
    "an anonymous volume": [{ type: "volume", target: "/data" }],
    "a volume of its image": [],
  }))
    describe(`in ${kind}`, () => {
      it("stays through an update of the image", async () => {
        write(join(await start(replica("a", mounts)), "rows"), "1");
        expect(contents(await start(replica("b", mounts, "two")))).to.eql({ page: "one", rows: "1" });
        expect(volumes.inventory.records.get("db.1.data").owners).to.eql([
          { volume: "db.1.data", service: "db", slot: 1 },
        ]);
      });

      it("closes the way back to 0.4.0 once it has changed", async () => {
        const path = await start(replica("a", mounts));
        expect(await downgradeObstacle(join(dir, "volumes"))).to.equal(undefined);
        write(join(path, "rows"), "1");
        expect(await downgradeObstacle(join(dir, "volumes"))).to.include(
          "tsctl volume clone --node NODE db.1.data NAME",
        );
      });

      it("follows each image while nothing has changed", async () => {
        for (const image of ["one", "two", "three"])
          expect(contents(await start(replica(image, mounts, image)))).to.eql({ page: image });
      });

      it("stays if the former task writes while the next one is prepared, also with the same size and time", async () => {
        const page = join(await start(replica("a", mounts)), "page");
        const next = replica("b", mounts, "two");
        const path = await prepare(next);
        await sleep(20);
        execFileSync("sh", ["-c", 'touch -r "$0" "$1"; printf own >"$0"; touch -r "$1" "$0"', page, join(dir, "time")]);
        await volumes.starting(next, taskDir(next));
        expect(contents(path)).to.eql({ page: "own" });
      });
    });

  for (const [kind, mountOf] of Object.entries({
    "a bind mount": (source) => ({ type: "bind", source }),
    "a bind mount that all nodes have": (source) => ({ type: "bind", source, sameOnAllNodes: true }),
    "a volume with the option bind": (device) => ({
      type: "volume",
      source: "files",
      driverOpts: { type: "none", o: "bind", device },
    }),
  }))
    it(`in ${kind} on a network filesystem is not replaced by the bare folder after a reboot`, async () => {
      const path = join(dir, "nfs");
      const task = replica("a", [{ ...mountOf(path), target: "/data" }]);
      const run = async () => {
        await start(task).finally(() => tasks.pop());
        await volumes.release(task);
      };
      {
        using _ = mountServer(path);
        await run();
      }
      startAgent();
      const error = await refusal(run());
      expect(error).to.include(`${path} was on a network filesystem`);
      expect(readdirSync(path)).to.eql([]);
      await volumes.create({
        name: /volume create --node NODE ([\w.-]*\w)/.exec(error)[1],
        driverOpts: {},
        labels: {},
      });
      await run();
    });

  describe("at a path of the host", () => {
    const withOptions = (driverOpts) => ({ type: "volume", source: "files", driverOpts });
    const withBind = (device) => withOptions({ type: "none", o: "bind", device });
    /** Runs a task to its end. The managers have recorded its volume meanwhile. */
    const run = async (mount) => {
      const task = replica("a", [{ ...mount, target: "/data", noCopy: true }]);
      await start(task).finally(() => tasks.pop());
      for (const name of volumes.inventory.records.keys()) volumes.inventory.expect(name);
      await volumes.release(task);
    };
    const runWithDisk = (mount) => {
      execFileSync("mount", ["-t", "tmpfs", "none", disk]);
      write(join(disk, "rows"), "1");
      return run(mount).finally(() => execFileSync("umount", [disk]));
    };
    let disk: string;
    beforeEach(() => {
      disk = join(dir, "disk");
      mkdirSync(disk);
    });

    for (const [kind, mountOf] of Object.entries({
      "a bind mount": (source) => ({ type: "bind", source }),
      "a volume with the option bind": withBind,
    }))
      for (const isLater of [false, true])
        it(`is missing without its ${isLater ? "later" : "first"} disk, in ${kind}`, async () => {
          if (isLater) await run(mountOf(disk));
          await runWithDisk(mountOf(disk));
          startAgent();
          const [name] = volumes.inventory.records.keys();
          expect(await refusal(run(mountOf(disk)))).to.include("are missing");
          expect((await volumes.list({ size: false }))[0].error).to.include("are missing");
          await runWithDisk(mountOf(disk));
          await volumes.forget(name);
          for (const _task of [1, 2]) await run(mountOf(disk));
        });

    for (const [kind, mountOf] of Object.entries({
      "a bind mount": (source) => ({ type: "bind", source, createSource: true }),
      "a volume with the option bind": withBind,
    })) {
      const lose = async () => {
        await run(mountOf(disk));
        write(join(disk, "rows"), "1");
        renameSync(disk, `${disk}.gone`);
        expect(await refusal(run(mountOf(disk)))).to.include(`are missing from ${disk}`);
        return [...volumes.inventory.records.keys()][0];
      };

      it(`stays missing in a folder that is created anew, until it has files again, in ${kind}`, async () => {
        await lose();
        mkdirSync(disk);
        startAgent();
        expect(await refusal(run(mountOf(disk)))).to.include("are missing");
        renameSync(`${disk}.gone/rows`, join(disk, "rows"));
        await run(mountOf(disk));
        rmSync(join(disk, "rows"));
        await run(mountOf(disk));
      });

      it(`is missing if its folder is replaced by an empty one at once, but not by a copy, in ${kind}`, async () => {
        await run(mountOf(disk));
        rmSync(disk, { recursive: true });
        write(join(disk, "rows"), "1");
        await run(mountOf(disk));
        await sleep(20);
        rmSync(disk, { recursive: true });
        mkdirSync(disk);
        expect(await refusal(run(mountOf(disk)))).to.include("are missing");
      });

      it(`is not missing if the replaced folder has stayed empty, in ${kind}`, async () => {
        await run(mountOf(disk));
        const [name] = volumes.inventory.records.keys();
        const replace = async () => {
          utimesSync(join(dir, "volumes", name, "volume.json"), 1, 1);
          volumes.inventory.scan();
          await sleep(20);
          rmSync(disk, { recursive: true });
          mkdirSync(disk);
          startAgent();
          return refusal(run(mountOf(disk)));
        };
        expect(await replace()).to.equal("not refused");
        write(join(disk, "rows"), "1");
        expect(await replace()).to.include("are missing");
      });

      for (const isCreated of [false, true])
        it(`begins empty after its loss was accepted ${isCreated ? "with" : "without"} a new folder, in ${kind}`, async () => {
          const name = await lose();
          if (isCreated) mkdirSync(disk);
          await volumes.forget(name);
          for (const _task of [1, 2]) await run(mountOf(disk));
        });
    }

    it("keeps its options when its loss is accepted", async () => {
      await runWithDisk(withBind(disk));
      startAgent();
      await volumes.forget("files");
      expect((await volumes.list({ size: false }))[0].driverOpts.device).to.equal(disk);
    });

    it("is recorded for a container that exists already", async () => {
      await volumes.create({ name: "files", driverOpts: withBind(disk).driverOpts, labels: {} });
      await volumes.adopt(replica("a", [{ ...withBind(disk), target: "/data" }]), dir);
      volumes.inventory.expect("files");
      expect(volumes.inventory.isExpected("files")).to.equal(true);
    });

    it("is never replaced by the empty folder with which its volume was created", async () => {
      await volumes.create({ name: "files", driverOpts: {}, labels: {} });
      write(join(disk, "rows"), "1");
      for (const _task of [1, 2]) await run(withBind(disk));
      expect(contents(disk)).to.eql({ rows: "1" });
    });

    it("no longer needs that path when its volume has another device", async () => {
      const inMemory = withOptions({ type: "tmpfs", device: "tmpfs" });
      await run({ ...inMemory, source: "other" });
      expect(volumes.inventory.isExpected("other")).to.equal(false);
      await run(withBind(disk));
      await run(inMemory);
      rmSync(disk, { recursive: true });
      await run(inMemory);
    });
  });

  it("is not written while the node can't record its owner", async () => {
    const disk = join(dir, "volumes");
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=8k", "none", disk]);
    try {
      await volumes.create({ name: "data", driverOpts: {}, labels: {} });
      writeFileSync(join(disk, "filler"), "x");
      const mount = { type: "volume", source: "data", target: "/data", noCopy: true };
      expect(await refusal(start(replica("a", [mount])))).to.match(/failed to record.*data.*no space/);
      await start(replica("reader", [{ ...mount, readOnly: true }]));
      rmSync(join(disk, "filler"));
      await start(replica("b", [mount]));
      expect(volumes.inventory.records.get("data").owners).to.eql([{ volume: "data", service: "db", slot: 1 }]);
    } finally {
      execFileSync("umount", [disk]);
    }
  });

  it("is known to be on a server by the options of its volume", async () => {
    for (const type of ["nfs", "ext4"])
      await volumes.create({ name: type, driverOpts: { type, device: ":/export" }, labels: {} });
    expect([...volumes.inventory.onServers]).to.eql(["nfs"]);
    await volumes.remove("nfs");
    expect([...volumes.inventory.onServers]).to.eql([]);
  });

  it("follows its volume to a folder of the host, and is not hidden by another device", async () => {
    const plain = { type: "volume", source: "data", target: "/data" };
    write(join(await start(replica("a", [plain])), "rows"), "1");
    tasks = [];
    const onDevice = replica("b", [{ ...plain, driverOpts: { type: "ext4", device: join(dir, "none") } }]);
    expect(await refusal(start(onDevice))).to.include("and not on its device");
    const device = join(dir, "disk");
    const moved = replica("c", [{ ...plain, driverOpts: { type: "none", o: "bind", device } }]);
    mkdirSync(device);
    await start(moved).finally(() => {
      tasks = [];
      return volumes.release(moved);
    });
    expect(contents(device)).to.eql({ page: "one", rows: "1" });
  });

  it("gets a new folder on a network filesystem", async () => {
    using _ = mountServer(join(dir, "nfs"));
    const source = join(dir, "nfs/new");
    expect(await start(replica("a", [{ type: "bind", source, target: "/data", createSource: true }]))).to.equal(source);
  });

  it("in a named volume leaves the way back open, whatever its name", async () => {
    write(join(await start(replica("a", [{ type: "volume", source: "pg.16.data", target: "/data" }])), "rows"), "1");
    expect(await downgradeObstacle(join(dir, "volumes"))).to.equal(undefined);
  });

  describe("in a bind mount", () => {
    const bound = (id, source = join(dir, "srv/db")) =>
      replica(id, [{ type: "bind", source, target: "/data", createSource: true }]);
    const nameOf = (task = bound("")) => volumesOn(task)[0];
    /** As a move or restore leaves it. */
    const arrive = (name, file, text) => {
      createVolume(join(dir, "volumes", name), { driverOpts: {}, labels: {}, createdAt: 5 });
      write(join(dir, "volumes", name, "_data", file), text);
    };

    it("is read as a volume, whose removal deletes no files", async () => {
      write(join(await start(bound("a")), "rows"), "1");
      expect(await read(nameOf())).to.eql({ rows: "1" });
      tasks = [];
      await volumes.remove(nameOf());
      expect([volumes.inventory.records.size, contents(join(dir, "srv/db"))]).to.eql([0, { rows: "1" }]);
    });

    it("is not created again when it is gone, until that is accepted", async () => {
      rmSync(await start(bound("a")), { recursive: true });
      volumes.inventory.expect(nameOf());
      expect(await refusal(start(bound("b")))).to.include("are missing");
      expect(await refusal(start(bound("inner", join(dir, "srv/db/tv"))))).to.include("are missing");
      expect(existsSync(join(dir, "srv/db"))).to.equal(false);
      await volumes.forget(nameOf());
      expect(contents(await start(bound("c")))).to.eql({});
    });

    it("is put in its place after a move, but never over other files", async () => {
      arrive(nameOf(), "rows", "1");
      write(join(dir, "srv/db/other"), "x");
      expect(await refusal(start(bound("a")))).to.include("where the node has others");
      renameSync(join(dir, "srv/db"), join(dir, "srv/old"));
      expect(contents(await start(bound("b")))).to.eql({ rows: "1" });
      expect(volumes.inventory.records.get(nameOf()).createdAt).to.equal(5);
    });

    it("is replaced by a restore, which keeps the former files in a volume", async () => {
      write(join(await start(bound("a")), "later"), "2");
      const kept = `replaced-abcdef-${nameOf()}`;
      renameSync(join(dir, "volumes", nameOf()), join(dir, "volumes", kept));
      arrive(nameOf(), "rows", "1");
      expect(contents(await start(bound("b")))).to.eql({ rows: "1" });
      expect(await read(kept)).to.eql({ later: "2" });
    });

    for (const [title, mount] of Object.entries({ reads: { readOnly: true }, writes: {} }))
      it(`is put in its place by a task that only ${title} a part of it, if that starts first`, async () => {
        arrive(nameOf(), "tv/rows", "1");
        const source = join(dir, "srv/db/tv");
        const part = replica("a", [{ type: "bind", source, target: "/data", createSource: true, ...mount }]);
        expect(contents(await start(part))).to.eql({ rows: "1" });
        write(join(source, "later"), "2");
        await start(bound("b"));
        expect(contents(source)).to.eql({ rows: "1", later: "2" });
        expect(volumes.inventory.records.size).to.equal(mount.readOnly ? 1 : 2);
      });

    it("may be one file", async () => {
      const [here, there] = [join(dir, "app.db"), join(dir, "srv/app.db")];
      write(here, "1");
      await start(bound("a", here));
      const [[file, text]] = Object.entries(await read(nameOf(bound("a", here))));
      arrive(nameOf(bound("b", there)), file, text);
      expect(readFileSync(await start(bound("b", there)), "utf8")).to.equal("1");
    });

    it("is no socket", async () => {
      await using _ = createServer().listen(join(dir, "socket"));
      await start(bound("a", join(dir, "socket")));
      expect(volumes.inventory.records.size).to.equal(0);
    });
  });

  describe("in a container of 0.4.0", () => {
    const old = (id, mounts = []) => {
      const task = replica(id, mounts);
      for (const folder of ["upper", "merged/data"])
        mkdirSync(join(taskDir(task), "rootfs", folder), { recursive: true });
      write(join(taskDir(task), "rootfs/merged/data/page"), "one");
      return task;
    };
    const collect = (task) => volumes.collect(task, taskDir(task), async () => {});

    it("is read while it runs, and reaches the next task after its end", async () => {
      const [former, next] = [old("a"), replica("b", [], "two")];
      for (const layer of ["upper", "merged"]) write(join(taskDir(former), "rootfs", layer, "data/rows"), "1");
      for (const _agent of [1, 2]) expect(await volumes.adopt(former, taskDir(former))).to.equal(true);
      expect(await read("db.1.data")).to.eql({ page: "one", rows: "1" });
      expect(await downgradeObstacle(join(dir, "volumes"))).to.equal(undefined);
      const path = await prepare(next);
      let wakes = 0;
      expect(volumes.awaitsFiles(next, () => wakes++)).to.equal(true);
      await collect(former);
      expect(await downgradeObstacle(join(dir, "volumes"))).to.include("db.1.data");
      await volumes.adopt(former, taskDir(former));
      rmSync(taskDir(former), { recursive: true });
      expect([wakes, volumes.awaitsFiles(next, () => {})]).to.eql([1, false]);
      await volumes.starting(next, taskDir(next));
      expect(contents(path)).to.eql({ page: "one", rows: "1" });
    });

    it("follows the next image if it has written nothing", async () => {
      const former = old("a");
      await volumes.adopt(former, taskDir(former));
      await collect(former);
      expect(contents(await start(replica("b", [], "two")))).to.eql({ page: "two" });
    });

    it("is not replaced by that of a second container", async () => {
      const results = [];
      for (const task of [old("a"), old("b")]) results.push(await volumes.adopt(task, taskDir(task)));
      expect(results).to.eql([true, false]);
    });
  });
});
