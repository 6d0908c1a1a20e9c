// Installs, upgrades and removes tswarm on a Debian with systemd. It takes several minutes,
// because the machine is emulated.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { writePackage } from "#tsctl/deb/write-package.ts";
import { type DebianMachine, startDebianMachine } from "./debian-machine.ts";
import { SUITES, type Suite } from "./debian-system.ts";

const testOn = (suite: Suite) => (): void => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-machine-"));
  let debFile: string;
  let machine: DebianMachine;

  const tsctl = (...args: string[]): string => {
    const env = { PATH: `${dir}:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") };
    const { status, stdout, stderr } = spawnSync(join(ROOT, "bin/tsctl"), args, { encoding: "utf8", env });
    expect(status, stderr).to.equal(0);
    return stdout + stderr;
  };
  const pidsOfSleep = (): string => machine.sh("pgrep -x sleep || true");

  before(async () => {
    debFile = await writePackage(ROOT, "amd64", dir);
    machine = await startDebianMachine(suite);
    writeFileSync(join(dir, "ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${machine.sshConfig} "$@"\n`, { mode: 0o755 });
  });
  after(async () => {
    await machine?.stop();
    rmSync(dir, { recursive: true, force: true });
  });

  it("installs the package and creates a cluster over SSH", () => {
    expect(tsctl("host", "add", "--package", debFile, "admin@machine")).to.match(
      /The agent is running.*Created a cluster/s,
    );
    expect(machine.sh("systemctl is-enabled tswarm-agent").trim()).to.equal("enabled");
    expect(tsctl("node", "ls")).to.contain("machine");
  });

  it("brings back a host that was removed, but keeps its data", () => {
    expect(tsctl("host", "remove", "--force", "admin@machine")).to.contain("tswarm was removed");
    expect(tsctl("host", "add", "admin@machine")).to.match(/The agent is running.*Created a cluster/s);
  });

  it("upgrades without stopping containers", async () => {
    const { images } = await ensureImages();
    tsctl("image", "load", "-i", images.find(({ name }) => name === "localhost/busybox:1")!.archive);
    tsctl("run", "-d", "--name", "job", "localhost/busybox:1", "sleep", "1000000");
    const before = pidsOfSleep();
    expect(before).not.to.equal("");
    const agent = machine.sh("systemctl show --property MainPID tswarm-agent");
    expect(tsctl("host", "add", "--package", debFile, "admin@machine")).to.contain("1 of 1 containers kept running");
    expect(machine.sh("systemctl show --property MainPID tswarm-agent")).not.to.equal(agent);
    expect(pidsOfSleep()).to.equal(before);
  });

  it("has the programs for volumes with other filesystems, and for registries", () => {
    const volume = "source=cache,target=/cache,volume-opt=type=tmpfs,volume-opt=device=tmpfs";
    tsctl("run", "-d", "--name", "cached", "--mount", volume, "localhost/busybox:1", "sleep", "1000000");
    expect(tsctl("exec", "cached", "grep", " /cache ", "/proc/mounts")).to.contain("tmpfs");
    expect(machine.sh("tsctl image pull 127.0.0.1:9/app:1 2>&1 || true")).to.contain("connection refused");
  });

  it("builds an image", () => {
    const context = mkdtempSync(join(dir, "context-"));
    writeFileSync(join(context, "Dockerfile"), "FROM localhost/busybox:1\nRUN echo built >/result\n");
    tsctl("build", "-t", "localhost/built:1", context);
    expect(tsctl("run", "--rm", "localhost/built:1", "cat", "/result")).to.equal("built\n");
  });

  it("removes the containers, networks and the package, and keeps the data until it is purged", () => {
    machine.sh("apt-get remove -q -y tswarm");
    expect(pidsOfSleep()).to.equal("");
    expect(machine.sh("nft list tables; ls /run | grep tswarm || true; ls /usr/lib | grep tswarm || true")).to.equal(
      "",
    );
    expect(machine.sh("ls /var/lib/tswarm")).to.contain("identity");
    // A folder that is still mounted on a volume keeps its files, and a volume may be mounted elsewhere.
    const volume = "/var/lib/tswarm/volumes/old";
    machine.sh(`mkdir -p ${volume}/data /srv/media /srv/old && touch /srv/media/film`);
    machine.sh(`mount --bind /srv/media ${volume}/data && mount --bind ${volume} /srv/old`);
    machine.sh("apt-get purge -q -y tswarm");
    expect(machine.sh("ls /srv/media").trim()).to.equal("film");
    expect(machine.sh("ls -d /var/lib/tswarm /etc/default/tswarm-agent 2>/dev/null || true")).to.equal("");
  });
};

for (const suite of SUITES) describe(`tswarm on Debian ${suite} with systemd`, testOn(suite));
