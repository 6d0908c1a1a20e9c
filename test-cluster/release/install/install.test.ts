// The Debian package on two hosts, and the commands that reach them over SSH. Installation on hosts with systemd is
// tested in machine.test.ts.
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { OWN_ARCHITECTURE } from "#tsctl/deb/architectures.ts";
import { type DebianHost, makeDebianHost, makeLaptop } from "./debian-host.ts";

const NUMBER = 82;
const ADDRESS = [1, 2].map((host) => `192.168.${NUMBER}.${host}`);
const VERSION = readFileSync(join(ROOT, "dist/version"), "utf8").trim();
/** Doesn't rebuild the index of this machine's manual pages. */
const INSTALL = `dpkg --no-triggers --force-unsafe-io --install ${ROOT}/build/tswarm_${VERSION}_${OWN_ARCHITECTURE}.deb`;
const LAPTOP = `192.168.${NUMBER}.250`;

describe("the Debian package and hosts over SSH", () => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-install-"));
  let cluster: TestCluster;
  let hosts: DebianHost[];

  /** Runs `tsctl` on a machine that is not a node, with a user's configuration of its own. */
  const tsctl = (...args: string[]): { readonly code: number | null; readonly text: string } => {
    const { status, stdout, stderr } = spawnSync(
      "ip",
      ["netns", "exec", cluster.layout.switchNetns, join(ROOT, "bin/tsctl"), ...args],
      {
        encoding: "utf8",
        timeout: 250_000,
        env: { PATH: `${dir}/bin:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") },
      },
    );
    return { code: status, text: stdout + stderr };
  };

  before(async () => {
    execFileSync(process.execPath, [join(ROOT, "scripts/deb.ts")]);
    await findCluster("install")?.down();
    cluster = await createCluster({ name: "install", number: NUMBER, nodes: 2 });
    makeLaptop(cluster, LAPTOP, dir);
    hosts = cluster.layout.nodes.map(({ name }) => makeDebianHost(cluster, name, join(dir, "key.pub")));
  });
  after(async () => {
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  it("installs programs, manual pages, completion and a systemd unit", () => {
    for (const host of hosts) host.sh(INSTALL);
    const { sh } = hosts[0]!;
    expect(sh("tsctl --version").trim()).to.equal(VERSION);
    expect(sh("tswarm-agent --help")).to.contain("Usage: tswarm-agent");
    expect(sh("man --warnings tsctl-service-create 2>&1")).to.match(/SYNOPSIS\s+tsctl service create.*--replicas <n>/s);
    expect(sh("man --warnings tswarm-agent 2>&1")).to.contain("--data-dir");
    const complete = 'COMP_WORDS=(tsctl serv); COMP_CWORD=1; _tsctl; echo "$COMPREPLY"';
    expect(sh(`bash -c '. /usr/share/bash-completion/completions/tsctl; ${complete}'`).trim()).to.equal("service");
    expect(sh("ls /etc/systemd/system/multi-user.target.wants")).to.contain("tswarm-agent.service");
    expect(sh("ls /usr/share/doc/tswarm/docs/reference")).to.contain("stack-files.md");
    expect(sh("dpkg --verify tswarm")).to.equal("");
  });

  it("refuses a host without systemd, and a file that is not the package", () => {
    const install = (file: string) => hosts[0]!.sh(`sh ${ROOT}/deploy/install.sh ${file} 2>&1 || true`);
    expect(install("")).to.contain("systemd is not running");
    expect(install("/etc/hostname")).to.contain("/etc/hostname is not a Debian package");
  });

  it("says why a host can't be reached", () => {
    expect(tsctl("--host", `ssh://root@${ADDRESS[0]}:23`, "node", "ls").text).to.match(/Connection refused.*--host/s);
    const noAgent = tsctl("--host", `ssh://root@${ADDRESS[0]}`, "node", "ls");
    expect(noAgent.text).to.contain("the socket does not exist");
    expect(noAgent.code).to.equal(1);
  });

  it("creates a cluster on the first host, and adds the second one", async () => {
    for (const host of hosts) host.startAgent();
    for (const { sh } of hosts) await eventually("the agent answers", 30_000, () => sh("tsctl info") !== "");
    expect(tsctl("host", "add", `root@${ADDRESS[0]}`).text).to.contain("Created a cluster");
    expect(tsctl("context").text).to.contain(`ssh://root@${ADDRESS[0]}`);

    // A firewall that drops VXLAN in one direction.
    const { sh } = hosts[1]!;
    sh("nft 'table inet firewall { chain input { type filter hook input priority 0; udp dport 4789 drop; }; }'");
    const added = tsctl("host", "add", "--role", "manager", ADDRESS[1]!);
    expect(added.text).to.contain("joined the cluster as a manager");
    expect(added.text).to.match(/firewall of node2 drops the packets of overlays.*iifname "tswg0" accept/s);
    expect(added.code).to.equal(1);
    sh("nft delete table inet firewall");
    expect(tsctl("host", "add", "--role", "manager", ADDRESS[1]!).code).to.equal(0);
    expect(tsctl("node", "ls", "-q").text.trim().split("\n")).to.have.length(2);
  });

  it("removes a host from the cluster and uninstalls the package", () => {
    expect(tsctl("host", "remove", ADDRESS[0]!).text).to.contain("tsctl connects to the cluster through");
    const removed = tsctl("host", "remove", ADDRESS[1]!);
    expect(removed.text).to.match(/left the cluster.*tswarm was removed/s);
    expect(tsctl("node", "ls", "-q").text.trim().split("\n")).to.have.length(1);
    expect(hosts[1]!.sh("ls -d /usr/lib/tswarm /usr/bin/tsctl /run/tswarm-mounts 2>/dev/null || true")).to.equal("");
  });

  it("does not join a host that can't connect to the managers", () => {
    const { sh } = hosts[1]!;
    sh(INSTALL);
    hosts[0]!.sh(
      "nft 'table inet firewall { chain input { type filter hook input priority 0; tcp dport 2377 drop; }; }'",
    );
    const blocked = tsctl("host", "add", ADDRESS[1]!);
    expect(blocked.text).to.contain(`can't connect to the managers at ${ADDRESS[0]}:2377`);
    expect(blocked.code).to.equal(1);
  });

  it("asks before it removes the last host, and forgets the context", () => {
    hosts[0]!.sh("nft delete table inet firewall");
    expect(tsctl("host", "remove", `root@${ADDRESS[0]}`).text).to.match(/last node.*nothing was removed/s);
    expect(tsctl("host", "remove", "--force", `root@${ADDRESS[0]}`).text).to.contain("tswarm was removed");
    expect(tsctl("context").text).to.contain("default socket");
  });
});
