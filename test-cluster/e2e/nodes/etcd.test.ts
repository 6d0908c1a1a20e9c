// Creates a cluster in etcd, and moves it out and back in.
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, refused } from "#test-cluster/e2e/fixture.ts";
import { DatastoreSite } from "#test-cluster/e2e/nodes/datastore-site.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";

describe("a cluster in etcd", () => {
  const site = new DatastoreSite("tswetcd", 25);
  const init = (...flags: string[]) =>
    refused(site.cluster, "node1", "cluster", "init", "--advertise-addr", site.cluster.node("node1").ipv4, ...flags);
  const backUp = () => {
    const file = join(site.cluster.layout.dir, "backup");
    site.at("node1", "cluster", "backup", file);
    return file;
  };

  before(() => site.start(2));
  after(() => site.cluster?.down());

  it("leaves nothing behind if etcd refuses it, or if the manager can't start", async () => {
    const { cluster, etcd } = site;
    expect(init(...etcd.flags.slice(0, 2)))
      .to.include(etcd.endpoints[0])
      .and.include("--datastore-cert");
    const squatter = startInNode(cluster.node("node1"), ["busybox", "nc", "-l", "-p", "2377"], "nc.log");
    await eventually("the port is taken", 5_000, () => cluster.onHost("node1", "ss", "-ltn").includes(":2377"));
    expect(init(...etcd.flags)).to.include("2377");
    process.kill(squatter);
    expect(await etcd.ctl("get", "--prefix", "--keys-only", "")).to.equal("");
    expect(existsSync(join(cluster.node("node1").dir, "data/manager"))).to.equal(false);
  });

  it("gives its settings to a manager that joins, which shows the members of etcd", async () => {
    await site.form();
    expect(site.at("node2", "cluster", "status")).to.match(/2 of 2 managers use etcd.*\netcd1 +\S+ +Leader +3\./s);
    expect(site.at("node2", "cluster", "status", "--format", "json")).not.to.match(/BEGIN .*KEY/);
  });

  it("refuses to move while it has another manager, or to a prefix in use", () => {
    const restore = ["cluster", "restore", "--in-place", backUp()];
    expect(refused(site.cluster, "node1", ...restore)).to.include("tsctl node demote");
    expect(refused(site.cluster, "node1", ...restore, ...site.etcd.flags)).to.include("already has the data");
  });

  for (const isInEtcd of [false, true])
    it(`moves ${isInEtcd ? "into" : "out of"} etcd without restarting a container`, async () => {
      const flags = isInEtcd ? [...site.etcd.flags, "--datastore-prefix=/again"] : [];
      site.at("node1", "node", "demote", "node2");
      site.at("node1", "cluster", "restore", "--in-place", backUp(), ...flags);
      site.at("node1", "node", "promote", "node2");
      await site.untilHealthy();
      expect(site.at("node2", "cluster", "status").includes("ETCD MEMBER")).to.equal(isInEtcd);
      await site.expectUndisturbed("node2");
    });

  it("does not restore the data that it has left", () => {
    const key = join(site.cluster.layout.dir, "token");
    writeFileSync(key, site.at("node1", "cluster", "join-token", "--quiet", "manager"));
    site.at("node2", "cluster", "leave", "--force");
    const flags = [...site.etcd.flags, `--key-file=${key}`, `--advertise-addr=${site.cluster.node("node2").ipv4}`];
    expect(refused(site.cluster, "node2", "cluster", "restore", ...flags)).to.include("has moved elsewhere");
  });
});
