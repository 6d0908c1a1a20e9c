// Real containers on a kernel with AppArmor.
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { silentLogger } from "#base/log.ts";
import { type CrunRuntime, openRuntime } from "#node-agent/containers/runtime/crun-runtime.ts";
import type { ContainerSpec } from "#node-agent/containers/runtime/runtime.ts";
import { idleContainer } from "#node-agent/containers/runtime/testing/idle-container.ts";
import { makeRootfs } from "#node-agent/containers/runtime/testing/with-crun.ts";
import { AppArmorProfiles, appArmorProblem } from "./profiles.ts";

const PARSER = "/usr/sbin/apparmor_parser";
const LABEL = "cat /proc/self/attr/current";
const CONFINED = "tswarm-default (enforce)";
const load = (input: string) => execFileSync(PARSER, ["--replace", "--skip-cache", "--quiet"], { input });

describe("containers with AppArmor", function () {
  this.timeout(300_000);
  let dir: string;
  let runtime: CrunRuntime;
  const pids = new Map<string, number>();

  const open = async (): Promise<void> => {
    const [stateDir, execDir, exitDir] = ["state", "exec", "exit"].map((name) => join(dir, name));
    runtime = await openRuntime({ stateDir, execDir, exitDir, cgroupParent: "tswarm-apparmor" });
  };
  const run = async (id: string, changes: Partial<ContainerSpec> = {}): Promise<string> => {
    pids.set(id, (await runtime.create(idleContainer(id, join(dir, "rootfs"), changes))).pid);
    await runtime.start(id);
    return id;
  };
  const exec = async (id: string, script: string): Promise<string> =>
    (await text((await runtime.exec(id, { args: ["sh", "-c", `exec 2>&1; ${script}`] })).stdout)).trim();
  /** Of an exec, a health check and the first process. */
  const expectLabels = async (id: string, label: string): Promise<void> => {
    expect(await exec(id, LABEL), "exec").to.equal(label);
    const probe = runtime.probe(id, LABEL.split(" "));
    for (const round of ["first", "second"])
      expect((await probe.run(60_000)).output.trim(), `${round} check`).to.equal(label);
    probe.close();
    expect(readFileSync(`/proc/${pids.get(id)}/attr/current`, "utf8").trim()).to.equal(label);
  };

  before(async () => {
    dir = mkdtempSync("/tmp/tswarm-apparmor-");
    makeRootfs(join(dir, "rootfs"));
    mkdirSync(join(dir, "state"));
    await open();
  });
  after(async () => {
    await runtime.teardown();
    rmSync(dir, { recursive: true });
  });

  it("run without a profile while the parser is missing, and stay so under the next agent", async () => {
    await new AppArmorProfiles(silentLogger).prepare();
    writeFileSync("/sys/kernel/security/apparmor/.remove", "tswarm-default");
    renameSync(PARSER, `${PARSER}.away`);
    try {
      expect(appArmorProblem()).to.contain("apt-get install apparmor");
      await run("earlier");
    } finally {
      renameSync(`${PARSER}.away`, PARSER);
    }
    expect(appArmorProblem()).to.equal("");
    runtime.close();
    await open();
    await expectLabels(await run("later"), CONFINED);
    await expectLabels("earlier", "unconfined");
  });

  it("are confined as another user with no-new-privileges", async () => {
    await expectLabels(await run("user", { user: "web", noNewPrivileges: true }), CONFINED);
  });

  it("can't mount or change the kernel's settings, even with the capability", async () => {
    const able = { capAdd: ["SYS_ADMIN"], protectedPaths: { masked: [], readOnly: [] } };
    const attempts = {
      mount: "busybox mount -t tmpfs none /tmp",
      kernel: ": >>/proc/sys/kernel/sem",
      vm: ": >>/proc/sys/vm/swappiness",
      firmware: "ls /sys/firmware/memmap",
      shm: ": >>/proc/sys/kernel/shmmax",
      net: ": >>/proc/sys/net/core/somaxconn",
      own: ": >>/proc/self/oom_score_adj && ls /proc/1/root/",
      socket: "busybox ping -c1 127.0.0.1",
    };
    const script = Object.entries(attempts).map(([name, command]) => `(${command}) >/dev/null 2>&1 && echo ${name}`);
    const allowedIn = async (id: string) => (await exec(id, script.join(";"))).split("\n");
    expect(await allowedIn(await run("open", { ...able, appArmor: "unconfined" }))).to.deep.equal(
      Object.keys(attempts),
    );
    expect(await allowedIn(await run("able", able))).to.deep.equal(["shm", "net", "own", "socket"]);
  });

  it("get the profile that they name, if it is loaded", async () => {
    const named = { appArmor: "no-passwd" };
    expect(await run("named", named).catch(String)).to.contain('"no-passwd" is not loaded on this node');
    load("profile no-passwd flags=(attach_disconnected) { file, signal, deny /etc/passwd r, }");
    await expectLabels(await run("named", named), "no-passwd (enforce)");
    expect(await exec("named", "cat /etc/passwd")).to.contain("Permission denied");
  });

  it("get signals from a runtime with a profile, and from each other when that is stacked on theirs", async () => {
    load("profile crun flags=(attach_disconnected) { file, network, unix, signal, capability, change_profile, }");
    const asCrun = (script: string) =>
      execFileSync("aa-exec", ["-p", "crun", "--", "sh", "-c", script], { encoding: "utf8" });
    const id = await run("signalled");
    const signalChild = "sleep 100 >/dev/null 2>&1 & kill -KILL $! && echo sent";
    expect(await exec(id, signalChild)).to.equal("sent");
    const stacked = asCrun(`printf 'stack tswarm-default' >/proc/self/attr/current; ${LABEL}; ${signalChild}`);
    expect(stacked).to.equal("crun//&tswarm-default (enforce)\nsent\n");
    asCrun(`kill -KILL ${pids.get(id)}`);
    expect((await runtime.wait(id)).code).to.equal(137);
  });
});
