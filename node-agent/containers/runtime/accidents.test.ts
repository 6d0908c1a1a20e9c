import { closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { MNT_DETACH, mount, umount } from "#base/linux/mount.ts";
import { Mount } from "#proto/gen/types.ts";
import { type CrunOptions, type CrunRuntime, openRuntime } from "./crun-runtime.ts";
import { isEnterProcess } from "./enter.ts";
import type { ContainerSpec } from "./runtime.ts";
import { DAMAGES } from "./testing/damages.ts";
import { idleContainer } from "./testing/idle-container.ts";
import { describeWithCrun, makeRootfs } from "./testing/with-crun.ts";

describeWithCrun("a real container", import.meta.filename, () => {
  let dir: string;
  let options: CrunOptions;
  let runtime: CrunRuntime;
  before(async () => {
    dir = mkdtempSync("/tmp/tswarm-accident-");
    makeRootfs(join(dir, "rootfs"));
    const cgroupParent = `tswarm-accident-${process.pid}`;
    options = { stateDir: `${dir}/state`, execDir: `${dir}/exec`, exitDir: `${dir}/exits`, cgroupParent };
    runtime = await openRuntime(options);
  });
  afterEach(() => runtime.remove("box"));
  after(async () => {
    await runtime.teardown();
    rmSync(dir, { recursive: true });
  });

  const create = (changes: Partial<ContainerSpec> = {}) =>
    runtime.create(idleContainer("box", join(dir, "rootfs"), changes));
  const launch = async (changes: Partial<ContainerSpec> = {}): Promise<number> => {
    const { pid } = await create(changes);
    await runtime.start("box");
    return pid;
  };
  const restartAgent = async (): Promise<void> => {
    runtime.close();
    runtime = await openRuntime(options);
  };
  const shell = async (script: string): Promise<string> => {
    const { stdout, stderr, exit } = await runtime.exec("box", { args: ["sh", "-c", script] });
    const [output] = await Promise.all([text(stdout), text(stderr), exit]);
    return output.trim();
  };

  for (const isDeleted of [false, true])
    it(`does not hang if the agent was killed after it ${isDeleted ? "deleted" : "opened"} the FIFO`, async () => {
      await create({ args: ["sh", "-c", "exit 7"] });
      const fifo = join(dir, "state/.crun/box/exec.fifo");
      closeSync(openSync(fifo, "w"));
      if (isDeleted) rmSync(fifo);
      await restartAgent();
      if (!isDeleted) await runtime.start("box");
      // 1: crun has read from the FIFO just before the byte was there, and the start has failed.
      expect((await runtime.wait("box")).code).to.be.oneOf([7, 1]);
    });

  for (const [name, damage] of Object.entries(DAMAGES))
    it(`can be created again if the runtime's files are ${name}`, async () => {
      await launch();
      for (const file of ["box/record.json", "box/config.json", ".crun/box/status", ".crun/box/config.json"])
        damage(join(dir, "state", file));
      await restartAgent();
      expect(await runtime.list()).to.deep.equal([]);
      const pid = await launch();
      expect(await runtime.pids("box")).to.deep.equal([pid]);
    });

  it("has not succeeded if the file with its exit code is empty", async () => {
    await launch({ args: ["sh", "-c", "exit 7"] });
    await runtime.wait("box");
    writeFileSync(join(dir, "exits/box"), "");
    await restartAgent();
    expect((await runtime.wait("box")).code).to.equal(255);
  });

  for (const [env, expected] of [
    [[], ""],
    [["TERM=xterm"], "xterm"],
  ] as const)
    it(`with a terminal and the variables [${env}] passes TERM="${expected}" to an exec without one`, async () => {
      await launch({ tty: true, env });
      expect(await shell("echo $TERM")).to.equal(expected);
    });

  it("has the helper of health checks told from its own processes", async () => {
    const pid = await launch();
    const probe = runtime.probe("box", ["true"]);
    await probe.run(10_000);
    // The process that has started the check ends just after its answer.
    while ((await runtime.pids("box")).length > 2) await sleep(10);
    const shown = (await runtime.pids("box")).filter((other) => !isEnterProcess(other));
    probe.close();
    expect(shown).to.deep.equal([pid]);
  });

  describe("with a read-only bind mount", () => {
    before(() => {
      mkdirSync(join(dir, "source/sub"), { recursive: true });
      mount("tmpfs", join(dir, "source/sub"), "tmpfs", 0, "");
      writeFileSync(join(dir, "source/sub/file"), "visible");
    });
    after(() => umount(join(dir, "source/sub"), MNT_DETACH));
    const bind = (recursive?: string): Mount =>
      Mount.fromPartial({ type: "bind", source: join(dir, "source"), target: "/x", readOnly: true, recursive });

    it("can read a single file, and not write it", async () => {
      await launch({ mounts: [{ ...bind(), source: join(dir, "source/sub/file"), target: "/file" }] });
      expect(await shell("cat /file; touch /file && echo ' writable'")).to.equal("visible");
    });

    it("can have a new working directory in it", async () => {
      await launch({ mounts: [{ ...bind(), source: join(dir, "source/sub") }], cwd: "/x/new" });
      expect(await shell("pwd; touch a && echo writable")).to.equal("/x/new");
    });

    const TRY = "cat /x/sub/file; touch /x/a && echo ' top'; touch /x/sub/a && echo ' writable'";

    for (const [recursive, expected] of [
      [undefined, "visible"],
      ["readonly", "visible"],
      ["writable", "visible writable"],
      ["disabled", ""],
    ])
      it(`finds a submount "${expected}" with bind-recursive ${recursive}`, async () => {
        await launch({ mounts: [bind(recursive)] });
        expect(await shell(TRY)).to.equal(expected);
      });

    it("has no writable filesystem of the host below its root", async () => {
      const pid = await launch({ mounts: [{ ...bind(), source: "/" }] });
      const modes = readFileSync(`/proc/${pid}/mountinfo`, "utf8").matchAll(/^(?:\S+ ){4}\/x\/\S* (r[ow])/gm);
      expect([...new Set(modes.map(([, mode]) => mode))]).to.deep.equal(["ro"]);
    });

    it("can write to another mount below it, whose mount point did not exist", async () => {
      const outer = { ...bind(), source: join(dir, "source/sub") };
      await launch({ mounts: [outer, Mount.fromPartial({ type: "tmpfs", target: "/x/new" })] });
      expect(await shell("touch /x/new/a && ! touch /x/b && echo ok")).to.equal("ok");
    });

    it("can write to another mount below it, but not to a submount", async () => {
      mkdirSync(join(dir, "source/point"));
      await launch({ mounts: [bind(), Mount.fromPartial({ type: "tmpfs", target: "/x/point" })] });
      expect(await shell(`touch /x/point/a && ${TRY}`)).to.equal("visible");
    });
  });
});
