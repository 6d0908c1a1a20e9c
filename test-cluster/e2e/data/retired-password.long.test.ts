// Follows the upgrade guide's advice for a repository whose password workers have seen, beginning with one that 0.3.0 has written.

import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { samplePath } from "#test-cluster/release/upgrade/sample.ts";

const [OLD, NEW] = ["sample", "battery-staple"];

describe("the password of a repository from before 0.5.0", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  const path = (...names: string[]): string => join(cluster.layout.dir, ...names);
  const at = (line: string, node = "node1"): string => tsctl(cluster.node(node), ...line.split(" "));
  const restic = (RESTIC_PASSWORD: string, ...args: string[]): string =>
    run("restic", ["--no-cache", "--repo", path("repository"), ...args], { env: { ...process.env, RESTIC_PASSWORD } });
  const restore = (password: string): string =>
    `cluster restore --advertise-addr ${cluster.node("node1").ipv4} --repository ${path("repository")} --secret-file ${path(password)}`;
  /** Whether any file that the repository stores, also an unused one, has this text. */
  const isStored = (text: string): boolean =>
    restic(NEW, "list", "--no-lock", "blobs")
      .split("\n")
      .filter((line) => line.startsWith("data "))
      .some((line) => restic(NEW, "cat", "--no-lock", "blob", line.slice(5)).includes(text));
  const workersKeys = (): string[] =>
    readdirSync(path("repository/keys"))
      .map((name) => path("repository/keys", name))
      .filter((file) => readFileSync(file, "utf8").includes("tswarm-workers"));

  before(async () => {
    cluster = await startCluster("retired", 167, 2, 1);
    for (const node of ["node2", "node1"]) at("cluster leave --force", node);
    mkdirSync(path("repository"));
    run("tar", ["--extract", "--file", samplePath("repository-0.3.0"), "--directory", path("repository")]);
    for (const password of [OLD, NEW]) writeFileSync(path(password), `RESTIC_PASSWORD=${password}\n`);
    writeFileSync(path("typed"), NEW);
  });
  after(() => cluster?.down());

  it("restores its state only on request, and is known as exposed", async () => {
    expect(refused(cluster, "node1", ...restore(OLD).split(" "))).to.include("add --allow-unsealed");
    at(`${restore(OLD)} --allow-unsealed`);
    at("stack rm shop");
    await eventually("the upgrade has ended", 60_000, () => !/upgrad/i.test(at("cluster status")));
    at("cluster update --backup-images=false");
    at("backup now");
    expect(at("backup status")).to.include("Workers may have seen");
  });

  it("is not needed by a worker, also after its key was removed", () => {
    at(
      `cluster join --token ${at("cluster join-token --quiet worker").trim()} --advertise-addr ${cluster.node("node2").ipv4} ${cluster.node("node1").ipv4}:2377`,
      "node2",
    );
    at(
      "service create --name db --constraint node.role==worker --mount type=volume,source=data,target=/data localhost/tools:1 sleep infinity",
    );
    at("exec db.1 touch /data/rows");
    at("backup now data");
    expect(workersKeys()).to.have.length(1);
    rmSync(workersKeys()[0]!);
    at("volume restore --snapshot latest data");
    expect([at("exec db.1 ls /data"), workersKeys().length]).to.deep.equal(["rows\n", 1]);
  });

  it("is retired with the states that it opens", async () => {
    await eventually("the repository is not locked", 60_000, () =>
      restic(OLD, "key", "passwd", "--new-password-file", path("typed")),
    );
    at(`secret rotate restic ${path(NEW)}`);
    at("backup now");
    expect(isStored("PRIVATE KEY")).to.equal(true);
    const forget = [
      "forget",
      "--tag",
      "series=cluster",
      "--group-by",
      "",
      "--keep-last",
      "1",
      "--prune",
      "--max-unused",
      "0",
    ];
    await eventually("the repository is not locked", 60_000, () => restic(NEW, ...forget));
    expect(isStored("PRIVATE KEY")).to.equal(false);
    expect(at("backup ls").match(/cluster state/g)).to.have.length(1);
    expect(at("backup status")).not.to.include("Workers may have seen");
  });

  it("gives way to one that restores the cluster alone, also with autolock", () => {
    at("cluster update --autolock");
    at("backup now");
    for (const node of ["node2", "node1"]) at("cluster leave --force", node);
    expect(refused(cluster, "node1", ...restore(OLD).split(" "))).to.include("wrong password");
    expect(at(restore(NEW))).to.include("1 services");
    expect(at("cluster unlock-key --quiet")).to.include("TSWKEY");
  });
});
