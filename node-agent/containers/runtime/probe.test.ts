import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { Socket } from "node:net";
import { join } from "node:path";
import { mock } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { expect } from "chai";
import { succeeds } from "#base/attempt.ts";
import { parseSeccompProfile } from "#specs/container/seccomp-profile.ts";
import { type CrunRuntime, openRuntime } from "./crun-runtime.ts";
import type { ContainerSpec } from "./runtime.ts";
import { idleContainer } from "./testing/idle-container.ts";
import { describeWithCrun, makeRootfs } from "./testing/with-crun.ts";

const LIMIT_MS = 60_000;
/** For programs that write something, and then take too long. */
const LATE_MS = 3_000;

describeWithCrun("probe", fileURLToPath(import.meta.url), () => {
  let dir: string;
  let runtime: CrunRuntime;

  const run = async (id: string, changes: Partial<ContainerSpec> = {}): Promise<string> => {
    const spec = { args: ["sleep", "1000"], env: ["COLOUR=blue"], cwd: "/tmp", logPath: join(dir, "log"), ...changes };
    await runtime.create(idleContainer(id, join(dir, "rootfs"), spec));
    await runtime.start(id);
    return id;
  };
  const probe = async (id: string, args: string[], timeoutMs = LIMIT_MS) => {
    const started = runtime.probe(id, args);
    const { code, output } = await started.run(timeoutMs).finally(started.close);
    return { code, output: output.trim() };
  };
  const sh = (id: string, script: string, timeoutMs?: number) => probe(id, ["sh", "-c", script], timeoutMs);
  const exec = async (id: string, script: string): Promise<string> => {
    const { stdout, exit } = await runtime.exec(id, { args: ["sh", "-c", script] });
    let text = "";
    stdout.on("data", (data) => (text += data));
    await exit;
    return text.trim();
  };

  before(async () => {
    dir = mkdtempSync("/tmp/tswarm-probe-");
    makeRootfs(join(dir, "rootfs"));
    mkdirSync(join(dir, "state"));
    runtime = await openRuntime({
      stateDir: join(dir, "state"),
      execDir: join(dir, "exec"),
      exitDir: join(dir, "exit"),
      cgroupParent: `tswarm-probe-${process.pid}`,
    });
  });
  after(async () => {
    await runtime.teardown();
    rmSync(dir, { recursive: true, force: true });
  });

  const kinds: [string, Partial<ContainerSpec>][] = [
    ["of root", {}],
    ["of another user", { user: "web:logs" }],
    ["with other limits and capabilities", { capAdd: ["NET_ADMIN"], capDrop: ["CHOWN"], oomScoreAdj: 300 }],
    ["without new privileges", { noNewPrivileges: true }],
    ["without capabilities", { capDrop: ["ALL"], ulimits: [{ name: "core", soft: 0, hard: -1 }] }],
  ];
  for (const [i, [what, changes]] of kinds.entries())
    it(`has the rights, the environment and the limits of an exec: a container ${what}`, async () => {
      const id = await run(`equal${i}`, changes);
      const script = `
        id; pwd; env | grep -v ^SHLVL; umask
        grep -E '^(SigBlk|SigIgn|Uid|Gid|Groups|Cap|NoNewPrivs|Seccomp)' /proc/self/status
        cat /proc/self/limits /proc/self/cgroup /proc/self/oom_score_adj
        ls -l /proc/self/ns/ | grep -o '[a-z_]*:.[0-9]*.$'
        for fd in 3 4 5 6 7 8 9; do test -e /proc/self/fd/$fd && ls -l /proc/self/fd/$fd; done
        mknod /tmp/sda b 8 0 && cat /tmp/sda; rm -f /tmp/sda`;
      const { output, code } = await sh(id, `(${script}) 2>&1; true`);
      expect(code).to.equal(0);
      expect(output).to.match(/^Seccomp:\s+2$/m);
      expect(output).to.equal((await exec(id, `(${script}) 2>&1; true`)).slice(0, 4_096));
    });

  it("has the container's own seccomp profile, even if that forbids new processes", async () => {
    const syscalls = [
      { names: ["mkdir", "mkdirat"], action: "SCMP_ACT_ERRNO", errnoRet: 28 },
      { names: ["fork", "vfork", "clone", "clone3"], action: "SCMP_ACT_ERRNO" },
    ];
    const seccomp = parseSeccompProfile(JSON.stringify({ defaultAction: "SCMP_ACT_ALLOW", syscalls }));
    const id = await run("own-profile", { seccomp });
    const { code, output } = await probe(id, ["mkdir", "/tmp/new"]);
    expect(code).to.equal(1);
    expect(output).to.contain("No space left on device");
    expect((await probe(id, ["sleep", "1000"], 1)).code).to.equal(undefined);
  });

  it("has no seccomp filter in a privileged container", async () => {
    const id = await run("privileged", { privileged: true });
    const script = "grep -E '^(Cap|Seccomp)' /proc/self/status";
    const { output } = await sh(id, script);
    expect(output).to.match(/^Seccomp:\s+0$/m);
    expect(output).to.equal(await exec(id, script));
  });

  it("reports the exit code and the start of the output", async () => {
    const id = await run("codes");
    expect(await sh(id, "echo fine; echo bad >&2; exit 3")).to.deep.equal({ code: 3, output: "fine\nbad" });
    expect((await sh(id, "kill -9 $$")).code).to.equal(137);
    expect((await sh(id, "trap '' TERM; kill 0; exit 4")).code).to.equal(4);
    expect(await probe(id, ["nothing"])).to.deep.include({ code: 127 });
    expect(await probe(id, ["/etc/passwd"])).to.deep.include({ code: 126 });
    const { code, output } = await sh(id, "yes | head -c 3000000");
    expect([code, output.length]).to.deep.equal([0, 4_095]);
  });

  it("does not let a container that may trace processes into a process outside of it", async () => {
    // Stops processes as soon as they exist, and overwrites the program of those that are not the container's yet.
    const attack = `
      while kill -STOP -1 || true; do
        for process in /proc/[0-9]*; do
          case "$(ls -l $process/exe 2>&1)" in *tswarm-enter*)
            while read -r range rights rest; do
              case "$rights $rest" in *vdso*|*vsyscall*) ;; r-x*)
                from=$((0x\${range%-*} / 4096)) to=$((0x\${range#*-} / 4096))
                dd if=/dev/zero of=$process/mem bs=4096 seek=$from count=$((to - from)) conv=notrunc 2>/dev/null
              esac
            done <$process/maps
          esac
        done
        kill -CONT -1
      done`;
    const id = await run("tracer", { capAdd: ["SYS_PTRACE"], appArmor: "unconfined", args: ["sh", "-c", attack] });
    const attacked = runtime.probe(id, ["true"]);
    const codes = new Set<number | undefined>();
    // It rejects if the process of the agent was changed. The attack reaches the reaper or the program after some attempts.
    while (!codes.has(137) && !codes.has(139)) codes.add((await attacked.run(LIMIT_MS)).code);
    attacked.close();
    // It starts processes all the time.
    await runtime.remove(id);
  });

  it("does not keep the agent busy when a program always writes", async () => {
    const id = await run("noisy");
    const script = "dd if=/dev/zero bs=1M 2>/dev/null & echo done";
    // The output is too long for a string.
    const { stdout, exit } = await runtime.exec(id, { args: ["sh", "-c", script] });
    stdout.resume();
    await exit;
    const noisy = runtime.probe(id, ["sh", "-c", script]);
    expect((await noisy.run(LIMIT_MS)).code).to.equal(0);
    // Each read of output that nobody needs is followed by a pause.
    const pauses = mock.method(globalThis, "setTimeout");
    const reads = mock.method(Socket.prototype, "push");
    try {
      while (reads.mock.callCount() < 100) await nextTurn();
      expect(pauses.mock.callCount()).to.be.at.least(reads.mock.callCount() - 2);
    } finally {
      mock.restoreAll();
    }
    noisy.close();
  });

  it("does not add output that was ignored to that of the next run", async () => {
    const id = await run("long");
    const long = runtime.probe(id, ["sh", "-c", "test -e /tmp/x && echo ok; echo >/tmp/x; yes | head -c 200000"]);
    for (const start of ["y\ny", "ok\ny", "ok\ny"])
      expect((await long.run(LIMIT_MS)).output.slice(0, start.length)).to.equal(start);
    long.close();
  });

  it("does not wait for programs that it has left in the background", async () => {
    const id = await run("background");
    expect(await sh(id, "sleep 900 & echo done")).to.deep.equal({ code: 0, output: "done" });
  });

  it("kills a program that takes too long with everything that it has started", async () => {
    const id = await run("late");
    const { code, output } = await sh(id, "echo begun; sleep 901 | sleep 902 & (sleep 903)", LATE_MS);
    expect([code, output]).to.deep.equal([undefined, "begun"]);
    // The container's own process is left.
    while ((await runtime.pids(id)).length > 1) await new Promise((resolve) => setTimeout(resolve, 10));
  });

  /** Waits until a container has only its first process, and none that has ended without being reaped. */
  const untilAlone = async (id: string): Promise<void> => {
    while ((await runtime.pids(id)).length > 1) await new Promise((resolve) => setTimeout(resolve, 10));
    expect(await exec(id, "ps -o stat,comm"))
      .to.contain("sleep")
      .and.not.match(/^Z/m);
  };

  it("leaves no zombies after a timeout, and runs no further command of the script", async () => {
    const id = await run("reaped", { user: "web" });
    const script = "(sleep 901 &); sleep 902 | cat; echo continued >/dev/shm/late";
    expect((await sh(id, script, LATE_MS)).code).to.equal(undefined);
    await untilAlone(id);
    expect(await exec(id, "ls /dev/shm")).to.equal("");
  });

  it("leaves only a daemon of a check that has timed out", async () => {
    const id = await run("daemon");
    expect((await sh(id, "setsid sleep 901 & sleep 902", LATE_MS)).code).to.equal(undefined);
    while ((await runtime.pids(id)).length > 2) await new Promise((resolve) => setTimeout(resolve, 10));
    // A process leaves its cgroup before it is reaped.
    let processes = "Z";
    for (let i = 0; i < 20 && /^Z/m.test(processes); i++) processes = await exec(id, "ps -o stat,args");
    expect(processes).to.contain("sleep 901").and.not.match(/^Z/m);
  });

  it("leaves no zombies of programs that end after the check", async () => {
    const id = await run("orphans");
    expect((await sh(id, "sleep 0.2 & exit 3")).code).to.equal(3);
    await untilAlone(id);
  });

  it("is not found by a check that looks for a process by its arguments", async () => {
    const id = await run("search");
    const { output } = await probe(id, ["busybox", "ps", "-o", "args"]);
    expect(output.match(/-o args/g)).to.have.length(1);
  });

  it("runs again after a timeout, and after somebody has killed its process", async () => {
    const id = await run("again");
    const own = await runtime.pids(id);
    const script = "echo x >> /tmp/again; wc -l < /tmp/again; test $(wc -l < /tmp/again) != 2 || sleep 100";
    const repeated = runtime.probe(id, ["sh", "-c", script]);
    expect(await repeated.run(LIMIT_MS)).to.deep.equal({ code: 0, output: "1\n" });
    expect(await repeated.run(LATE_MS)).to.deep.equal({ code: undefined, output: "2\n" });
    expect(await repeated.run(LIMIT_MS)).to.deep.equal({ code: 0, output: "3\n" });
    // The container's process need not have the lowest pid, because pids wrap around.
    for (const pid of await runtime.pids(id)) if (!own.includes(pid)) succeeds(() => process.kill(pid, "SIGKILL"));
    // Until the agent notices it, a run fails, or gets the exit code of a killed process.
    while ((await repeated.run(LIMIT_MS).catch(() => undefined))?.code !== 0) await nextTurn();
    repeated.close();
  });

  it("does not keep a container from being removed", async () => {
    const id = await run("removed");
    const open = runtime.probe(id, ["true"]);
    expect((await open.run(LIMIT_MS)).code).to.equal(0);
    await runtime.remove(id);
    expect((await runtime.list()).map((container) => container.id)).not.to.include(id);
    open.close();
  });

  it("fails when the container has no room for another process", async () => {
    const id = await run("full", {
      args: ["sh", "-c", "sleep 900 & sleep 900"],
      limits: { memoryBytes: 0, nanoCpus: 0, pids: 3 },
    });
    const { code, output } = await sh(id, "sleep 0.1 & true");
    expect([code, output]).to.deep.equal([125, "failed to start a process: Resource temporarily unavailable"]);
  });

  it("fails when the container has removed its working directory", async () => {
    const id = await run("homeless", { cwd: "/gone" });
    await exec(id, "rmdir /gone");
    expect(await sh(id, "true")).to.deep.equal({ code: 125, output: "/gone: No such file or directory" });
  });

  it("is refused when the container has ended", async () => {
    const id = await run("ended");
    await runtime.stop(id, 0);
    expect(await sh(id, "true").catch((error) => error.code)).to.equal("conflict");
  });
});
