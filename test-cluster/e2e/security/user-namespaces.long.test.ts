// Containers with user namespaces on a real node. Much depends on the kernel, so `make verify-release` runs this too.
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, exec, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";
const LIMIT_MS = 30_000;

describe("user namespaces on a node", function () {
  this.timeout(900_000);
  let cluster: TestCluster;
  let local: string;
  const at = (words: string, ...args: string[]): string =>
    tsctl(cluster.node("node1"), ...words.split(" "), ...args).trim();
  const refusal = (words: string): string => refused(cluster, "node1", ...words.split(" "));
  const sh = (task: string, script: string): string => exec(cluster, task, "sh", "-ec", script).trim();
  const run = (flags: string, script: string): string => at(`run --rm ${flags} ${TOOLS} sh -ec`, script);
  const SHOW_ROOT = "awk '{ print $2 }' /proc/self/uid_map";
  const rootOf = (task: string): number => Number(sh(task, SHOW_ROOT));

  before(async () => {
    local = mkdtempSync(join(tmpdir(), "userns-"));
    writeFileSync(join(local, "key"), "first");
    cluster = await startCluster("tswuserns", 238, 1, 1);
    at("network create --attachable --ipv6 back");
    at(`secret create key ${local}/key`);
    at(`config create settings ${local}/key`);
    at(
      `run -d --name box --userns auto --init --ipc shareable --network back --cap-add NET_ADMIN -v data:/data ${TOOLS}`,
    );
  });
  after(async () => {
    rmSync(local, { recursive: true });
    await cluster.down();
  });

  it("runs nginx with a range for each replica, a health check, secrets and configs", () => {
    at(
      "service create --name web --userns auto --replicas 2 --network back -p 8080:80 --config settings",
      ...["--secret", "source=key,uid=33,gid=34,mode=0400,signal=SIGHUP", "--health-interval", "1s", "--health-cmd"],
      `${SHOW_ROOT} >>/tmp/checked && echo ok >/dev/stdout`,
      "localhost/web:1",
    );
    const roots = ["web.1", "web.2", "box"].map(rootOf);
    expect(new Set([0, ...roots]).size).to.equal(4);
    expect(
      sh("web.1", "head -1 /tmp/checked; stat -c %u:%g /tmp/checked /run/secrets/key /settings /etc/hosts /bin/"),
    ).to.equal(`${roots[0]}\n0:0\n33:34\n0:0\n0:0\n0:0`);
    expect(sh("box", "curl -4sS web; curl -6sS web")).to.match(/^\w+ 1 .*\n\w+ 1 /);
    expect(cluster.onHost("node1", "curl", "-sS", "--noproxy", "*", "127.0.0.1:8080")).to.match(/^\w+ 1 /);
  });

  it("gives root power over its own network and sysctls, but not over devices", () => {
    expect(sh("box", "busybox ping -c1 box; ip link set lo mtu 9000; cat /sys/class/net/lo/mtu")).to.match(/9000$/);
    const sysctls =
      "net.ipv4.ip_default_ttl=77 kernel.msgmax=7777 fs.mqueue.msg_max=17 kernel.domainname=example".split(" ");
    const names = sysctls.map((sysctl) => sysctl.split("=")[0]).join(" ");
    expect(run(`--userns auto --sysctl ${sysctls.join(" --sysctl ")}`, `sysctl -n ${names}`)).to.equal(
      "77\n7777\n17\nexample",
    );
    expect(refusal(`run --rm --userns auto --sysctl net.core.none=1 ${TOOLS}`)).to.contain("has no net.core.none");
    expect(refusal("exec box mknod /tmp/zero c 1 5")).to.contain("not permitted");
  });

  it("has terminals, /dev/stdout, tmpfs and mounted images", () => {
    const mounts = "--read-only --tmpfs /scratch --mount type=image,source=localhost/busybox:1,target=/image";
    const script = "touch /scratch/a /dev/shm/a; stat -c %u /scratch/a /image/etc >/dev/stdout";
    expect(run(`--userns auto -u 33 --network none ${mounts}`, script)).to.equal("33\n0");
    expect(run("--userns auto -t", "tty >/dev/stdout")).to.equal("/dev/pts/0");
    for (const user of [0, 33]) expect(at(`exec -t -u ${user} box sh -c`, "tty >/dev/stdout")).to.contain("/dev/pts/");
    expect(sh("box", "echo again >/dev/stdout")).to.equal("again");
    expect(refusal("exec -u 70000 box true")).to.contain("has no id 70000");
  });

  it("keeps the owners in volumes", () => {
    sh("box", "touch /data/root /data/www; chown 33:34 /data/www");
    for (const mode of ["auto", "host"])
      expect(run(`--userns ${mode} -v data:/data:ro -v filled:/etc`, "stat -c %u:%g /data/* /etc/passwd")).to.equal(
        "0:0\n33:34\n0:0",
      );
  });

  it("only reads a filesystem that can't be idmapped", () => {
    expect(run("--userns auto -v /proc/sys/fs:/other:ro", "stat -c %u /other")).to.equal("65534");
    expect(refusal(`run --rm --userns auto -v /proc/sys/fs:/other ${TOOLS} true`)).to.contain(
      "at /other does not support",
    );
  });

  it("copies, compares and commits files with the container's owners", () => {
    sh("box", "echo x >/tmp/own; chown 33:34 /tmp/own; echo >>/etc/passwd; rm /etc/group");
    at(`cp ${local} box:/tmp/copied`);
    at(`cp ${local}/key box:/data/`);
    at(`cp -a box:/tmp/own ${local}/own`);
    expect(statSync(join(local, "own"))).to.include({ uid: 33, gid: 34 });
    expect(at("diff box").split("\n")).to.include.members(["A /tmp/own", "C /etc/passwd", "D /etc/group"]);
    at("commit box localhost/committed:1");
    const show = "stat -c %u:%g /tmp/own /tmp/copied /tmp/copied/key /data/key";
    expect(at(`run --rm -v data:/data localhost/committed:1 ${show}`)).to.equal("33:34\n0:0\n0:0\n0:0");
    at("stop -t 0 box");
    at(`cp box:/tmp/own ${local}/stopped`);
    expect(readFileSync(join(local, "stopped"), "utf8")).to.equal("x\n");
    at("start box");
    expect(sh("box", show)).to.equal("33:34\n0:0\n0:0\n0:0");
  });

  it("continues after the agent was killed", async () => {
    const before = rootOf("web.1");
    cluster.onHost("node1", "kill", "-KILL", String(cluster.agentPid("node1")));
    await eventually("the agent has ended", LIMIT_MS, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1");
    await eventually("the same container answers", LIMIT_MS, () => rootOf("web.1") === before);
    writeFileSync(join(local, "key"), "second");
    at(`secret rotate key ${local}/key`);
    await eventually(
      "its user reads the new secret",
      LIMIT_MS,
      () => at("exec -u 33 web.1 cat /run/secrets/key") === "second",
    );
  });

  it("shares the user namespace together with other namespaces", () => {
    const root = String(rootOf("box"));
    for (const flag of ["--network", "--pid", "--ipc"]) expect(run(`${flag} container:box`, SHOW_ROOT)).to.equal(root);
    expect(at("debug web.1 -- sh -c", "stat -c %u $TARGET_ROOT/run/secrets/key")).to.equal("33");
  });

  it("applies the cluster's default to new containers only", () => {
    at(`service create --name plain ${TOOLS}`);
    at("cluster update --userns auto");
    at("service scale plain=2");
    expect(rootOf("plain.1")).to.equal(0);
    expect(rootOf("plain.2")).to.be.above(0);
    expect(run("--userns host --network host", SHOW_ROOT)).to.equal("0");
    expect(refusal(`run --network host ${TOOLS}`)).to.contain("(the cluster's default) can't use the network host");
  });

  it("leaves no temporary mounts", () => {
    const mounts = cluster.onHost("node1", "cat", `/proc/${cluster.agentPid("node1")}/mountinfo`);
    const points = mounts.split("\n").map((line) => line.split(" ")[4] ?? "");
    expect(points.filter((point) => point.endsWith("/merged"))).not.to.be.empty;
    expect(points.filter((point) => /userns\/stage-|netns-offers|userns-probe/.test(point))).to.deep.equal([]);
  });
});
