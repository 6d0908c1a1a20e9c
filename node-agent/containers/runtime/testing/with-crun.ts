// For tests with real containers: creates a busybox root filesystem, and runs the tests where crun works.
import { spawnSync } from "node:child_process";
import { copyFileSync, existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect } from "chai";

const root = fileURLToPath(new URL("../../../..", import.meta.url));
/**
 * On a host with both cgroup versions, crun only works in a mount namespace without the v2 hierarchy. A running Node
 * process can't move into a new mount namespace, so the tests need a launcher.
 */
export const needsLauncher = existsSync("/sys/fs/cgroup/unified/cgroup.procs");

/**
 * Declares the suite when crun works in this process. Otherwise declares one test that runs the test file `self` (an
 * absolute path) in a suitable mount namespace.
 */
export const describeWithCrun = (title: string, self: string, suite: () => void): void => {
  if (!needsLauncher) {
    describe(title, suite);
    return;
  }
  describe(`${title} (in a mount namespace without the second cgroup hierarchy)`, function () {
    // Each test of the file has a limit of its own.
    this.timeout(0);
    it("passes its tests", () => {
      const mocha = [process.execPath, "node_modules/mocha/bin/mocha.js", self];
      const { status, stdout, stderr } = spawnSync("bin/tswarm-private-mounts", mocha, { cwd: root, encoding: "utf8" });
      // Without the summary, whose numbers `.ci/run` would count.
      const [failures = ""] = stdout.split(/^ *\d+ passing/m);
      expect(status, `${failures.replace(/^[\s.!]*FAILED at \S+ /, "")}${stderr}`).to.equal(0);
      expect(stdout).to.match(/[1-9]\d* passing/);
    });
  });
};

/**
 * The control groups below this path, which may contain *, one per line. `find` also fails if control groups of other programs
 * disappear while it looks.
 */
export const findCgroups = (path: string): string =>
  spawnSync("find", ["/sys/fs/cgroup", "-path", path, "-type", "d"], { encoding: "utf8" }).stdout;

const COMMANDS =
  "sh sleep echo cat id env ls hostname stty touch head tail yes dd grep mkdir mknod kill seq tr true wc".split(" ");

/** Creates a root filesystem with busybox and the users "root" and "web" in `dir`, and returns `dir`. */
export const makeRootfs = (dir: string): string => {
  for (const name of ["bin", "etc", "tmp", "proc", "sys", "dev"]) mkdirSync(join(dir, name), { recursive: true });
  copyFileSync("/bin/busybox", join(dir, "bin/busybox"));
  for (const name of COMMANDS) symlinkSync("busybox", join(dir, "bin", name));
  writeFileSync(join(dir, "etc/passwd"), "root:x:0:0::/root:/bin/sh\nweb:x:33:34::/srv:/bin/sh\n");
  writeFileSync(join(dir, "etc/group"), "root:x:0:\nweb:x:34:\nlogs:x:50:web,other\n");
  return dir;
};
