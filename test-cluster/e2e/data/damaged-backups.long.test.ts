// A user finds damage in the repository, and follows the manual to get the intact files and sound backups again.
import { spawnSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { expect } from "chai";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { flipBit, largestPack, snapshotFile } from "#test-cluster/e2e/data/damage-repository.ts";
import { eventually, exec, ROOT, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const STACK = `
services:
  db:
    image: localhost/tools:1
    command: sleep infinity
    stop_grace_period: 0s
    volumes: [data:/data, cache:/cache]
    deploy: { update_config: { monitor: 100ms } }
volumes:
  cache:
    x-backup: false
  data:
    name: data
    x-backup: { schedule: "0 3 1 1 *", consistent: none }
`;

describe("a damaged repository", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let storage: Storage;
  let pack: string;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const refusal = (line: string): string => refused(cluster, "node1", ...line.split(" "));
  /** Also if the command exits with 1. */
  const output = (line: string): string => {
    try {
      return at(line);
    } catch (error) {
      if (error.status !== 1 || !error.stdout) throw error;
      return error.stdout;
    }
  };
  const inTask = (script: string): string => exec(cluster, "shop_db.1", "sh", "-c", script);
  const saveData = (): string => /as snapshot (\w+)/.exec(at("backup now data"))![1];
  const states = () => {
    const rows = output("backup status --format json")
      .trim()
      .split("\n")
      .map((line) => JSON.parse(line));
    return Object.fromEntries(rows.map(({ Kind, Name, Status }) => [Kind === "volume" ? Name : Kind, Status]));
  };

  /** Runs the commands below a heading of the manual, and returns what restic has reported. */
  const followManual = (heading: string): string => {
    const page = readFileSync(join(ROOT, "docs/reference/backups.md"), "utf8");
    const section = page.split(`### ${heading}\n`)[1].split("\n#")[0];
    const env = {
      PATH: process.env.PATH,
      HOME: cluster.layout.dir,
      RESTIC_PASSWORD: "correct horse",
      RESTIC_REPOSITORY: storage.url,
    };
    const outputs = section.match(/(?<=^ {4})\w[^#\n]*/gm)!.map((written) => {
      const line = written
        .trim()
        .replace(/\/mnt\/\S+…/, pack)
        .replace("/srv", cluster.layout.dir);
      if (line.startsWith("tsctl ")) return at(line.slice("tsctl ".length));
      return spawnSync("sh", ["-c", line], { env, encoding: "utf8" }).stderr;
    });
    return outputs.join("");
  };

  before(async () => {
    // newer-restic.long.test.ts may run this file at the same time.
    const number = process.env.NEWER_RESTIC ? 144 : 143;
    cluster = await startCluster(`damage${number}`, number, 1, 1);
    storage = folderStorage(cluster);
    const file = join(cluster.layout.dir, "shop.yaml");
    writeFileSync(file, STACK);
    at(`stack deploy -c ${file} shop`);
    inTask("head -c 300000 /dev/urandom > /data/rows; echo intact > /data/note; md5sum /data/rows > /cache/sum");
  });
  after(() => cluster?.down());

  it("is sound at first", () => {
    expect(states()).to.include({ repository: "missing", state: "unsaved", data: "unsaved" });
    at(`secret create restic ${storage.secretFile}`);
    at(
      `cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none --backup-retention=false`,
    );
    saveData();
    pack = largestPack(storage.url);
    expect(refusal("backup verify")).to.include("the cluster's state: it has no snapshot");
    at("backup now");
    expect(at("backup verify")).to.include("Verified volume data").and.include("Verified the cluster's state");
    expect(states().image).to.equal("saved");
    expect(at("backup status"))
      .to.include("A recovery would work, but")
      .and.match(/shop_cache .* excluded/);
  });

  it("gives no older snapshot for the latest", () => {
    const [older, newest] = [saveData(), saveData()];
    flipBit(snapshotFile(storage.url, newest));
    expect(refusal("volume restore --snapshot latest data")).to.include(`snapshot ${newest}`);
    expect(states().repository).to.equal("unreadable");
    at(`volume restore --snapshot ${older} older`);
    flipBit(snapshotFile(storage.url, newest));
  });

  it("fails a restore, the verification, and the backups that reuse the damage", () => {
    flipBit(pack);
    expect(refusal("volume restore --snapshot latest data")).to.include("ciphertext verification failed");
    expect(states().repository).to.equal("damaged");
    expect(refusal("backup verify data")).to.include("ciphertext verification failed");
    expect(refusal("backup now data")).to.include("can't be restored");
    expect(states()).to.include({ repository: "damaged", state: "saved", data: "damaged" });
    expect(output("status --format json")).to.include('"backup_damaged"').and.include("backup_repository_damaged");
  });

  it("still gives the intact files", () => {
    expect(followManual("Getting the intact files")).to.include("/_data/rows");
    expect(readFileSync(join(cluster.layout.dir, "intact/_data/note"), "utf8")).to.equal("intact\n");
  });

  it("is repaired as the manual says", () => {
    expect(followManual("Repairing the repository")).to.include(basename(pack)).and.include("Verified the repository");
    expect(output("status --format json")).not.to.include("backup_");
    inTask("rm /data/rows");
    at("volume restore --snapshot latest data");
    inTask("md5sum -c /cache/sum");
  });

  it("is found by the scheduled check if an image lacks a pack, and is healed or replaced", async () => {
    rmSync(largestPack(storage.url));
    tsctl(cluster.node("node1"), "cluster", "update", "--backup-check-schedule", "* * * * *");
    await eventually("the finding", 150_000, () => output("status --format json").includes('"backup_damaged"'));
    at("cluster update --backup-check-schedule none");
    expect(states()).to.include({ image: "damaged", data: "saved" });
    storage.restic("rebuild-index");
    at("backup now");
    expect(states()).to.include({ image: "saved", repository: "damaged" });
    at(`cluster update --backup-repository ${storage.url}-new`);
    at("backup now");
    expect(at("backup status")).to.include("A recovery would work");
    expect(output("status --format json")).not.to.include("backup_");
  });
});
