// `tsctl cluster upgrade` with real SSH servers, apt and dpkg: from the package of 0.4.0 to that of the working tree, on
// three managers with autolock and a worker, while clients send requests.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { type HttpResult, startHttpClient } from "#test-cluster/e2e/http-client.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { buildCommit, RELEASE_0_4 } from "#test-cluster/release/upgrade/builds.ts";
import { ASK_BY_NAME } from "#test-cluster/release/upgrade/workload.ts";
import type { DebianHost } from "./debian-host.ts";
import { makeUpgradedHost, packageOf } from "./upgraded-host.ts";

const NAME = "tswrollout";
const NUMBER = 150;
const PUBLISHED = 8080;
const PAUSE_MS = 250;

type Run = {
  /** The output so far. */
  readonly text: () => string;
  readonly kill: () => void;
  readonly ended: Promise<{ readonly code: number | null; readonly text: string }>;
};

describe("tsctl cluster upgrade", () => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-upgrade-"));
  let cluster: TestCluster;
  let hosts: DebianHost[];
  let old: ReturnType<typeof packageOf>;
  let current: ReturnType<typeof packageOf>;

  /** Starts `tsctl` on a machine that is not a node. */
  const start = (...args: string[]): Run => {
    const env = { PATH: `${dir}/bin:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") };
    const command = ["netns", "exec", cluster.layout.switchNetns, join(ROOT, "bin/tsctl"), ...args];
    const child = spawn("ip", command, { cwd: dir, env, detached: true, stdio: ["ignore", "pipe", "pipe"] });
    let text = "";
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (data: Buffer) => {
        text += data;
      });
    // Its `ssh` processes are in its process group.
    const kill = (): void => void process.kill(-child.pid!, "SIGKILL");
    return { text: () => text, kill, ended: once(child, "close").then(([code]) => ({ code, text })) };
  };
  const run = async (expected: number, ...args: string[]): Promise<string> => {
    const { code, text } = await start(...args).ended;
    expect(code, text).to.equal(expected);
    return text;
  };
  const tsctl = (...args: string[]): Promise<string> => run(0, ...args);
  const versions = async (): Promise<string[]> =>
    (await tsctl("node", "ls", "--format", "{{.EngineVersion}}")).trim().split("\n");
  const agentStarts = (): number[] => hosts.map(({ sh }) => Number(sh("wc -l </run/starts")));
  const backups = (): string[] => readdirSync(dir).filter((name) => name.endsWith(".backup"));

  before(async () => {
    old = packageOf(buildCommit(RELEASE_0_4).root);
    current = packageOf(ROOT);
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 4 });
    const { nodes, switchNetns } = cluster.layout;
    execFileSync("ip", ["-n", switchNetns, "addr", "add", `192.168.${NUMBER}.250/24`, "dev", "br0"]);
    execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", join(dir, "key")]);
    const config = `IdentityFile ${dir}/key\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n`;
    writeFileSync(join(dir, "ssh_config"), `Host worker\nHostName ${nodes[3]!.ipv4}\nHost *\nUser root\n${config}`);
    mkdirSync(join(dir, "bin"));
    writeFileSync(join(dir, "bin/ssh"), `#!/bin/sh\nexec /usr/bin/ssh -F ${dir}/ssh_config "$@"\n`, { mode: 0o755 });
    hosts = nodes.map((node) => makeUpgradedHost(cluster, node, join(dir, "key.pub")));

    const add = (...args: string[]): Promise<string> => tsctl("host", "add", "--package", old.path, ...args);
    await add("--trusted-network", "--data-path-port", "7789", nodes[0]!.ipv4);
    // On a busy machine, an agent may take longer to restart than the default allows.
    await tsctl("cluster", "update", "--dispatcher-heartbeat", "30s");
    for (const { ipv4 } of nodes.slice(1, 3)) await add("--role", "manager", ipv4);
    await add("worker");
    // This node stands for those that were not added by `host add`.
    await tsctl("node", "update", "--label-rm", "tswarm.ssh", "node3");
    await tsctl("image", "load", "-i", (await usualArchives()).find((path) => path.endsWith("web-1.tar"))!);
    await tsctl("network", "create", "--driver", "overlay", "net");
    const web = ["--mode", "global", "--network", "net", "--publish", `${PUBLISHED}:80`, "localhost/web:1"];
    await tsctl("service", "create", "--name", "web", ...web);
  });
  after(async () => {
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  it("refuses a wrong host, a truncated package and an unprotected backup, and changes nothing", async () => {
    expect(await tsctl("cluster", "status")).to.match(/Data path port: +7789/);
    const wrongHost = await run(1, "cluster", "upgrade", "--ssh", "node2=worker");
    expect(wrongHost).to.match(/node2: worker \(node4\) is the node \w+, but \w+ was expected/);
    execFileSync("sh", ["-c", 'head -c 1000000 "$0" >"$1"', current.path, join(dir, "part.deb")]);
    expect(await run(1, "cluster", "upgrade", "--package", "part.deb")).to.contain("part.deb is incomplete");
    await tsctl("secret", "create", "password", join(dir, "key.pub"));
    expect(await run(1, "cluster", "upgrade")).to.match(/Add --tunnel .* UDP port 7793, or --trusted-network/);
    expect(await run(1, "cluster", "upgrade", "--tunnel", "--accept-changes")).to.contain("the cluster has secrets");
    for (const flags of [
      ["--key-file", "missing/key"],
      ["--key-file", "backup.key", "--backup-dir", "missing"],
    ]) {
      const text = await run(1, "cluster", "upgrade", "--tunnel", "--accept-changes", "--dry-run", ...flags);
      expect(text, text).to.contain("missing/");
    }
    const plan = await tsctl(
      "cluster",
      "upgrade",
      "--tunnel",
      "--accept-changes",
      "--dry-run",
      "--key-file",
      "backup.key",
    );
    expect(plan).to.match(/node4 +worker +0\.4\.0\S* +worker\n(.* manager .*\n){2}.* leader /);
    expect([backups(), existsSync(join(dir, "backup.key"))]).to.deep.equal([[], false]);
    expect(agentStarts()).to.deep.equal([1, 1, 1, 1]);
  });

  it("goes back while other nodes are behind, after `host add` has upgraded and unlocked a manager", async () => {
    await tsctl("cluster", "update", "--autolock=true");
    const containers = liveContainers(cluster);
    await tsctl("host", "add", cluster.node("node2").ipv4);
    await eventually("the manager is back", 30_000, async () => (await versions())[1] === current.version);
    expect(await run(1, "cluster", "upgrade", "--package", old.path)).to.contain("--allow-downgrade");
    const back = ["--package", old.path, "--allow-downgrade"];
    await tsctl("image", "load", "-i", (await usualArchives()).find((path) => path.endsWith("busybox-1.tar"))!);
    const notes = ["--constraint", "node.hostname==node2", "--stop-grace-period", "1s", "localhost/busybox:1"];
    const write = ["sh", "-c", "echo start >>/notes/starts; wc -l </notes/starts; exec sleep 3600"];
    await tsctl("service", "create", "--name", "notes", "--mount", "type=volume,target=/notes", ...notes, ...write);
    const untilStart = (number) =>
      eventually(`start ${number} finds the earlier ones`, 30_000, async () =>
        (await tsctl("service", "logs", "--raw", "notes")).split("\n").includes(String(number)),
      );
    await untilStart(1);
    const refusal = "tsctl volume clone --node NODE notes.1.notes NAME";
    expect(await run(1, "cluster", "upgrade", ...back)).to.contain(refusal);
    expect(await run(1, "host", "add", ...back, cluster.node("node2").ipv4)).to.contain(refusal);
    await tsctl("service", "scale", "notes=0");
    await tsctl("volume", "clone", "--node", "node2", "notes.1.notes", "notes");
    await tsctl("service", "update", "--mount-add", "type=volume,source=notes,target=/notes", "--replicas=1", "notes");
    await tsctl("volume", "rm", "notes.1.notes");
    await tsctl("cluster", "upgrade", ...back, "--monitor", "0s");
    await tsctl("service", "update", "--force", "notes");
    await untilStart(3);
    await tsctl("service", "rm", "notes");
    await eventually("its container has ended", 30_000, () => liveContainers(cluster).length === containers.length);
    expect(await versions()).to.deep.equal(hosts.map(() => old.version));
    expect(agentStarts()).to.deep.equal([1, 3, 1, 1]);
    expect(liveContainers(cluster)).to.deep.equal(containers);
    for (const name of backups()) rmSync(join(dir, name));
  });

  it("upgrades all hosts across a crash of tsctl, and loses no container and no request", async () => {
    mkdirSync(join(dir, "asker"));
    writeFileSync(join(dir, "asker/Dockerfile"), "FROM localhost/busybox:1\nVOLUME /notes\n");
    await tsctl("build", "-t", "localhost/asker:1", "asker");
    const asker = ["--mode", "global", "--network", "net", "localhost/asker:1", "sh", "-c", ASK_BY_NAME];
    await tsctl("service", "create", "--name", "asker", ...asker);
    expect(await run(1, "cluster", "upgrade", "--tunnel")).to.match(
      /\n {2}asker +\/notes\n.*tmpfs.*add --accept-changes/s,
    );
    const containers = liveContainers(cluster);
    expect(containers).to.have.length(8);
    const vip = JSON.parse(await tsctl("service", "inspect", "web"))[0].vips[0].ipv4.split("/")[0];
    const clients = [await startHttpClient(`/proc/${containers[0]!.pid}/ns/net`, vip, 80, PAUSE_MS)];
    const results: HttpResult[] = [];
    try {
      const laptop = `/run/netns/${cluster.layout.switchNetns}`;
      for (const { ipv4 } of cluster.layout.nodes)
        clients.push(await startHttpClient(laptop, ipv4, PUBLISHED, PAUSE_MS));

      hosts[3]!.sh("nft 'table inet test { chain test { type filter hook input priority 0; udp dport 7793 drop; }; }'");
      expect(await run(1, "cluster", "upgrade", "--tunnel", "--accept-changes")).to.match(
        /node4 gets no answer .* UDP port 7793/,
      );
      hosts[3]!.sh("nft delete table inet test");
      expect(await versions()).to.deep.equal(hosts.map(() => old.version));
      expect(await tsctl("net", "tunnels")).to.contain("No node has a tunnel");
      for (const name of backups()) rmSync(join(dir, name));

      const inManagers = (name: string): string[] =>
        cluster.layout.nodes.slice(0, 3).map((node) => join(node.dir, "data", name));
      for (const path of inManagers("hold")) writeFileSync(path, "");
      const first = start("cluster", "upgrade", "--tunnel", "--accept-changes");
      const installing = eventually("a manager installs the package", 90_000, () =>
        inManagers("held").some(existsSync),
      );
      expect(await Promise.race([installing, first.ended])).to.equal(true);
      expect(await run(1, "cluster", "upgrade")).to.contain("another upgrade is running");
      first.kill();
      await first.ended;
      expect(await versions()).to.have.members([current.version, old.version, old.version, old.version]);

      // The manager has to complete the installation and to unlock itself, while the next command waits for it.
      const second = start("cluster", "upgrade");
      await eventually("the command waits", 30_000, () => second.text().includes("Waiting for an installation"));
      for (const path of inManagers("hold")) rmSync(path);
      const { code, text } = await second.ended;
      expect(code, text).to.equal(0);
      expect(text).to.match(/\[3\/4\].*\[4\/4\] node\d \(leader\)/s);
    } finally {
      for (const client of clients) results.push(await client.stop());
    }
    expect(await versions()).to.deep.equal(hosts.map(() => current.version));
    expect(agentStarts()).to.deep.equal([2, 4, 2, 2]);
    expect(liveContainers(cluster)).to.deep.equal(containers);
    expect(results.flatMap(({ failed }) => failed)).to.deep.equal([]);
    expect(results.map(({ servers }) => servers.length)).to.deep.equal([4, 4, 4, 4, 4]);
    const byName = (await tsctl("service", "logs", "--raw", "asker")).trim().split("\n");
    expect(byName).to.have.length.above(40);
    expect(byName.filter((line) => !line.endsWith(" 0"))).to.deep.equal([]);
    await tsctl("service", "rm", "asker");
    await eventually("the clients have ended", 30_000, () => liveContainers(cluster).length === 4);
    for (const { sh } of hosts) expect(sh("ls /var/cache")).not.to.contain(".deb");

    expect(backups()).to.have.length(2);
    const verify = ["cluster", "backup", "--verify", join(dir, backups()[0]!)];
    const input = await tsctl("cluster", "unlock-key", "-q");
    expect(execFileSync(join(ROOT, "bin/tsctl"), verify, { input, encoding: "utf8" })).to.contain("2 services");
  });

  it("has nothing to do afterwards, and refuses to go back", async () => {
    expect(await tsctl("cluster", "upgrade")).to.equal(`All nodes have version ${current.version}.\n`);
    const back = ["--package", old.path, "--allow-downgrade"];
    const refusal = "all nodes have been upgraded";
    expect(await run(1, "cluster", "upgrade", ...back)).to.contain(refusal);
    expect(await run(1, "host", "add", ...back, "worker")).to.contain(refusal);
    expect(hosts[0]!.sh(`! sh ${ROOT}/deploy/install.sh ${old.path} 2>&1`)).to.contain(refusal);
    expect(agentStarts()).to.deep.equal([2, 4, 2, 2]);
  });

  it("has left tunnels, which `host add` brings back for one node without restarting a container", async () => {
    const containers = liveContainers(cluster);
    expect(await tsctl("net", "tunnels", "--format", "{{.Path}}")).to.equal("direct\n".repeat(12));
    expect(await run(1, "host", "add", "--trusted-network", "worker")).to.contain("cluster update --trusted-network");
    await tsctl("cluster", "update", "--trusted-network");
    expect(await tsctl("host", "add", "--tunnel", "worker")).to.contain("Preparing node1 for tunnels");
    expect(await tsctl("net", "tunnels", "--node", "node4", "--format", "{{.Path}}")).to.equal("direct\n".repeat(3));
    expect(liveContainers(cluster)).to.deep.equal(containers);
  });
});
