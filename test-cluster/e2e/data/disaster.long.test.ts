// All machines are lost. One command on a new host brings back PostgreSQL behind a route, with its data and certificate.

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { folderStorage, type Storage, s3Storage, sftpStorage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, list, ROOT, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { guideCommands } from "#test-cluster/e2e/guide-commands.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const [SERVER, NEW_HOST] = ["node3", "node4"];

/** Each transaction moves money between two accounts, and records that. The page shows the last record. */
const TRANSFER = `UPDATE accounts SET amount = amount + CASE id WHEN 1 THEN 1 ELSE -1 END WHERE id IN (1, 2);
INSERT INTO transfers (note) SELECT repeat(md5(random()::text), 50)`;
const APP = `export PGPASSWORD=$$(cat /run/secrets/pg_password); mkdir -p /tmp/www; httpd -p 8000 -h /tmp/www
while sleep 0.02; do psql -qh db -c "${TRANSFER}" && psql -Ath db -c 'SELECT max(id) FROM transfers' > /tmp/page && mv /tmp/page /tmp/www/index.html; done`;

const APP_STACK = {
  services: {
    app: {
      image: "localhost/postgres:1",
      command: ["sh", "-c", APP],
      secrets: ["pg_password"],
      networks: ["backend", "default"],
      stop_grace_period: "0s",
      "x-ports": ["shop.test:8000/https"],
    },
  },
};

const REMOTE_KINDS = { SFTP: sftpStorage, S3: s3Storage };
/** host-restore.long.test.ts restores from a folder too. */
const KINDS = process.env.THOROUGH === "1" ? { folder: folderStorage, ...REMOTE_KINDS } : REMOTE_KINDS;

for (const [kind, createStorage] of Object.entries(KINDS))
  describe(`the loss of all machines, with backups in ${kind}`, function () {
    this.timeout(600_000);
    let cluster: TestCluster;
    let storage: Storage;
    let manager = "node1";
    let [saved, fingerprint, clusterId] = [0, "", ""];
    const at = (line: string, ...more: string[]): string => tsctl(cluster.node(manager), ...line.split(" "), ...more);
    const sql = (text: string): string => at("exec pg_db.1 psql -Atc", text).trim();
    const curl = (...args: string[]): string => {
      const resolve = `shop.test:443:${cluster.node(manager).ipv4}`;
      return cluster.onHost(SERVER, "curl", "-fsSk", "-m", "5", "--resolve", resolve, ...args, "https://shop.test/");
    };
    const lastTransfer = (): number => Number(curl());
    const certificate = (): string => /BEGIN CERT.*END CERT/s.exec(curl("-o", "/dev/null", "-w", "%{certs}"))![0];
    /** Runs commands of the guide, with this repository in the place of its example. */
    const follow = (section: string): void => {
      const env = {
        ...process.env,
        PATH: `${ROOT}/bin:${process.env.PATH}`,
        TSWARM_HOST: `unix:${cluster.node(manager).socket}`,
      };
      for (const command of guideCommands("databases").get(section)!) {
        const here = command.replace(/s3:\S+/, storage.url).replace("restic.env", storage.secretFile);
        run("sh", ["-c", here], { env, timeout: 300_000 });
      }
    };

    before(async () => {
      cluster = await startCluster("disaster", 176, 4, 1);
      loadImages(
        cluster,
        testImages.flatMap(({ name, archive }) => (name.includes("postgres") ? archive : [])),
      );
      for (const node of [SERVER, NEW_HOST]) {
        tsctl(cluster.node(node), "cluster", "leave");
        at(`node rm --force ${node}`);
      }
      storage = await createStorage(cluster, SERVER);
    });
    after(async () => {
      killBackground();
      await cluster?.down();
    });

    it("saves the database while a client writes", async () => {
      const [password, app] = ["password", "app.json"].map((name) => join(cluster.layout.dir, name));
      writeFileSync(password, "sesame");
      writeFileSync(app, JSON.stringify(APP_STACK));
      at(`secret create pg_password ${password}`);
      at(`stack deploy -c ${ROOT}/deploy/stacks/postgres.yaml -c ${app} pg`);
      sql(`CREATE TABLE accounts (id int PRIMARY KEY, amount int); INSERT INTO accounts VALUES (1, 0), (2, 0);
        CREATE TABLE transfers (id serial PRIMARY KEY, note text)`);
      saved = await eventually("the client writes", 30_000, () => lastTransfer() > 20 && lastTransfer());
      follow("Backups");
      await eventually("it goes on", 10_000, () => lastTransfer() > saved);
      const rows = list(cluster, manager, "backup", "ls").map(({ Volume, Owner }) => `${Volume} ${Owner}`);
      expect(rows).to.have.members(["(cluster state) ", "pg_primary pg_db.1"]);
      [fingerprint, clusterId] = [certificate(), JSON.parse(at("cluster status --format json")).cluster.id];
    });

    it("writes snapshots that plain restic reads", () => {
      const target = join(cluster.layout.dir, "plain");
      storage.restic("restore", "--tag", "volume=pg_primary", "--target", target, "latest");
      expect(readFileSync(join(target, "_data/postgres/PG_VERSION"), "utf8")).to.equal("15\n");
      expect(storage.restic("check", "--read-data")).to.include("no errors");
    });

    it("brings back the cluster, its certificate and its data with one command", async () => {
      for (const node of ["node1", "node2"]) {
        cluster.setLink(node, false);
        await cluster.kill(node);
      }
      manager = NEW_HOST;
      const wrong = join(cluster.layout.dir, "wrong.env");
      writeFileSync(wrong, readFileSync(storage.secretFile, "utf8").replace("correct", "wrong"));
      const flags = ["--repository", storage.url, "--secret-file", wrong];
      expect(refused(cluster, manager, "cluster", "restore", ...flags)).to.include("wrong password");
      follow("When all machines are lost");
      at("service wait -q --timeout 2m pg_db pg_app");
      expect(JSON.parse(at("cluster status --format json")).cluster.id).to.equal(clusterId);
      expect(list(cluster, manager, "node", "ls").map(({ Hostname }) => Hostname)).to.deep.equal([NEW_HOST]);
      expect(Number(sql(`SELECT count(*) FROM transfers WHERE id <= ${saved}`))).to.equal(saved);
      const books = "SELECT sum(amount), max(amount) - (SELECT count(*) FROM transfers) FROM accounts";
      expect(sql(books)).to.equal("0|0");
      at("exec pg_db.1 pg_amcheck --install-missing --heapallindexed postgres");
      await eventually("the route serves new rows", 30_000, () => lastTransfer() > saved);
      expect(certificate()).to.equal(fingerprint);
    });

    it("keeps the replica waiting, whose volume has no backup, and saves the restored cluster", async () => {
      const status = startTsctl(cluster.node(manager).socket, ["status"]);
      await status.exit;
      expect(status.text()).to.include("volume restore --cancel pg_replica");
      expect(existsSync(join(cluster.node(manager).dir, "data/volumes/pg_replica"))).to.equal(false);
      // The leader may have been lost while it removed old snapshots (docs/reference/backups.md).
      storage.restic("unlock", "--remove-all");
      expect(at("backup now")).to.include("Saved volume pg_primary of pg_db.1");
    });
  });
