// Databases that 0.4.0 has started with their files in the folders of their containers. The cases build on each other.
import { expect } from "chai";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import {
  addRow,
  archivesOfEngines,
  COUNT_ROWS,
  ENGINES,
  ownFolders,
  postgresBuild,
} from "#test-cluster/e2e/row-keepers.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { buildCommit, RELEASE_0_4, WORKING_TREE } from "#test-cluster/release/upgrade/builds.ts";
import {
  type Client,
  createMixedCluster,
  lines,
  type MixedCluster,
} from "#test-cluster/release/upgrade/mixed-cluster.ts";

const NAME = "tswlayer";
const NODES = ["node1", "node2"];

describe("the data of containers of 0.4.0", function () {
  this.timeout(600_000);
  let cluster: MixedCluster;
  let at: Client;
  let databases = [];
  let rows = 0;
  const ask = async ({ name, query }, sql) => (await at(`exec ${name}.1`, ...query(sql))).trim();
  const expectRows = async () => {
    for (const db of databases) {
      await eventually(`${db.name} answers`, 120_000, async () => (await ask(db, "SELECT 1")) === "1");
      await ask(db, addRow(rows));
      expect(Number(await ask(db, COUNT_ROWS)), db.name).to.equal(rows + 1);
    }
    rows++;
  };

  before(async () => {
    await ensureImages();
    const old = buildCommit(RELEASE_0_4);
    cluster = await createMixedCluster(NAME, 250, 2);
    const srv = ownFolders(cluster.hosts);
    for (const node of NODES) await cluster.start(old, node);
    await cluster.init(old, "node1");
    await cluster.join(old, "node2", "worker", "node1");
    for (const node of NODES)
      for (const archive of archivesOfEngines())
        await cluster.client(old, node)(`image load --quiet --input ${archive}`);
    at = cluster.client(old, "node1");
    await at(postgresBuild(cluster.hosts).join(" "));
    cluster.hosts.onHost("node2", "mkdir", `${srv}/db`);
    databases = [
      { ...ENGINES.pg, name: "layer", flags: "" },
      { ...ENGINES.maria, name: "moved", flags: "" },
      { ...ENGINES.maria, name: "restored", flags: "" },
      { ...ENGINES.maria, name: "crashed", flags: "" },
      { ...ENGINES.pg, name: "anonymous", flags: "--mount type=volume,target=/data " },
      { ...ENGINES.maria, name: "bound", flags: `--mount type=bind,source=${srv}/db,target=/data ` },
    ];
    await at("node update --availability pause node1");
    for (const { name, flags, image } of databases) await at(`service create --detach --name ${name} ${flags}${image}`);
    await expectRows();
    await at("node update --availability active node1");
    const before = await at("ps --quiet");
    for (const node of NODES) {
      await cluster.stop(node);
      await cluster.start(WORKING_TREE, node);
    }
    at = cluster.client(WORKING_TREE, "node1");
    await eventually(
      "all have volumes",
      60_000,
      async () => lines(await at("volume ls --quiet")).length === databases.length,
    );
    await expectRows();
    expect(await at("ps --quiet")).to.equal(before);
  });
  after(() => cluster?.hosts.down());

  it("is saved while they run", async () => {
    const { url, secretFile } = folderStorage(cluster.hosts);
    await at(`secret create restic ${secretFile}`);
    await at(`cluster update --backup-repository ${url} --backup-secret restic`);
    await at("backup now");
    const db = databases.find(({ name }) => name === "restored");
    await ask(db, "DROP TABLE notes");
    await at("volume restore --snapshot latest restored.1.data");
    await expectRows();
  });

  it("moves with its replica", async () => {
    await at("volume move moved.1.data --to node1");
    await expectRows();
  });

  it("outlasts a crash", async () => {
    await ask(
      databases.find(({ name }) => name === "crashed"),
      "SHUTDOWN",
    );
    await eventually("it is replaced", 60_000, async () => lines(await at("service ps --quiet crashed")).length > 1);
    await expectRows();
  });

  it("outlasts two updates", async () => {
    for (const release of [2, 3]) {
      await Promise.all(
        databases.map(({ name }) => at(`service update --update-monitor 100ms --env-add RELEASE=${release} ${name}`)),
      );
      await expectRows();
    }
  });
});
