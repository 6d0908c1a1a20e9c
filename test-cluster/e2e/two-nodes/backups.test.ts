// One backup and one restore with the real restic. `backups.long.test.ts` and `disaster.long.test.ts` have the faults.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { exec, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const STACK = `
services:
  db:
    image: localhost/tools:1
    command: sleep infinity
    stop_grace_period: 0s
    volumes: [data:/data]
    deploy: { update_config: { monitor: 100ms } }
volumes:
  data:
    x-backup: { schedule: "0 3 1 1 *", before: cp /data/rows /data/dump }
`;

describe("backups", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let storage: Storage;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const inTask = (script: string): string => exec(cluster, "shop_db.1", "sh", "-c", script);

  before(async () => {
    cluster = await sharedCluster(2);
    storage = folderStorage(cluster);
  });
  after(() => at("cluster update --backup-repository none"));

  it("save a volume that restic can read, and restore it on another node", () => {
    const file = join(cluster.layout.dir, "shop.yaml");
    writeFileSync(file, STACK);
    at(`stack deploy -c ${file} shop`);
    expect(refused(cluster, "node1", "backup", "now")).to.include("--backup-repository");
    at(`secret create restic ${storage.secretFile}`);
    expect(at(`cluster update --backup-repository ${storage.url} --backup-secret restic`)).to.include("new repository");
    inTask("echo one > /data/rows; chown 7:8 /data/rows; chmod 2750 /data; ln -s /etc /data/link");
    const [, id] = /Saved volume shop_data of shop_db.1 as snapshot (\w+)/.exec(at("backup now shop_data"))!;
    const target = join(cluster.layout.dir, "plain");
    storage.restic("restore", id, "--target", target);
    expect(readFileSync(join(target, "_data/dump"), "utf8")).to.equal("one\n");

    inTask("echo two > /data/rows");
    const [{ Node: former, LastBackup }] = list(cluster, "node1", "volume", "ls", "--filter", "name=shop_data");
    expect(Date.parse(LastBackup)).to.be.above(0);
    const other = former === "node1" ? "node2" : "node1";
    at(`volume restore --snapshot latest --node ${other} shop_data`);
    const files = inTask("cat /data/rows; stat -c %u:%g /data/rows; stat -c %a /data; readlink /data/link");
    expect(files).to.equal("one\n7:8\n2750\n/etc\n");
    expect(list(cluster, "node1", "service", "ps", "shop_db")[0].Node).to.equal(other);
    const kept = list(cluster, "node1", "volume", "ls").find(({ Name }) => Name.startsWith("replaced-"))!;
    expect([kept.Node, readFileSync(join(kept.Mountpoint, "rows"), "utf8")]).to.deep.equal([former, "two\n"]);
  });
});
