// Follows docs/tutorial.md as a user without a checkout: on Debian 13 with systemd, Debian's Node.js and 1 GB of memory.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { isAsShown, stepsOf } from "#test-cluster/e2e/tutorial-page.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";

describe("the tutorial on a machine of its own", () => {
  let dir: string;
  let machine: DebianMachine;

  const asUser = (script) => {
    try {
      return run("ssh", ["-F", machine.sshConfig, "admin@machine", `exec 2>&1; set -e\n${script}`]);
    } catch (cause) {
      throw new Error(`${script}\nfailed:\n${cause.stdout}`, { cause });
    }
  };
  const follow = ({ script, shown = "" }) => {
    const printed = asUser(`tsctl() { sudo tsctl "$@"; }; mkdir -p hello; cd hello\n${script}`);
    return expect(isAsShown(shown, printed.replaceAll(" machine ", " node1 ")), `${script}\n${printed}`).to.equal(true);
  };

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-tutorial-"));
    // The machine can't reach a registry, so npm runs here.
    const tarball = join(dir, run("npm", ["pack", "--silent", "--pack-destination", dir], { cwd: ROOT }).trim());
    run("npm", ["install", "--prefer-offline", "--global", "--prefix", dir, tarball]);
    machine = await startDebianMachine("trixie", { additions: { name: "nodejs", packages: ["nodejs", "curl"] } });
    const copy = (from, files, to) =>
      run("sh", ["-c", `tar -C ${from} -c ${files} | ssh -F ${machine.sshConfig} root@machine tar -C ${to} -x`]);
    copy(dir, "bin lib", "/usr/local");
    copy("/bin", "busybox", "/bin");
  });
  after(async () => {
    await machine?.stop();
    rmSync(dir, { recursive: true, force: true });
  });

  it("makes the machine a node", async () => {
    asUser("tsctl host init");
    // In a starved machine, the agent may just be opening its session again.
    await eventually("the node is active", 120_000, () =>
      expect(asUser("sudo tsctl info --format '{{.state}}'").trim()).to.equal("active"),
    );
  });

  const steps = stepsOf(readFileSync(join(ROOT, "docs/tutorial.md"), "utf8"));

  it("prints what the page shows", async () => {
    for (const step of steps.slice(0, -1))
      if (step.script.startsWith("curl")) await eventually(step.script, 30_000, () => Boolean(follow(step)));
      else follow(step);
  });

  it("keeps the containers when the installation is repeated", () => {
    const containers = machine.sh("pgrep -x conmon");
    expect(asUser("tsctl host init")).to.contain("already in a cluster");
    expect(machine.sh("pgrep -x conmon")).to.equal(containers);
  });

  it("cleans up", () => {
    follow(steps.at(-1));
    asUser("sudo apt-get purge -q -y tswarm");
    expect(machine.sh("nft list tables; pgrep -x conmon; ls /var/lib | grep tswarm || true")).to.equal("");
  });
});
