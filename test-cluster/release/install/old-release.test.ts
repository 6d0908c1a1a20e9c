// A host with the package of 0.3.0 refuses that of the working tree, until its agent is stopped.
import { spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { buildCommit, RELEASE_0_3 } from "#test-cluster/release/upgrade/builds.ts";
import { type DebianHost, makeLaptop } from "./debian-host.ts";
import { makeUpgradedHost, packageOf } from "./upgraded-host.ts";

const NAME = "tswoldhost";
const NUMBER = 150;
const ADDRESS = `192.168.${NUMBER}.1`;
const WAYS = /Upgrade to 0\.4\.0 first.*stop the agents of all hosts/s;

describe("the package on a host of 0.3.0", () => {
  const dir = mkdtempSync(join(tmpdir(), "tswarm-old-release-"));
  let cluster: TestCluster;
  let host: DebianHost;
  let old: ReturnType<typeof packageOf>;
  let current: ReturnType<typeof packageOf>;
  let containers: ReturnType<typeof liveContainers>;

  const installed = (): string => host.sh(`dpkg-query --show --showformat '\${db:Status-Status} \${Version}' tswarm`);
  const agentStarts = (): number => Number(host.sh("wc -l </run/starts"));
  const installer = (path: string): string => `sh ${ROOT}/deploy/install.sh ${path} 2>&1`;

  before(async () => {
    const { root } = buildCommit(RELEASE_0_3);
    old = packageOf(root);
    current = packageOf(ROOT);
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 1 });
    makeLaptop(cluster, `192.168.${NUMBER}.250`, dir);
    host = makeUpgradedHost(cluster, cluster.node("node1"), join(dir, "key.pub"));
    host.sh(`sh ${root}/deploy/install.sh --init --advertise-addr ${ADDRESS} ${old.path}`);
    host.sh(`tsctl image load -i ${(await usualArchives()).find((path) => path.endsWith("web-1.tar"))}`);
    host.sh("tsctl service create -q --name web localhost/web:1");
    containers = liveContainers(cluster);
  });
  after(async () => {
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  it("is refused by tsctl and by install.sh, which change nothing", () => {
    const env = { PATH: `${dir}/bin:${process.env.PATH}`, TSWARM_CONFIG: join(dir, "config.json") };
    const tsctl = ["netns", "exec", cluster.layout.switchNetns, join(ROOT, "bin/tsctl"), "--host", `ssh://${ADDRESS}`];
    const files = readdirSync(dir);
    for (const line of ["cluster upgrade", `host add ${ADDRESS}`]) {
      const { status, stderr } = spawnSync("ip", [...tsctl, ...line.split(" ")], { cwd: dir, env, encoding: "utf8" });
      expect(stderr, line).to.match(WAYS);
      expect(status).to.equal(1);
    }
    expect(host.sh(`! ${installer(current.path)}`)).to.match(WAYS);
    expect([installed(), agentStarts(), readdirSync(dir)]).to.deep.equal([`installed ${old.version}`, 1, files]);
  });

  it("refuses dpkg, which leaves the old package", async () => {
    expect(host.sh(`! dpkg --install ${current.path} 2>&1`)).to.match(WAYS);
    expect(installed()).to.equal(`installed ${old.version}`);
    await eventually("the old agent answers", 30_000, () => host.sh("tsctl node ls").includes(old.version));
  });

  it("is installed while the agent is stopped, and keeps the service and its container", async () => {
    host.sh("systemctl stop tswarm-agent");
    expect(host.sh(installer(current.path))).to.contain("The agent is running");
    await eventually("the new agent answers", 30_000, () => host.sh("tsctl node ls").includes(current.version));
    expect(host.sh("tsctl service ls --format '{{.Name}} {{.Replicas}}'")).to.equal("web 1/1\n");
    expect(containers).to.have.length(1);
    expect(liveContainers(cluster)).to.deep.equal(containers);
  });

  it("does not go back", () => {
    expect(host.sh(`! ${installer(old.path)}`)).to.contain("is older than 0.4.0");
    expect(installed()).to.equal(`installed ${current.version}`);
  });
});
