import { execFileSync, fork, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { hostname } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { cFunction } from "#base/linux/glibc.ts";
import { MNT_DETACH, MS_BIND, mount, umount } from "#base/linux/mount.ts";
import { isAlive } from "#base/linux/pidfd.ts";
import { reap } from "#base/linux/spawn.ts";
import { eachLine } from "#node-agent/containers/logs/testing/each-line.ts";
import { Mount } from "#proto/gen/types.ts";
import { taskError } from "#proto/model/task-error.ts";
import { detectCgroups } from "./cgroup.ts";
import { readRecord, writeRecord } from "./container-record.ts";
import { type CrunOptions, CrunRuntime, openRuntime } from "./crun-runtime.ts";
import { hostFacts } from "./host-facts.ts";
import { capabilitiesOfMask } from "./oci/capabilities.ts";
import type { ContainerSpec, ExecHandle } from "./runtime.ts";
import { forbidFiles } from "./testing/forbid-files.ts";
import { idleContainer } from "./testing/idle-container.ts";
import { describeWithCrun, findCgroups, makeRootfs, needsLauncher } from "./testing/with-crun.ts";

const root = fileURLToPath(new URL("../../..", import.meta.url));
const self = fileURLToPath(import.meta.url);
/** Sends a signal. Returns false when the process does not exist. */
const signal = (pid: number, name: NodeJS.Signals): boolean => {
  try {
    return process.kill(pid, name);
  } catch {
    return false;
  }
};
/** Also true for a process that has left its cgroups and is still exiting, or that its parent has not reaped yet. */
const hasEnded = (pid: number): boolean => !existsSync(`/proc/${pid}/ns/net`);
/** linux/mount.h */
const MS_SHARED = 1 << 20;
const sh = (script: string) => ["sh", "-c", script];

describeWithCrun("CrunRuntime", self, suite);

if (needsLauncher)
  describe("tswarm-private-mounts", () => {
    it("has the mounts of its last start when it keeps its namespace", () => {
      const dir = mkdtempSync("/tmp/tswarm-launcher-");
      const keep = join(dir, "ns/mounts");
      const run = (script: string) =>
        execFileSync("bin/tswarm-private-mounts", sh(script), {
          cwd: root,
          encoding: "utf8",
          env: { ...process.env, TSWARM_MOUNT_NAMESPACE: keep },
        });
      try {
        run(`mkdir ${dir}/m && mount -t tmpfs x ${dir}/m && touch ${dir}/m/still-here`);
        expect(run(`ls ${dir}/m; pwd; ls -A /sys/fs/cgroup/unified`)).to.equal(
          `still-here\n${root.replace(/\/$/, "")}\n`,
        );
        expect(readdirSync(join(dir, "m"))).to.deep.equal([]);
      } finally {
        for (const path of [keep, join(dir, "ns")]) spawnSync("umount", [path]);
        rmSync(dir, { recursive: true, force: true });
      }
    });
  });

function suite() {
  let dir: string;
  let runtime: CrunRuntime;
  let options: CrunOptions;
  let count = 0;
  const cgroups = detectCgroups();

  const spec = (args: string[], changes: Partial<ContainerSpec> = {}): ContainerSpec => {
    const id = `task${count++}`;
    return idleContainer(id, join(dir, "rootfs"), {
      taskName: `web.1.${id}`,
      hostname: "box",
      args,
      stopSignal: "SIGTERM",
      labels: { a: "b" },
      logPath: join(dir, "logs", id),
      logLimits: { maxBytes: 1 << 20, files: 2 },
      ...changes,
    });
  };
  const launch = async (args: string[], changes: Partial<ContainerSpec> = {}) => {
    const { id, logPath, ...rest } = spec(args, changes);
    const { pid } = await runtime.create({ id, logPath, ...rest });
    await runtime.start(id);
    return { id, pid, logPath };
  };
  const created = async (args: string[], changes: Partial<ContainerSpec> = {}) => {
    const made = spec(args, changes);
    await runtime.create(made);
    return made;
  };
  const logs = async (path: string, tail = -1) => {
    const lines: string[] = [];
    const { signal } = new AbortController();
    for await (const { stderr, data } of eachLine(path, {
      follow: false,
      tail,
      since: 0,
      stdout: true,
      stderr: true,
      signal,
      ended: signal,
    }))
      lines.push(`${stderr ? "err" : "out"} ${Buffer.from(data)}`);
    return lines;
  };
  /** Runs a container to its end. Returns its exit code and output. */
  const outputOf = async (args: string[], changes: Partial<ContainerSpec> = {}) => {
    const { id, logPath } = await launch(args, changes);
    const { code } = await runtime.wait(id);
    const lines = (await logs(logPath)).filter((l) => l.startsWith("out ")).map((l) => l.slice(4));
    return { code, lines, text: lines.join("\n"), all: (await logs(logPath)).join("\n") };
  };
  /** Follows the log until a line contains the text. */
  const lineWith = async (path: string, text: string) => {
    const abort = new AbortController();
    const { signal } = abort;
    const all = { follow: true, tail: -1, since: 0, stdout: true, stderr: true, signal, ended: signal };
    for await (const { data } of eachLine(path, all)) if (Buffer.from(data).includes(text)) break;
    abort.abort();
  };
  /** The paths of a container's cgroups. */
  const cgroupsOf = (id: string) => findCgroups(`*${options.cgroupParent}/${id}*`);
  const collect = async (handle: ExecHandle) => {
    let out = "";
    let err = "";
    handle.stdout.on("data", (chunk) => (out += chunk));
    handle.stderr.on("data", (chunk) => (err += chunk));
    const ends = Promise.all([once(handle.stdout, "end"), once(handle.stderr, "end")]);
    const code = await handle.exit;
    await ends;
    return { code, out, err };
  };

  before(() => {
    dir = mkdtempSync("/tmp/tswarm-runtime-");
    for (const folder of ["logs", "data"]) mkdirSync(join(dir, folder));
    makeRootfs(join(dir, "rootfs"));
    options = {
      stateDir: join(dir, "state"),
      execDir: join(dir, "exec"),
      exitDir: join(dir, "exits"),
      cgroupParent: `tswarm-test-${process.pid}`,
    };
    runtime = new CrunRuntime(options);
  });
  after(async () => {
    await runtime.teardown();
    rmSync(dir, { recursive: true, force: true });
  });
  afterEach(async () => {
    for (const { id } of await runtime.list()) await runtime.remove(id);
  });

  it("returns the exit code, and writes stdout and stderr to the log", async () => {
    const { code, all } = await outputOf(sh("echo one; echo two >&2; exit 5"));
    expect(code).to.equal(5);
    expect(all).to.include("out one").and.to.include("err two");
  });

  it("allows network sockets, but neither AF_ALG nor AF_VSOCK", async () => {
    // perl-base is on every Debian host.
    const mounts = ["/usr", "/lib", "/lib64"].map((path) =>
      Mount.fromPartial({ type: "bind", source: path, target: path, readOnly: true }),
    );
    const errnoOf = (family: number, type: number) => `socket(S, ${family}, ${type}, 0) ? 0 : $! + 0`;
    const [AF_INET, AF_ALG, AF_VSOCK, SOCK_STREAM, SOCK_SEQPACKET] = [2, 38, 40, 1, 5];
    const calls = [errnoOf(AF_INET, SOCK_STREAM), errnoOf(AF_ALG, SOCK_SEQPACKET), errnoOf(AF_VSOCK, SOCK_STREAM)];
    const { text } = await outputOf(["/usr/bin/perl", "-e", `print join " ", ${calls.join(", ")}`], { mounts });
    expect(text).to.equal("0 1 1");
  });

  it("sets oom_score_adj of all processes to 0, whatever the agent's is", async () => {
    const own = "/proc/self/oom_score_adj";
    const before = readFileSync(own, "utf8");
    // Raise the test's own score, because lowering it needs a capability.
    writeFileSync(own, "200");
    try {
      const { id, logPath } = await launch(sh(`cat ${own}; sleep 100`));
      await lineWith(logPath, "0");
      expect(await logs(logPath)).to.deep.equal(["out 0"]);
      expect((await collect(await runtime.exec(id, { args: ["cat", own] }))).out).to.equal("0\n");
    } finally {
      writeFileSync(own, before);
    }
  });

  it("gives all processes of a container its own oom_score_adj", async () => {
    const score = "/proc/self/oom_score_adj";
    const { id, logPath } = await launch(sh(`cat ${score}; sleep 100`), { oomScoreAdj: 300 });
    await lineWith(logPath, "300");
    expect((await collect(await runtime.exec(id, { args: ["cat", score] }))).out).to.equal("300\n");
  });

  it("limits the resources of processes", async () => {
    const ulimits = [
      { name: "nofile", soft: 100, hard: 200 },
      { name: "core", soft: -1, hard: -1 },
    ];
    const { text } = await outputOf(["sh", "-c", "ulimit -Sn; ulimit -Hn; ulimit -c"], { ulimits });
    expect(text).to.equal("100\n200\nunlimited");
  });

  it("sets the sysctls that a service may have", async () => {
    const names = "msgmax msgmnb msgmni sem shmall shmmax shmmni shm_rmid_forced".split(" ");
    const [first] = readFileSync("/proc/sys/kernel/sem", "latin1").split("\n");
    const own = Object.fromEntries(names.map((name) => [`kernel.${name}`, name === "sem" ? first! : "1"]));
    const sysctls = { ...own, "kernel.domainname": "example.org", "fs.mqueue.msg_max": "7" };
    const { text } = await outputOf(["cat", "/proc/sys/kernel/domainname", "/proc/sys/kernel/shmmni"], { sysctls });
    expect(text).to.equal("example.org\n1");
  });

  it("does not run the process before start", async () => {
    const created = spec(sh("echo ran; sleep 100"));
    await runtime.create(created);
    expect((await runtime.list()).map((c) => c.state)).to.deep.equal(["created"]);
    await runtime.start(created.id);
    await lineWith(created.logPath, "ran");
    expect(await runtime.list()).to.containSubset([{ id: created.id, state: "running", labels: { a: "b" } }]);
  });

  it("rejects an id in use, an unknown id and a program that does not exist", async () => {
    const first = spec(["sleep", "100"]);
    await runtime.create(first);
    expect(await runtime.create(first).catch((e) => e.code)).to.equal("name_conflict");
    expect(await runtime.start("nobody").catch((e) => e.code)).to.equal("not_found");
    const missing = spec(["no-such-program"]);
    expect(await runtime.create(missing).catch((e) => e.message)).to.include("no-such-program");
    expect((await runtime.list()).map((c) => c.id)).to.deep.equal([first.id]);
  });

  it("sends signals, and SIGKILL after the grace period", async () => {
    // An image may have an invalid stop signal.
    const polite = await launch(sh("trap 'echo bye; exit 3' TERM; echo up; while :; do sleep 0.05; done"), {
      stopSignal: "SIGNONE",
    });
    const deaf = await launch(sh("trap '' TERM; echo up; while :; do sleep 1; done"));
    await lineWith(polite.logPath, "up");
    await lineWith(deaf.logPath, "up");
    expect((await runtime.stop(polite.id, 60_000)).code).to.equal(3);
    expect((await runtime.stop(deaf.id, 100)).code).to.equal(137);
    await runtime.signal(deaf.id, "SIGTERM");
    const hup = await launch(sh("trap 'exit 9' HUP; echo up; while :; do sleep 0.05; done"));
    await lineWith(hup.logPath, "up");
    await runtime.signal(hup.id, "HUP");
    expect((await runtime.wait(hup.id)).code).to.equal(9);
  });

  it("stops a container that somebody has frozen", async () => {
    const { id, logPath } = await launch(sh("trap 'exit 5' TERM; echo up; while :; do sleep 0.05; done"));
    await lineWith(logPath, "up");
    const [folder, file, value] =
      cgroups.version === 2 ? ["", "cgroup.freeze", "1"] : ["freezer", "freezer.state", "FROZEN"];
    writeFileSync(join(cgroups.root, folder, options.cgroupParent, id, file), value);
    expect(await runtime.stop(id, 60_000)).to.include({ code: 5 });
  });

  it("sets the limits for memory, CPU and processes", async () => {
    const { id } = await launch(["sleep", "100"], { limits: { memoryBytes: 64 << 20, nanoCpus: 5e8, pids: 7 } });
    const file = (controller: string, v1: string, v2: string) => {
      const group = join(cgroups.version === 1 ? controller : "", options.cgroupParent, id);
      return readFileSync(join(cgroups.root, group, cgroups.version === 1 ? v1 : v2), "latin1").trim();
    };
    expect(file("memory", "memory.limit_in_bytes", "memory.max")).to.equal(String(64 << 20));
    expect(file("pids", "pids.max", "pids.max")).to.equal("7");
    if (cgroups.version === 2) expect(file("", "", "cpu.max")).to.equal("50000 100000");
    else
      expect([file("cpu", "cpu.cfs_quota_us", ""), file("cpu", "cpu.cfs_period_us", "")]).to.deep.equal([
        "50000",
        "100000",
      ]);
    expect(await runtime.stats(id)).to.deep.include({ memoryLimitBytes: 64 << 20, pids: 1 });
    expect(await runtime.pids(id)).to.have.length(1);
  });

  it("reports a container that was killed because it ran out of memory", async () => {
    const { id } = await launch(["dd", "if=/dev/zero", "of=/dev/null", "bs=200M", "count=1"], {
      limits: { memoryBytes: 16 << 20, nanoCpus: 0, pids: 0 },
    });
    expect(await runtime.wait(id)).to.deep.include({
      code: 137,
      reason: taskError("out_of_memory", { exitCode: 137 }),
    });
    const fine = await launch(["true"]);
    expect(await runtime.wait(fine.id)).to.deep.include({ code: 0, reason: undefined });
  });

  it("gives root Docker's default capabilities or the requested ones, and other users none", async () => {
    const capabilities = async (changes: Partial<ContainerSpec>) =>
      (await outputOf(["grep", "Cap", "/proc/self/status"], changes)).text.replaceAll(/:\t0*/g, " ");
    expect(await capabilities({}))
      .to.include("CapEff a80425fb")
      .and.to.include("CapBnd a80425fb");
    expect(await capabilities({ user: "web" }))
      .to.match(/CapEff $/m)
      .and.to.include("CapBnd a80425fb");
    expect(await capabilities({ capDrop: ["ALL"], capAdd: ["NET_ADMIN"] })).to.include("CapEff 1000");
  });

  it("filters system calls", async () => {
    expect((await outputOf(["grep", "Seccomp:", "/proc/self/status"])).text).to.match(/2$/);
    // The kernel itself allows everyone to create a user namespace. The last container reuses the compiled filter.
    for (const [capAdd, code] of [
      [["SYS_ADMIN"], 0],
      [[], 1],
      [[], 1],
    ] as const)
      expect((await outputOf(["busybox", "unshare", "-U", "true"], { capAdd })).code).to.equal(code);
  });

  it("hides and protects kernel files", async () => {
    const hidden = await outputOf(sh("cat /proc/kcore | head -c 10; ls /proc/scsi /sys/firmware"));
    expect(hidden.text.replaceAll(/\/\S+:|\s/g, "")).to.equal("");
    expect((await outputOf(sh("echo 1 > /proc/sys/kernel/panic"))).all).to.include("Read-only");
    expect((await outputOf(sh(`mkdir /sys/fs/cgroup/${cgroups.version === 1 ? "memory/" : ""}x`))).code).to.not.equal(
      0,
    );
  });

  /**
   * Prints whether the device cgroup allows to open a device. If it does, opening fails with another error, because no
   * driver has this number (Documentation/admin-guide/devices.txt: "local use").
   */
  const MAY_OPEN = `may() { (eval ":$1") 2>&1 | grep -q "not permitted" && echo "no$1" || echo "yes$1"; }`;

  it("gives a container the devices that it may use, with their permissions", async () => {
    const folder = join(dir, "devices");
    mkdirSync(join(folder, "deep"), { recursive: true });
    const paths = [join(folder, "one"), join(folder, "deep/two"), join(dir, "three")] as const;
    for (const [i, path] of paths.entries()) execFileSync("mknod", ["-m", "640", path, "c", "120", String(300 + i)]);
    symlinkSync(paths[2], join(dir, "link"));
    const devices = [
      { source: folder, target: "/dev/all", permissions: "rwm" },
      { source: join(dir, "link"), target: "/dev/three", permissions: "r" },
    ];
    const script = `${MAY_OPEN}
      mknod /dev/other c 120 0
      for device in all/one all/deep/two three other; do may "</dev/$device"; may ">/dev/$device"; done
      ls -l /dev/three | head -c 10`;
    expect((await outputOf(sh(script), { devices })).lines).to.deep.equal([
      "yes</dev/all/one",
      "yes>/dev/all/one",
      "yes</dev/all/deep/two",
      "yes>/dev/all/deep/two",
      "yes</dev/three",
      "no>/dev/three",
      "no</dev/other",
      "no>/dev/other",
      "crw-r-----",
    ]);
  });

  it("names a device that the node does not have", async () => {
    const creating = (source: string) =>
      runtime
        .create(spec(["true"], { devices: [{ source, target: "/dev/x", permissions: "rwm" }] }))
        .catch(({ code, message }) => `${code} ${message}`);
    expect(await creating("/dev/nothing")).to.match(/^not_found device: \/dev\/nothing does not exist on this node/);
    expect(await creating("/etc/passwd")).to.match(/^invalid device: \/etc\/passwd is not a device on this node/);
    expect(await runtime.list()).to.deep.equal([]);
  });

  it("gives a privileged container all rights of the agent", async () => {
    const group = `/sys/fs/cgroup/${cgroups.version === 1 ? "pids/" : ""}own`;
    const disk = readdirSync("/dev").find((name) => statSync(join("/dev", name)).isBlockDevice());
    const script = `${MAY_OPEN}
      grep -E "CapEff|Seccomp:" /proc/self/status
      mknod /dev/other c 120 0; may ">/dev/other"; test -b /dev/${disk} && echo devices
      mkdir ${group} && rmdir ${group} && echo cgroups
      test -w /proc/sys/kernel/hostname && test -n "$(ls /sys/firmware)" && echo files
      mkdir -p /tmp/mounted && busybox mount -t tmpfs x /tmp/mounted && echo mounts`;
    const { lines } = await outputOf(sh(script), { privileged: true, appArmor: "unconfined" });
    const [held, seccomp, ...rest] = lines;
    expect(capabilitiesOfMask(held!.split("\t")[1]!)).to.deep.equal(hostFacts("x").capabilities);
    expect([seccomp, ...rest]).to.deep.equal([
      "Seccomp:\t0",
      "yes>/dev/other",
      "devices",
      "cgroups",
      "files",
      "mounts",
    ]);
    const dropped = await outputOf(["grep", "CapEff", "/proc/self/status"], { privileged: true, capDrop: ["ALL"] });
    expect(dropped.text).to.match(/\t0+$/);
  });

  it("supports a read-only root filesystem with writable and read-only mounts", async () => {
    writeFileSync(join(dir, "data/file"), "from the host\n");
    const bind = { type: "bind", source: join(dir, "data"), tmpfsSizeBytes: 0, tmpfsOptions: "", propagation: "" };
    const mounts = [
      { ...bind, target: "/data/ro", readOnly: true },
      { ...bind, target: "/data", readOnly: false },
      { ...bind, type: "tmpfs", source: "", target: "/scratch", readOnly: false, tmpfsSizeBytes: 1 << 20 },
    ];
    const script = `touch /no || echo root; touch /data/ro/no || echo ro; touch /data/yes /scratch/yes && cat /data/file
      dd if=/dev/zero of=/scratch/big bs=1M count=2 2>/dev/null || echo full`;
    expect((await outputOf(sh(script), { readOnly: true, mounts })).lines).to.deep.equal([
      "root",
      "ro",
      "from the host",
      "full",
    ]);
    expect(readdirSync(join(dir, "data"))).to.include("yes");
  });

  it("shows filesystems that are mounted later, if the propagation of a mount says so", async () => {
    const outer = join(dir, "outer");
    mkdirSync(outer, { recursive: true });
    mount(outer, outer, "", MS_BIND, "");
    mount("", outer, "", MS_SHARED, "");
    const seen = async (propagation: string) => {
      const inner = join(outer, `inner-${propagation}`);
      mkdirSync(inner);
      const bind = Mount.fromPartial({ type: "bind", source: outer, target: "/outer", propagation });
      const script = `until [ -e /outer/go ]; do sleep 0.05; done; ls /outer/inner-${propagation}`;
      const { id, logPath } = await launch(sh(script), { mounts: [bind] });
      mount("tmpfs", inner, "tmpfs", 0, "");
      writeFileSync(join(inner, "late"), "");
      writeFileSync(join(outer, "go"), "");
      await runtime.wait(id);
      rmSync(join(outer, "go"));
      umount(inner, MNT_DETACH);
      return logs(logPath);
    };
    try {
      expect(await seen("rslave")).to.deep.equal(["out late"]);
      expect(await seen("")).to.deep.equal([]);
    } finally {
      umount(outer, MNT_DETACH);
    }
  });

  it("keeps standard input open on request", async () => {
    const script = (seconds: number) => sh(`timeout ${seconds} cat && echo closed || echo open`);
    expect((await outputOf(script(60))).text).to.equal("closed");
    expect((await outputOf(script(1), { openStdin: true })).text).to.contain("open");
  });

  describe("attach", () => {
    const textOf = async (stream: NodeJS.ReadableStream) => {
      let text = "";
      for await (const data of stream) text += data;
      return text;
    };

    it("passes on large input and output completely, also from a client that was there before the start", async () => {
      const { id } = await created(sh("cat; echo done >&2; exit 3"), { openStdin: true, stdinOnce: true });
      const { stdin, stdout, stderr } = runtime.attach(id);
      await runtime.start(id);
      const input = "0123456789".repeat(100_000);
      stdin.end(input);
      const [out, err, { code }] = await Promise.all([textOf(stdout), textOf(stderr), runtime.wait(id)]);
      expect([out === input, err, code]).to.deep.equal([true, "done\n", 3]);
    });

    it("leaves the input open for the next client on request", async () => {
      const { id } = await launch(sh("head -n 2"), { openStdin: true });
      const first = runtime.attach(id);
      first.stdin.end("one\n");
      first.detach();
      const second = runtime.attach(id);
      second.stdin.write("two\n");
      expect(await textOf(second.stdout)).to.contain("two");
    });

    it("changes the size of the terminal", async () => {
      const script = 'until [ "$(stty size 2>&1)" = "30 100" ]; do sleep 0.01; done; echo resized';
      const { id } = await created(sh(script), { openStdin: true, tty: true });
      const { stdout, resize } = runtime.attach(id);
      await runtime.start(id);
      resize({ rows: 30, columns: 100 });
      expect(await textOf(stdout)).to.equal("resized\r\n");
    });
  });

  it("pauses the processes of a container, and changes its limits while it runs", async () => {
    const { id } = await launch(sh("while :; do echo x >>/tmp/ticks; sleep 0.01; done"));
    const size = () => statSync(join(dir, "rootfs/tmp/ticks"), { throwIfNoEntry: false })?.size ?? 0;
    while (size() === 0) await sleep(10);
    await runtime.pause(id, true);
    const [folder, file, frozen] =
      cgroups.version === 2 ? ["", "cgroup.events", "frozen 1"] : ["freezer", "freezer.state", "FROZEN"];
    const state = join(cgroups.root, folder, options.cgroupParent, id, file);
    while (!readFileSync(state, "latin1").includes(frozen)) await sleep(10);
    const paused = size();
    await runtime.limit(id, { memoryBytes: 64 << 20, nanoCpus: 0, pids: 0, cpuShares: 512, cpusetCpus: "0" });
    expect((await runtime.stats(id)).memoryLimitBytes).to.equal(64 << 20);
    await runtime.limit(id, { memoryBytes: 0, nanoCpus: 0, pids: 0 });
    expect((await runtime.stats(id)).memoryLimitBytes).to.equal(0);
    expect(size()).to.equal(paused);
    await runtime.pause(id, false);
    while (size() === paused) await sleep(10);
    const own = await collect(await runtime.exec(id, { args: ["grep", "Cpus_allowed_list", "/proc/1/status"] }));
    expect(own.out).to.equal("Cpus_allowed_list:\t0\n");
    expect((await runtime.stop(id, 0, "SIGKILL")).code).to.equal(137);
  });

  it("looks up users in the image, and does not follow symbolic links out of it", async () => {
    expect((await outputOf(sh("id; echo $HOME"), { user: "web" })).text).to.equal(
      "uid=33(web) gid=34(web) groups=34(web),50(logs)\n/srv",
    );
    expect((await outputOf(["id"], { user: "1000:logs" })).text).to.include("uid=1000 gid=50(logs)");
    expect((await outputOf(["id", "-G"], { user: "1000:7", groups: ["logs"] })).text).to.equal("7 50");
    expect(await runtime.create(spec(["id"], { user: "nobody-here" })).catch((e) => e.message)).to.include(
      "nobody-here",
    );
    const rootfs = makeRootfs(join(dir, "evil"));
    writeFileSync(join(dir, "outside"), "evil:x:7:7::/:\n");
    rmSync(join(rootfs, "etc/passwd"));
    symlinkSync("../../outside", join(rootfs, "etc/passwd"));
    expect(await runtime.create(spec(["id"], { rootfs, user: "evil" })).catch((e) => e.code)).to.equal("invalid");
  });

  it("sets hostname, files, environment and working directory", async () => {
    writeFileSync(join(dir, "hosts"), "10.0.0.9 db\n");
    const changes = {
      hostname: "web-1",
      env: ["A=1 2", "PATH=/bin"],
      cwd: "/made/here",
      files: [{ path: "/etc/hosts" as const, hostPath: join(dir, "hosts") }],
    };
    const { lines } = await outputOf(sh("hostname; cat /etc/hosts; echo $A $PATH $HOME; pwd"), changes);
    expect(lines).to.deep.equal(["web-1", "10.0.0.9 db", "1 2 /bin /root", "/made/here"]);
    expect(hostname()).to.not.equal("web-1");
  });

  it("joins a network namespace by path, where every user may bind low ports", async () => {
    const name = `tswarm-rt-${process.pid}`;
    execFileSync("ip", ["netns", "add", name]);
    try {
      const script =
        "ls /sys/class/net; cat /proc/sys/net/ipv4/ip_unprivileged_port_start /proc/sys/net/ipv4/ip_default_ttl";
      const { lines } = await outputOf(sh(script), {
        netns: { path: `/run/netns/${name}` },
        sysctls: { "net.ipv4.ip_default_ttl": "77" },
      });
      expect(lines).to.include("lo").and.not.include("eth0");
      expect(lines.slice(-2)).to.deep.equal(["0", "77"]);
    } finally {
      execFileSync("ip", ["netns", "delete", name]);
    }
  });

  it("gives the process a terminal on request", async () => {
    const { lines } = await outputOf(sh("test -t 1 && echo terminal; echo $TERM; echo err >&2"), { tty: true });
    expect(lines.map((l) => l.trimEnd())).to.deep.equal(["terminal", "xterm", "err"]);
  });

  it("follows the log across a rotation without losing a line", async () => {
    // Only the log of a running container is rotated.
    const script = sh("for i in 1 2 3 4 5 6; do seq 1 1000; sleep 0.4; done; echo the-end; sleep 1000");
    const started = await launch(script, { logLimits: { maxBytes: 50_000, files: 10 } });
    const abort = new AbortController();
    const lines: string[] = [];
    const { signal } = abort;
    const all = { follow: true, tail: -1, since: 0, stdout: true, stderr: true, signal, ended: signal };
    for await (const { data } of eachLine(started.logPath, all)) {
      lines.push(Buffer.from(data).toString());
      if (lines.at(-1) === "the-end") break;
    }
    const sequence = Array.from({ length: 6 }, () => Array.from({ length: 1000 }, (_, i) => String(i + 1))).flat();
    expect(lines).to.deep.equal([...sequence, "the-end"]);
    // On a slow machine, the rotation may come after the last line.
    while (!existsSync(`${started.logPath}.1`)) await sleep(50);
    expect(await logs(started.logPath, 2)).to.deep.equal(["out 1000", "out the-end"]);
  });

  it("creates a new log after somebody has deleted it, and keeps it", async () => {
    const { logPath } = await launch(sh("i=0; while sleep 0.1; do i=$((i + 1)); echo line $i.; done"));
    await lineWith(logPath, "line 1.");
    rmSync(logPath);
    await lineWith(logPath, "line");
    const { ino } = statSync(logPath);
    await lineWith(logPath, "line 40.");
    expect(statSync(logPath).ino).to.equal(ino);
  });

  it("discards the output if there should be no log", async () => {
    // More than a pipe holds, so the process would hang if nobody read its output.
    const { id, logPath } = await launch(sh("seq 1 100000; exit 3"), { logLimits: undefined });
    expect((await runtime.wait(id)).code).to.equal(3);
    expect(existsSync(logPath)).to.equal(false);
  });

  it("replaces an empty HOME by that of the user, also for an exec", async () => {
    const changes = { user: "web", env: ["HOME="] };
    const args = sh("echo $HOME");
    expect((await outputOf(args, changes)).text).to.equal("/srv");
    const { id } = await launch(["sleep", "100"], { user: "web", env: ["HOME=/other"] });
    expect((await collect(await runtime.exec(id, { args }))).out).to.equal("/other\n");
    expect((await collect(await runtime.exec(id, { args, env: ["HOME="] }))).out).to.equal("/srv\n");
    expect((await collect(await runtime.exec(id, { args, env: ["HOME="], user: "root" }))).out).to.equal("/root\n");
  });

  describe("exec", () => {
    it("passes on streams, environment, user, working directory and exit code", async () => {
      const { id } = await launch(["sleep", "100"], { env: ["A=1"] });
      const handle = await runtime.exec(id, {
        args: sh("id -u; pwd; echo $A $B $HOME; cat; echo oops >&2; exit 9"),
        env: ["B=2"],
        user: "web",
        cwd: "/tmp",
      });
      handle.stdin.write("typed\n");
      handle.stdin.end();
      expect(await collect(handle)).to.deep.equal({ code: 9, out: "33\n/tmp\n1 2 /srv\ntyped\n", err: "oops\n" });
    });

    it("has the container's capabilities and seccomp filter", async () => {
      const { id } = await launch(["sleep", "100"]);
      const handle = await runtime.exec(id, { args: ["grep", "-E", "CapEff|Seccomp:", "/proc/self/status"] });
      expect((await collect(handle)).out).to.match(/CapEff:\t00000000a80425fb\nSeccomp:\t2/);
    });

    it("has all capabilities of the agent if it is privileged", async () => {
      const { id } = await launch(["sleep", "100"]);
      const args = ["grep", "CapEff", "/proc/self/status"];
      const { out } = await collect(await runtime.exec(id, { args, privileged: true }));
      const own = /^CapBnd:\t(.*)$/m.exec(readFileSync("/proc/self/status", "utf8"))![1];
      expect(out).to.equal(`CapEff:\t${own}\n`);
    });

    it("passes on large outputs completely", async () => {
      const { id } = await launch(["sleep", "100"]);
      const { out, code } = await collect(await runtime.exec(id, { args: ["head", "-c", "3000000", "/dev/zero"] }));
      expect([out.length, code]).to.deep.equal([3_000_000, 0]);
    });

    it("gives the terminal to its own user, who is confined like that of the container", async () => {
      const { id } = await launch(["sleep", "100"], { user: "34" });
      const args = sh("exec >/dev/stdout; busybox stat -Lc %u /dev/stdin; grep Seccomp: /proc/self/status");
      for (const user of ["33", "34", "0"]) {
        const { out } = await collect(await runtime.exec(id, { args, user, tty: true }));
        expect(out).to.equal(`${user}\r\nSeccomp:\t2\r\n`);
      }
      expect(readdirSync(options.execDir)).to.deep.equal([]);
    });

    it("creates a terminal with the given size, and resizes it", async () => {
      const { id } = await launch(["sleep", "100"]);
      const args = sh("stty size; read x; stty size; echo got $x; exit 4");
      const handle = await runtime.exec(id, { args, tty: true, size: { columns: 100, rows: 30 } });
      const collected = collect(handle);
      // A terminal writes the end of a line separately, and the echo could get ahead of it.
      await new Promise((resolve) => handle.stdout.on("data", (data) => data.includes("\n") && resolve()));
      handle.resize({ columns: 120, rows: 40 });
      handle.stdin.write("this\n");
      const { code, out } = await collected;
      expect(code).to.equal(4);
      expect(out.split("\r\n")).to.deep.equal(["30 100", "this", "40 120", "got this", ""]);
    });

    it("returns a shell's exit codes for a program that can't run, and rejects a stopped container", async () => {
      const { id, pid } = await launch(["sleep", "100"]);
      const missing = await collect(await runtime.exec(id, { args: ["no-such"] }));
      expect(missing.code).to.equal(127);
      expect(missing.err.split("no-such"), "reported once").to.have.length(2);
      const terminal = await collect(await runtime.exec(id, { args: ["no-such"], tty: true }));
      expect(terminal.code).to.equal(127);
      expect((await collect(await runtime.exec(id, { args: ["/etc/passwd"] }))).code).to.equal(126);
      for (const [program, isRunning] of [
        ["no-such", false],
        ["cat", true],
      ] as const) {
        const handle = await runtime.exec(id, { args: [program] });
        expect(await handle.isRunning(), program).to.equal(isRunning);
        handle.stdin.end();
        await handle.exit;
      }
      expect(readdirSync(options.execDir)).to.deep.equal([]);
      process.kill(pid, "SIGKILL");
      await runtime.wait(id);
      expect(await runtime.exec(id, { args: ["true"] }).catch((e) => e.code)).to.equal("conflict");
    });

    it("ends with its program, whose background processes keep running", async () => {
      const { id } = await launch(["sleep", "100"]);
      const server = "while [ ! -e /tmp/go ]; do sleep 0.1; done; echo more; echo more; echo done > /tmp/done";
      const { out, code } = await collect(await runtime.exec(id, { args: sh(`(${server}) & echo started; exit 3`) }));
      expect([out, code]).to.deep.equal(["started\n", 3]);
      const wait = "touch /tmp/go; while [ ! -e /tmp/done ]; do sleep 0.1; done";
      expect((await collect(await runtime.exec(id, { args: sh(wait) }))).code).to.equal(0);
      const terminal = await runtime.exec(id, { args: sh("sleep 100 & echo started"), tty: true });
      expect((await collect(terminal)).out).to.equal("started\r\n");
    });

    it("works after somebody has removed the folder for its files", async () => {
      const { id } = await launch(["sleep", "100"]);
      rmSync(options.execDir, { recursive: true });
      expect((await collect(await runtime.exec(id, { args: ["echo", "hi"] }))).out).to.equal("hi\n");
    });

    it("works on a read-only disk", async () => {
      const { id } = await launch(["sleep", "100"]);
      const bundle = join(options.stateDir, id);
      execFileSync("mount", ["--bind", bundle, bundle]);
      try {
        execFileSync("mount", ["-o", "remount,ro,bind", bundle]);
        expect((await collect(await runtime.exec(id, { args: ["echo", "hi"] }))).out).to.equal("hi\n");
      } finally {
        execFileSync("umount", [bundle]);
      }
    });

    it("sends a signal to all processes that it has started", async () => {
      const { id } = await launch(["sleep", "100"]);
      const exec = await runtime.exec(id, { args: sh("sleep 100 & echo up; sleep 100; echo not reached") });
      await once(exec.stdout, "data");
      exec.kill("SIGTERM");
      expect(await exec.exit).to.equal(143);
      while ((await runtime.pids(id)).length > 1) await new Promise((resolve) => setTimeout(resolve, 10));
    });

    it("sends a signal to all processes also before crun has written the pid file", async () => {
      // With this crun, the pid file appears long after the process.
      const crunPath = join(dir, "late-pid-file");
      const script = `#!/bin/sh
for word; do case "$word" in --pid-file=*) file=\${word#*=};; esac; done
(while [ ! -s "$file.early" ]; do sleep 0.01; done; sleep 0.3; mv "$file.early" "$file") &
exec crun $(echo "$*" | sed "s/--pid-file=[^ ]*/&.early/")
`;
      writeFileSync(crunPath, script, { mode: 0o755 });
      const { id } = await launch(["sleep", "100"]);
      const late = new CrunRuntime({ ...options, crunPath });
      const exec = await late.exec(id, { args: sh("sleep 200 & echo up; sleep 200") });
      await once(exec.stdout, "data");
      exec.kill("SIGTERM");
      expect(await exec.exit).to.equal(143);
      while ((await late.pids(id)).length > 1) await new Promise((resolve) => setTimeout(resolve, 10));
      late.close();
    });

    it("can be killed, and ends when its container is removed", async () => {
      const { id } = await launch(["sleep", "100"]);
      const first = await runtime.exec(id, { args: sh("echo up; sleep 100") });
      await once(first.stdout, "data");
      first.kill();
      expect(await first.exit).to.equal(137);
      const second = await runtime.exec(id, { args: sh("echo up; sleep 100"), tty: true });
      await once(second.stdout, "data");
      await runtime.remove(id);
      expect(await second.exit).to.equal(137);
    });
  });

  describe("remove", () => {
    it("leaves nothing of a container that has ended, without starting crun", async () => {
      const { id } = await launch(["true"]);
      await runtime.wait(id);
      const [crunPath, trace] = [join(dir, "traced-crun"), join(dir, "crun-was-started")];
      writeFileSync(crunPath, `#!/bin/sh\ntouch ${trace}\nexec crun "$@"\n`, { mode: 0o755 });
      const next = new CrunRuntime({ ...options, crunPath });
      await next.remove(id).finally(() => next.close());
      expect([trace, join(options.stateDir, id), join(options.stateDir, ".crun", id)].filter(existsSync)).to.be.empty;
      expect(cgroupsOf(id)).to.be.empty;
    });

    it("deletes the groups that a container has created below its own", async () => {
      const { id } = await launch(["true"]);
      await runtime.wait(id);
      mkdirSync(join(cgroups.root, cgroups.version === 1 ? "pids" : "", options.cgroupParent, id, "nested"));
      await runtime.remove(id);
      expect(cgroupsOf(id)).to.be.empty;
    });
  });

  describe("hooks", () => {
    it("return the exit code and the end of the output", async () => {
      const { id } = await launch(["sleep", "100"], { env: ["A=1"] });
      const script = "head -c 9999 /dev/zero | tr '\\0' x; echo; id -u; pwd; echo $A $B >&2; exit 5";
      const spec = { args: sh(script), env: ["B=2"], user: "web", cwd: "/tmp" };
      const { code, output } = await runtime.hook(id, "first", spec).result;
      expect([code, output.replace(/^x+/, "")]).to.deep.equal([5, "\n33\n/tmp\n1 2"]);
      expect(output.length).to.be.below(4_097);
      const missing = await runtime.hook(id, "second", { args: ["no-such"] }).result;
      expect(missing.code).not.to.equal(0);
      expect(missing.output).to.contain("no-such");
    });

    it("don't wait for programs in the background, whose output is dropped", async () => {
      const { id } = await launch(["sleep", "100"]);
      expect((await runtime.hook(id, "server", { args: sh("yes & exit 3") }).result).code).to.equal(3);
      expect(await runtime.pids(id)).to.have.length(2);
    });

    it("run once, and continue when the agent is restarted", async () => {
      const { id } = await launch(["sleep", "100"]);
      const spec = {
        args: sh("echo run >>/tmp/hook-runs; while ! test -e /tmp/hook-go; do sleep 0.01; done; cat /tmp/hook-runs"),
      };
      runtime.hook(id, "once", spec);
      const next = new CrunRuntime(options);
      const { result } = next.hook(id, "once", spec);
      await collect(await next.exec(id, { args: ["touch", "/tmp/hook-go"] }));
      expect(await result).to.deep.equal({ code: 0, output: "run" });
      expect(await runtime.hook(id, "once", spec).result).to.deep.equal({ code: 0, output: "run" });
      next.close();
    });

    it("can be killed", async () => {
      const { id } = await launch(["sleep", "100"]);
      const { result, kill } = runtime.hook(id, "slow", { args: sh("sleep 100") });
      while ((await runtime.pids(id)).length === 1) await new Promise((resolve) => setTimeout(resolve, 10));
      while (!existsSync(join(options.stateDir, id, "slow/pid")))
        await new Promise((resolve) => setTimeout(resolve, 10));
      kill();
      await result;
      while ((await runtime.pids(id)).length > 1) await new Promise((resolve) => setTimeout(resolve, 10));
    });
  });

  it("does not kill a process that has got the pid of an ended hook", async () => {
    const { id } = await launch(["sleep", "100"]);
    const { result, kill } = runtime.hook(id, "ended", { args: ["true"] });
    await result;
    const other = spawn("sleep", ["100"], { detached: true, stdio: "ignore" });
    const ended = once(other, "exit");
    writeFileSync(join(options.stateDir, id, "ended/pid"), `${other.pid}`);
    kill();
    other.kill("SIGTERM");
    expect((await ended)[1]).to.equal("SIGTERM");
  });

  describe("after the agent was killed", () => {
    /** Creates containers in another process and kills it. Makes the creation of `unfinished` look interrupted. */
    const withDeadAgent = async (specs: ContainerSpec[], unfinished?: string) => {
      const program = join(dir, "agent.ts");
      writeFileSync(
        program,
        `import { CrunRuntime } from ${JSON.stringify(join(root, "node-agent/containers/runtime/crun-runtime.ts"))};
         const runtime = new CrunRuntime(${JSON.stringify(options)});
         for (const spec of ${JSON.stringify(specs)}) { await runtime.create(spec); await runtime.start(spec.id); }
         process.send("ready");`,
      );
      const agent = fork(program, { stdio: "inherit" });
      await once(agent, "message");
      agent.kill("SIGKILL");
      await once(agent, "exit");
      if (unfinished) rmSync(join(options.stateDir, unfinished, "record.json"));
    };

    it("adopts running and ended containers", async () => {
      const go = join(dir, "data/go");
      rmSync(go, { force: true });
      const bind = Mount.fromPartial({ type: "bind", source: join(dir, "data"), target: "/data" });
      const runs = spec(sh("echo up; while [ ! -e /data/go ]; do sleep 0.05; done; echo still logged; exit 6"), {
        mounts: [bind],
      });
      const ended = spec(sh("exit 4"));
      await withDeadAgent([runs, ended]);
      const next = await openRuntime(options);
      expect((await next.wait(ended.id)).code).to.equal(4);
      const found = new Map((await next.list()).map((c) => [c.id, c]));
      expect(found.get(runs.id)).to.containSubset({ state: "running", logPath: runs.logPath, labels: { a: "b" } });
      expect(found.get(ended.id)).to.containSubset({ state: "exited", exit: { code: 4, reason: undefined } });
      const exec = await collect(await next.exec(runs.id, { args: ["echo", "hi"] }));
      expect(exec.out).to.equal("hi\n");
      writeFileSync(go, "");
      expect((await next.wait(runs.id)).code).to.equal(6);
      expect(await logs(runs.logPath)).to.deep.equal(["out up", "out still logged"]);
      next.close();
    });

    it("removes a container that the agent had not finished creating", async () => {
      const half = spec(["sleep", "100"]);
      await withDeadAgent([half], half.id);
      const pid = Number(readFileSync(join(options.stateDir, half.id, "pid"), "latin1"));
      const next = await openRuntime(options);
      expect(await next.list()).to.deep.equal([]);
      expect(hasEnded(pid)).to.equal(true);
      next.close();
    });

    it("finds the exit code of a container whose conmon writes it to the bundle", async () => {
      const running = spec(sh("sleep 60"));
      const { id } = running;
      await withDeadAgent([running]);
      const bundle = join(options.stateDir, id);
      writeRecord(bundle, { ...readRecord(bundle)!, hasExitInBundle: true });
      writeFileSync(join(bundle, "exit"), "8");
      const next = await openRuntime(options);
      expect(await next.stop(id, 0)).to.include({ code: 8 });
      await next.remove(id);
      next.close();
    });

    it("removes a container whose record was damaged by a power loss", async () => {
      const lost = spec(["sleep", "100"]);
      await withDeadAgent([lost]);
      writeFileSync(join(options.stateDir, lost.id, "record.json"), "");
      const next = await openRuntime(options);
      expect(await next.list()).to.deep.equal([]);
      expect(existsSync(join(options.stateDir, lost.id))).to.equal(false);
      next.close();
    });

    it("ends unfinished containers on a read-only disk, and finds the others", async () => {
      const [half, whole] = [spec(["sleep", "100"]), spec(["sleep", "100"])];
      await withDeadAgent([half, whole], half.id);
      const pid = Number(readFileSync(join(options.stateDir, half.id, "pid"), "latin1"));
      execFileSync("mount", ["--bind", options.stateDir, options.stateDir]);
      try {
        execFileSync("mount", ["-o", "remount,ro,bind", options.stateDir]);
        const next = await openRuntime(options);
        expect((await next.list()).map(({ id }) => id)).to.deep.equal([whole.id]);
        expect(hasEnded(pid)).to.equal(true);
        expect(await next.stop(whole.id, 0)).to.include({ code: 137 });
        next.close();
      } finally {
        execFileSync("umount", [options.stateDir]);
      }
    });

    it("ends a container whose directory was removed", async () => {
      const lost = spec(["sleep", "100"]);
      await withDeadAgent([lost]);
      const pid = Number(readFileSync(join(options.stateDir, lost.id, "pid"), "latin1"));
      rmSync(join(options.stateDir, lost.id), { recursive: true });
      const next = await openRuntime(options);
      expect(await next.list()).to.deep.equal([]);
      expect(hasEnded(pid)).to.equal(true);
      next.close();
    });

    it("knows which containers have ended because the node was restarted", async () => {
      const lost = spec(["sleep", "100"]);
      await runtime.create(lost);
      await runtime.remove(lost.id);
      const bundle = join(options.stateDir, lost.id);
      mkdirSync(bundle);
      const gone = { pid: 999_999, startTicks: 1 };
      const record = { bootId: "another", container: gone, conmon: gone, logPath: lost.logPath, labels: {} };
      writeFileSync(join(bundle, "record.json"), JSON.stringify(record));
      const next = await openRuntime(options);
      const exit = {
        code: 255,
        reason: taskError("interrupted", { reason: "the node was restarted", exitCode: 255 }),
        nodeRestarted: true,
      };
      expect(await next.list()).to.containSubset([{ id: lost.id, state: "exited", exit }]);
      await next.remove(lost.id);
      next.close();
    });

    it("does not mistake another process with the same pid for a container", async () => {
      const lost = spec(["sleep", "100"]);
      await runtime.create(lost);
      await runtime.remove(lost.id);
      const bundle = join(options.stateDir, lost.id);
      mkdirSync(bundle);
      const me = { pid: process.pid, startTicks: 1 };
      const bootId = readFileSync("/proc/sys/kernel/random/boot_id", "latin1").trim();
      const record = { bootId, container: me, conmon: me, logPath: lost.logPath, labels: {} };
      writeFileSync(join(bundle, "record.json"), JSON.stringify(record));
      const next = await openRuntime(options);
      expect(await next.list()).to.containSubset([
        { id: lost.id, state: "exited", exit: { code: 255, nodeRestarted: true } },
      ]);
      await next.remove(lost.id);
      next.close();
    });
  });

  it("returns the exit code even if no file could be opened when the container ended", async () => {
    const { id } = await launch(sh("trap 'exit 7' TERM; while :; do sleep 0.05; done"));
    const { container } = JSON.parse(readFileSync(join(options.stateDir, id, "record.json"), "utf8"));
    const exit = runtime.wait(id);
    const allowFiles = forbidFiles();
    try {
      expect(() => isAlive(container)).to.throw("EMFILE");
      // Repeat the signal until the shell has set its trap. Sending a signal does not open a file.
      while (signal(container.pid, "SIGTERM")) await new Promise((resolve) => setTimeout(resolve, 20));
      await new Promise((resolve) => setTimeout(resolve, 200));
    } finally {
      allowFiles();
    }
    expect(await exit).to.include({ code: 7 });
  });

  it("returns the exit code when the disk is full", async () => {
    const stateDir = join(dir, "small");
    mkdirSync(stateDir);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=1m", "none", stateDir]);
    const small = new CrunRuntime({ ...options, stateDir });
    try {
      const ends = spec(sh("exit 7"));
      await small.create(ends);
      expect(() => writeFileSync(join(stateDir, "fill"), Buffer.alloc(2 << 20))).to.throw("ENOSPC");
      await small.start(ends.id);
      expect(await small.wait(ends.id)).to.include({ code: 7 });
      await small.remove(ends.id);
    } finally {
      small.close();
      execFileSync("umount", [stateDir]);
    }
  });

  it("names the full disk at whichever write the creation fails", async () => {
    const stateDir = join(dir, "tight");
    mkdirSync(stateDir);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=4k", "none", stateDir]);
    const small = new CrunRuntime({ ...options, stateDir });
    try {
      const ends = spec(["true"]);
      for (let kib = 8; (await small.list()).length === 0; kib += 4) {
        execFileSync("mount", ["-o", `remount,size=${kib}k`, stateDir]);
        await small.create(ends).catch(({ message }) => expect(message).to.match(/no space left/i));
      }
      await small.remove(ends.id);
    } finally {
      small.close();
      execFileSync("umount", [stateDir]);
    }
  });

  it("filters system calls after a power loss has emptied the files of crun", async () => {
    const stateDir = join(dir, "unflushed");
    for (const when of ["before", "after"]) {
      const booted = new CrunRuntime({ ...options, stateDir });
      const filtered = spec(["grep", "-q", "^Seccomp:.2", "/proc/self/status"]);
      try {
        await booted.create(filtered);
        await booted.start(filtered.id);
        expect(await booted.wait(filtered.id), when).to.include({ code: 0 });
      } finally {
        await booted.remove(filtered.id);
        booted.close();
      }
      execFileSync("find", [stateDir, "-type", "f", "-exec", "truncate", "--size=0", "{}", "+"]);
    }
  });

  it("returns the exit code when the filesystem of the directory for exit codes is full", async () => {
    const run = join(dir, "run");
    mkdirSync(run);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=64k", "none", run]);
    const small = new CrunRuntime({ ...options, exitDir: join(run, "exits") });
    try {
      const ends = spec(sh("exit 7"));
      await small.create(ends);
      expect(() => writeFileSync(join(run, "fill"), Buffer.alloc(128 << 10))).to.throw("ENOSPC");
      await small.start(ends.id);
      expect(await small.wait(ends.id)).to.include({ code: 7 });
      await small.remove(ends.id);
      await small.create(spec(["true"]));
    } finally {
      small.close();
      execFileSync("umount", ["-R", run]);
    }
  });

  it("says why an exit code is unknown, and creates no container whose exit code would be lost", async () => {
    const exitDir = join(dir, "small-exits");
    mkdirSync(exitDir);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=4k", "none", exitDir]);
    const small = new CrunRuntime({ ...options, exitDir });
    try {
      const ends = spec(["true"]);
      await small.create(ends);
      writeFileSync(join(exitDir, "fill"), "x");
      await small.start(ends.id);
      const reason = `the exit code is unknown, because conmon has not written it to ${exitDir}`;
      expect(await small.wait(ends.id)).to.deep.include({
        code: 255,
        reason: taskError("interrupted", { reason, exitCode: 255 }),
      });
      const refused = await small.create(spec(["true"])).catch((error) => error.message);
      expect(refused).to.match(/^failed to write to .*small-exits: ENOSPC: no space left on device/);
      await small.remove(ends.id);
      expect(await small.list()).to.deep.equal([]);
    } finally {
      small.close();
      execFileSync("umount", [exitDir]);
    }
  });

  it("ends a container that lost its conmon, and says why", async () => {
    const { id } = await launch(["sleep", "100"]);
    const { conmon } = JSON.parse(readFileSync(join(options.stateDir, id, "record.json"), "utf8"));
    process.kill(conmon.pid, "SIGKILL");
    expect(await runtime.wait(id)).to.deep.include({
      code: 255,
      reason: taskError("interrupted", { reason: "conmon, which records the output, has ended", exitCode: 255 }),
    });
  });

  it("says with a code why a program can't be started", async () => {
    const infoOf = (args: string[], more = {}) => launch(args, more).catch(({ info }) => info);
    expect(await infoOf(["nosuch"])).to.deep.equal({ code: "program_not_found", args: { program: "nosuch" } });
    expect(await infoOf(["/etc/passwd"])).to.deep.equal({ code: "program_not_executable", args: {} });
    expect(await infoOf(["true"], { user: "eva" })).to.deep.equal({ code: "unknown_user", args: { name: "eva" } });
  });

  it("reports a container that survives SIGKILL", async () => {
    const { id, pid } = await launch(sh("sleep 1000 & wait"));
    while ((await runtime.pids(id)).length < 2) await new Promise((resolve) => setTimeout(resolve, 10));
    const child = (await runtime.pids(id)).find((other) => other !== pid)!;
    // The first process of a PID namespace ends after all others were reaped. A traced one is reaped by its tracer.
    const PTRACE_SEIZE = 0x4206;
    const ptrace = cFunction("long ptrace(long request, int pid, long address, long data)");
    expect(ptrace(PTRACE_SEIZE, child, 0, 0)).to.equal(0);
    const { message } = await runtime.stop(id, 0).catch((error) => error);
    expect(message).to.match(new RegExp(`^process ${pid} has not ended 10 s after SIGKILL`));
    reap(child);
    expect(await runtime.stop(id, 0)).to.include({ code: 137 });
  });

  it("stops a container whose conmon hangs", async () => {
    const { id } = await launch(["sleep", "100"]);
    const { conmon } = JSON.parse(readFileSync(join(options.stateDir, id, "record.json"), "utf8"));
    process.kill(conmon.pid, "SIGSTOP");
    expect(await runtime.stop(id, 0)).to.include({ code: 255 });
    await runtime.remove(id);
  });

  it("gives up a creation that hangs, and leaves nothing behind", async () => {
    const crunPath = join(dir, "slow-crun");
    const hangs = spec(["sleep", "100"]);
    // Like crun, it creates the cgroup first, and moves a process there that is not in the process group of conmon.
    const group = join(cgroups.root, cgroups.version === 1 ? "pids" : "", options.cgroupParent, hangs.id);
    // conmon adds options before the command.
    const script = `#!/bin/sh
case "$*" in *" create "*) ;; *) exec crun "$@";; esac
mkdir -p ${group}
setsid sh -c 'echo $$ > ${group}/cgroup.procs; exec sleep 1000' &
sleep 1000
`;
    writeFileSync(crunPath, script, { mode: 0o755 });
    const slow = new CrunRuntime({ ...options, crunPath, limitMs: 2000 });
    const { message } = await slow.create(hangs).catch((error) => error);
    expect(message).to.equal("failed to create container: no answer within 2 s");
    expect(await slow.list()).to.deep.equal([]);
    // They have got SIGKILL, but may not have run since.
    while (spawnSync("pgrep", ["-f", `${crunPath}|cid=${hangs.id} .*${dir}`]).status === 0) await sleep(10);
    expect(cgroupsOf(hangs.id)).to.equal("");
    slow.close();
  });

  it("removes containers whose directories were removed while the agent runs", async () => {
    const { id, pid } = await launch(["sleep", "100"]);
    const other = await launch(["sleep", "100"]);
    rmSync(join(options.stateDir, id), { recursive: true });
    for (const folder of [options.stateDir, join(options.stateDir, ".crun")])
      rmSync(join(folder, other.id), { recursive: true });
    await runtime.remove(id);
    await runtime.remove(other.id);
    for (const process of [pid, other.pid]) expect(hasEnded(process)).to.equal(true);
    expect(cgroupsOf(other.id)).to.equal("");
    expect(await runtime.list()).to.deep.equal([]);
  });

  it("runs the process below an init, or throws when the node has none", async () => {
    const { initPath } = hostFacts("");
    const started = spec(["cat", "/proc/1/comm"], { init: true });
    const outcome = await runtime.create(started).catch((e) => e.code);
    if (!initPath) return expect(outcome).to.equal("unsupported");
    await runtime.start(started.id);
    expect((await runtime.wait(started.id)).code).to.equal(0);
    return expect(await logs(started.logPath)).to.deep.equal(["out docker-init"]);
  });

  it("explains that a read-only /usr has no place for the init, with a remedy that helps", async () => {
    const rootfs = makeRootfs(join(dir, "merged-usr"));
    const source = join(dir, "usr");
    for (const usr of [join(rootfs, "usr"), source]) mkdirSync(join(usr, "sbin"), { recursive: true });
    symlinkSync("usr/sbin", join(rootfs, "sbin"));
    const mounts = [Mount.fromPartial({ type: "bind", source, target: "/usr", readOnly: true })];
    const args = ["cat", "/proc/1/comm"];
    const changes = { rootfs, mounts, init: true };
    const message = await outputOf(args, changes).catch((error: Error) => error.message);
    expect(message).to.match(/^init: .*\/sbin\/docker-init.* read-only mount/);
    writeFileSync(join(source, "sbin/docker-init"), "");
    expect((await outputOf(args, changes)).text).to.equal("docker-init");
  });

  it("leaves no processes, mounts and cgroups behind", async () => {
    const { id, pid } = await launch(sh("sleep 1000 & sleep 1000"));
    await runtime.exec(id, { args: ["sleep", "1000"] });
    expect(await runtime.pids(id)).to.not.be.empty;
    await runtime.remove(id);
    await runtime.remove(id);
    const withId = readdirSync("/proc").filter((name) => {
      if (!/^\d+$/.test(name)) return false;
      try {
        return readFileSync(`/proc/${name}/cmdline`, "latin1").includes(`${options.stateDir}/${id}`);
      } catch {
        return false;
      }
    });
    expect(withId).to.deep.equal([]);
    expect(hasEnded(pid)).to.equal(true);
    expect(cgroupsOf(id)).to.equal("");
    await runtime.teardown();
    expect(readFileSync("/proc/self/mountinfo", "utf8")).to.not.include(dir);
    expect(findCgroups(`*/${options.cgroupParent}`)).to.equal("");
    expect(readdirSync(options.stateDir)).to.deep.equal([]);
    runtime = new CrunRuntime(options);
  });
}
