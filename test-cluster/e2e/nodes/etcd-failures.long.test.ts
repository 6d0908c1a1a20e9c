// One story of a cluster in etcd. Its containers run through all of it.
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, ROOT, refused } from "#test-cluster/e2e/fixture.ts";
import { DatastoreSite } from "#test-cluster/e2e/nodes/datastore-site.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

describe("failures of a cluster in etcd", () => {
  const site = new DatastoreSite("tswetcdlong", 27);
  const file = (name: string) => join(site.cluster.layout.dir, name);
  const refusal = (node: string, ...args: string[]) => refused(site.cluster, node, ...args);
  const address = (node: string) => `--advertise-addr=${site.cluster.node(node).ipv4}`;
  const stop = (node: string) => {
    for (const pid of [site.cluster.agentPid(node), site.cluster.managerPid(node)])
      if (pid !== 0) process.kill(pid, "SIGKILL");
  };
  const restart = (node: string) => {
    stop(node);
    return site.cluster.startAgent(node);
  };
  const unlock = (node: string, input: string) =>
    run(join(ROOT, "bin/tsctl"), ["--host", `unix:${site.cluster.node(node).socket}`, "cluster", "unlock"], {
      input,
      stdio: "pipe",
    });
  const statusSays = (node: string, text: string) =>
    eventually(`the status says: ${text}`, 10_000, () => site.at(node, "cluster", "status").includes(text));
  const recovered = async () => {
    await site.untilHealthy();
    await site.expectUndisturbed("node2");
  };

  before(async () => {
    await site.start(3, [`--quota-backend-bytes=${4 << 20}`]);
    await site.form();
  });
  after(() => site.cluster?.down());

  it("shares etcd with a cluster that has another prefix", async () => {
    const init = ["cluster", "init", "--trusted-network", address("node3"), ...site.etcd.flags];
    expect(refusal("node3", ...init)).to.include("--datastore-prefix");
    site.at("node3", ...init, "--datastore-prefix=/tswarm/other");
    expect(list(site.cluster, "node3", "service", "ls")).to.deep.equal([]);
    site.at("node3", "cluster", "leave", "--force");
    await recovered();
  });

  it("refuses a manager that can't reach etcd, and keeps no trace of it", async () => {
    const route = (verb: string) =>
      site.cluster.onHost("node3", "ip", "route", verb, "unreachable", site.etcd.members[0].ipv4);
    const token = site.at("node1", "cluster", "join-token", "--quiet", "manager").trim();
    route("add");
    const error = refusal(
      "node3",
      "cluster",
      "join",
      address("node3"),
      `--token=${token}`,
      site.cluster.node("node1").ipv4,
    );
    route("del");
    expect(error).to.include("Every manager must reach etcd");
    expect(list(site.cluster, "node1", "node", "ls")).to.have.length(2);
    await recovered();
  });

  it("continues with one manager of two, and the other one returns with an empty folder", async () => {
    stop("node1");
    await site.expectUndisturbed("node2");
    rmSync(join(site.cluster.node("node1").dir, "data/manager"), { recursive: true });
    await site.cluster.startAgent("node1");
    await recovered();
  });

  it("says why it refuses changes while etcd is away, also after a restart", async () => {
    await site.etcd.kill();
    await restart("node1");
    for (const node of ["node1", "node2"]) {
      await statusSays(node, "can't store changes: etcd is unavailable");
      expect(refusal(node, "service", "scale", "web=3")).to.include(`etcd is unavailable (${site.etcd.endpoints[0]}`);
    }
    expect(refusal("node2", "cluster", "recover", "--force-new-cluster", "--yes")).to.include("no log to recover");
    site.expectServing();
    await site.etcd.start();
    await recovered();
  });

  it("answers reads while etcd is full", async () => {
    const fits = () => site.etcd.ctl("put", "other", "x".repeat(120_000)).catch(() => false);
    await eventually("etcd is full", 20_000, async () => !(await fits()));
    const message = refusal("node1", "service", "scale", "web=3");
    expect(message).to.include("etcd is full");
    expect(list(site.cluster, "node2", "service", "ls")[0].Replicas).to.equal("2/2");
    await statusSays("node1", "etcdctl alarm disarm");
    await statusSays("node1", ", lease 3s");
    for (const [, command] of message.matchAll(/`etcdctl ([^`]+)`/g)) await site.etcd.ctl(...command.split(" "));
    await recovered();
  });

  it("passes new settings on to the other manager, unless they are wrong", async () => {
    const { ipv4 } = site.etcd.members[0];
    expect(refusal("node1", "cluster", "update", `--datastore=etcd://${ipv4}:1`)).to.include("refused");
    const issue = "req -x509 -key client.key -subj /CN=client -CA ca.pem -CAkey ca.key -days 2 -out short.pem";
    run("openssl", issue.split(" "), { cwd: site.etcd.dir });
    site.at("node1", "cluster", "update", `--datastore-cert=${site.etcd.dir}/short.pem`);
    await restart("node2");
    await statusSays("node2", "the certificate for etcd expires");
    await recovered();
  });

  it("follows etcd back to one of its snapshots", async () => {
    const [{ dir, name, ipv4 }] = site.etcd.members;
    await site.etcd.ctl("snapshot", "save", file("snapshot"));
    site.at("node1", "network", "create", "--driver=overlay", "later");
    await site.etcd.kill();
    rmSync(join(dir, "data"), { recursive: true });
    const peer = `https://${ipv4}:2380`;
    const member = [`--name=${name}`, `--initial-cluster=${name}=${peer}`, `--initial-advertise-peer-urls=${peer}`];
    await site.etcd.ctl("snapshot", "restore", file("snapshot"), `--data-dir=${dir}/data`, ...member);
    await site.etcd.start();
    await eventually("the earlier state", 15_000, () => !site.at("node1", "network", "ls").includes("later"));
    await recovered();
  });

  it("restores a backup in place when etcd has lost the data", async () => {
    site.at("node1", "cluster", "backup", file("backup"));
    await site.etcd.ctl("del", "--prefix", "/tswarm/@");
    await statusSays("node1", "LOST");
    const restore = ["cluster", "restore", "--in-place", file("backup"), ...site.etcd.flags];
    expect(refusal("node1", ...restore)).to.include("could continue as a second cluster");
    site.at("node1", ...restore, "--force-new-cluster");
    site.at("node1", "node", "promote", "node2");
    await recovered();
  });

  it("locks its managers, and one that has missed a rotation catches up", async () => {
    writeFileSync(file("token"), site.at("node1", "cluster", "join-token", "--quiet", "manager"));
    site.at("node1", "cluster", "update", "--autolock");
    const former = site.at("node1", "cluster", "unlock-key", "--quiet");
    const identity = join(site.cluster.node("node2").dir, "data/identity/identity.json");
    await eventually(
      "node2 has locked its files",
      5_000,
      () => !readFileSync(identity, "utf8").includes("PRIVATE KEY"),
    );
    await restart("node2");
    expect(refusal("node2", "service", "ls")).to.include("locked");
    await site.expectUndisturbed("node1");
    writeFileSync(file("key"), site.at("node1", "cluster", "unlock-key", "--quiet", "--rotate"));
    unlock("node2", former);
    await recovered();
  });

  it("continues on an empty host with only the unlock key, after all managers are lost", async () => {
    const restore = (key: string) => [
      "cluster",
      "restore",
      address("node3"),
      ...site.etcd.flags,
      `--key-file=${file(key)}`,
    ];
    expect(refusal("node3", ...restore("key"))).to.include("is still running");
    for (const node of ["node1", "node2"]) stop(node);
    expect(refusal("node3", ...restore("token"))).to.include("does not open the data");
    await eventually(
      "the leases expire",
      5_000,
      async () => (await site.etcd.ctl("get", "--prefix", "/tswarm/@live/member")) === "",
    );
    expect(site.at("node3", ...restore("key"))).to.include("1 services");
    await site.expectUndisturbed("node3");
    await site.cluster.startAgent("node1");
    unlock("node1", readFileSync(file("key"), "utf8"));
    await statusSays("node1", "this manager was removed");
  });
});
