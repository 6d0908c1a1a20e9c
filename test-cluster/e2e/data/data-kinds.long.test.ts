// Somebody who types only the obvious commands keeps the rows of each database, however it mounts its files. The cases build on each other.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, exec, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import {
  addRow,
  archivesOfEngines,
  COUNT_ROWS,
  ENGINES,
  ownFolders,
  postgresBuild,
} from "#test-cluster/e2e/row-keepers.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";

const DATABASES = Object.entries(ENGINES).flatMap(([engine, settings]) =>
  ["named", "anonymous", "bind", "image"].map((kind) => ({ ...settings, engine, kind, key: `${engine}-${kind}` })),
);

describe("MariaDB and PostgreSQL with each kind of data", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let srv = "";
  let rows = 0;
  const renamed = new Set();
  const at = (line) => tsctl(cluster.node("node1"), ...line.split(" "));
  const refusal = (line) => refused(cluster, "node1", ...line.split(" "));
  const nameOf = ({ key }) => (renamed.has(key) ? `new-${key}` : key);
  const mountOf = ({ kind, key }) => ({ named: `${key}:/data`, anonymous: "/data", bind: `${srv}/${key}:/data` })[kind];
  const deployment = (release, flags = "") => {
    const serviceOf = (db) => ({
      image: db.image,
      environment: { RELEASE: release },
      volumes: db.kind === "image" ? [] : [mountOf(db)],
      deploy: { update_config: { order: "start-first", monitor: "100ms" } },
    });
    const services = Object.fromEntries(DATABASES.map((db) => [nameOf(db), serviceOf(db)]));
    const volumes = Object.fromEntries(DATABASES.flatMap(({ kind, key }) => (kind === "named" ? [[key, {}]] : [])));
    const file = join(cluster.layout.dir, "app.json");
    writeFileSync(file, JSON.stringify({ services, volumes }));
    return `stack deploy ${flags}-c ${file} app`;
  };
  const ask = (db, sql) => exec(cluster, `app_${nameOf(db)}.1`, ...db.query(sql)).trim();
  const live = () => list(cluster, "node1", "stack", "ps", "--filter", "desired-state=running", "app");
  /** Each database has all rows so far, and gets another one. */
  const expectRows = async (node) => {
    for (const db of DATABASES) {
      await eventually(`${db.key} answers`, 120_000, () => ask(db, "SELECT 1") === "1");
      ask(db, addRow(rows));
      expect(Number(ask(db, COUNT_ROWS)), db.key).to.equal(rows + 1);
    }
    rows++;
    expect([...new Set(live().map(({ Node }) => Node))]).to.eql([node]);
  };

  before(async () => {
    cluster = await startCluster("tswkinds", 249, 3, 1);
    loadImages(cluster, archivesOfEngines());
    tsctl(cluster.node("node1"), ...postgresBuild(cluster));
    srv = ownFolders(cluster);
    cluster.onHost("node2", "mkdir", "--mode=1777", `${srv}/pg-bind`, `${srv}/maria-bind`);
    const { url, secretFile } = folderStorage(cluster);
    at(`secret create restic ${secretFile}`);
    at(`cluster update --backup-repository ${url} --backup-secret restic`);
    for (const node of ["node1", "node3"]) at(`node update --availability pause ${node}`);
    at(deployment("1"));
    await expectRows("node2");
    at("node update --availability active node3");
  });
  after(() => cluster?.down());

  it("keep their rows through an update with start-first", async () => {
    at(deployment("2"));
    await expectRows("node2");
  });

  it("keep them through a drain and a prune", async () => {
    expect(refusal("node update --availability drain node2"))
      .to.include("--move-volumes")
      .and.include("--allow-downtime");
    at("node update --availability drain --allow-downtime node2");
    await eventually("all wait", 120_000, () => live().every((task) => task.Error.includes("is on node2")));
    await eventually("none is used", 120_000, () => at("ps --quiet --filter status=running") === "");
    expect(at("volume prune --all --force")).not.to.include("Deleted");
    expect(refusal("volume rm app_pg-image.1.data")).to.include("in use by service app_pg-image");
    at("node update --availability active node2");
    await expectRows("node2");
  });

  it("take them along in a drain", async () => {
    at("node update --availability drain --move-volumes node2");
    await expectRows("node3");
  });

  it("keep them through a rename", async () => {
    // A deployment can tell two services of one image apart only by their named data.
    for (const kinds of [["named", "bind", "anonymous"], ["image"]]) {
      for (const { key } of DATABASES.filter(({ kind }) => kinds.includes(kind))) renamed.add(key);
      expect(refusal(deployment("2"))).to.include("--prune");
      at(deployment("2", "--prune "));
    }
    await expectRows("node3");
  });

  it("wait after the removal of their node, and get them from a backup", async () => {
    at("backup now");
    await cluster.kill("node3");
    at("node update --availability active node1");
    at("node rm --force node3");
    const remedies = await eventually("all wait", 60_000, () => {
      const found = at("stack ps --no-trunc --filter desired-state=running app").match(
        /volume restore --snapshot \w+ \S+(?=\. )/g,
      );
      return found?.length === DATABASES.length && found;
    });
    for (const remedy of remedies) at(remedy);
    await expectRows("node1");
  });
});
