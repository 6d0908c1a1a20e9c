// All machines are lost, and so is the source. With the repository and its password, one command makes the shop serve again.
// The new hosts have an agent without images. test-cluster/release/install/host-restore.test.ts covers the installation of the package.

import { execFile } from "node:child_process";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { folderStorage, type Storage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, list, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";
import { type Sshd, startSshd } from "#test-cluster/release/hosts/sshd.ts";

const [SINGLE, ...THREE] = ["node3", "node4", "node5", "node6"];
const BASE = "localhost/postgres:1";
const TSCTL = join(ROOT, "bin/tsctl");

const DB = `[ -d $$PGDATA ] || { initdb --no-sync --auth trust; echo host all all all trust >>$$PGDATA/pg_hba.conf; }
exec postgres -c 'listen_addresses=*'`;
const WEB = `mkdir -p /tmp/www; httpd -p 8000 -h /tmp/www
while :; do rows=$$(psql -Ath db -c 'SELECT count(*) FROM orders') && echo $$(cat /release) $$rows >/tmp/page && mv /tmp/page /tmp/www/index.html; sleep 1; done`;
const QUICK = { update_config: { monitor: "1s" } };
const BUILT = { build: ".", stop_grace_period: "0s", deploy: QUICK };
const MIGRATED = { migrate: { condition: "service_completed_successfully" } };

const SHOP = {
  services: {
    db: {
      image: BASE,
      entrypoint: ["sh", "-ec", DB],
      environment: { PGDATA: "/data/postgres" },
      healthcheck: { test: "pg_isready -h 127.0.0.1", interval: "2s", start_period: "2m" },
      stop_signal: "SIGINT",
      volumes: ["data:/data"],
      deploy: QUICK,
    },
    migrate: {
      ...BUILT,
      entrypoint: [
        "psql",
        "-h",
        "db",
        "-c",
        "CREATE TABLE IF NOT EXISTS orders (); CREATE TABLE IF NOT EXISTS reports ()",
      ],
      depends_on: { db: { condition: "service_healthy" } },
    },
    web: {
      ...BUILT,
      entrypoint: ["sh", "-c", WEB],
      healthcheck: { test: "test -s /tmp/www/index.html", interval: "2s", start_period: "2m" },
      volumes: ["cache:/cache"],
      depends_on: MIGRATED,
      "x-ports": ["shop.test:8000/https"],
    },
    files: {
      ...BUILT,
      entrypoint: ["sleep", "86400"],
      user: "0",
      volumes: ["uploads:/uploads"],
      deploy: { ...QUICK, replicas: 2 },
    },
    report: {
      ...BUILT,
      entrypoint: ["psql", "-h", "db", "-c", "INSERT INTO reports DEFAULT VALUES"],
      depends_on: MIGRATED,
      volumes: ["uploads:/uploads"],
      deploy: { mode: "replicated-job", "x-schedule": "* * * * *" },
    },
  },
  volumes: {
    data: { "x-backup": { schedule: "0 3 1 1 *" } },
    uploads: { labels: { "tswarm.same-node": "true" }, "x-backup": { schedule: "0 3 1 1 *", consistent: "none" } },
    cache: { "x-backup": false },
  },
};

type Ended = { readonly code: number | null; readonly text: string };

describe("tsctl host restore", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let storage: Storage;
  let [token, firstBackup] = ["", ""];
  const servers: Sshd[] = [];
  const pathOf = (name: string): string => join(cluster.layout.dir, name);
  const on = (node: string, line: string, ...more: string[]): string =>
    tsctl(cluster.node(node), ...line.split(" "), ...more);
  const sql = (node: string, text: string): string => on(node, "exec shop_db.1 psql -Atc", text).trim();
  const page = (node: string): string =>
    cluster
      .onHost(
        node,
        "curl",
        "-fsSk",
        "-m",
        "20",
        "--noproxy",
        "*",
        "--resolve",
        `shop.test:443:${cluster.node(node).ipv4}`,
        "https://shop.test/",
      )
      .trim();
  const lose = async (node: string): Promise<void> => {
    cluster.setLink(node, false);
    await cluster.kill(node);
  };
  /** @param interruptAt Ctrl-C follows this output */
  const run = ([program, ...args]: readonly string[], interruptAt?: RegExp): Promise<Ended> =>
    new Promise((resolve) => {
      const env = {
        ...process.env,
        PATH: `${pathOf("bin")}:${process.env.PATH}`,
        TSWARM_CONFIG: pathOf("contexts.json"),
      };
      const child = execFile(program, args, { env }, (_, out, err) =>
        resolve({ code: child.exitCode, text: out + err }),
      );
      child.stdout.on("data", (text) => interruptAt?.test(text) && child.kill("SIGINT"));
    });
  const expectExit = async (expected: number, argv: readonly string[], interruptAt?: RegExp): Promise<string> => {
    const { code, text } = await run(argv, interruptAt);
    expect(code, text).to.equal(expected);
    return text;
  };
  const deploy = (manager: string, release: string): Promise<string> => {
    mkdirSync(pathOf("source"), { recursive: true });
    const files = {
      release,
      "compose.yaml": JSON.stringify(SHOP),
      Dockerfile: `FROM ${BASE}\nCOPY release /release\n`,
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(pathOf(`source/${name}`), text);
    const access = [`TSWARM_HOST=${cluster.node(manager).ipv4}:2377`, `TSWARM_TOKEN=${token}`];
    const line = ["stack", "deploy", "--build", "--timeout", "3m", "-c", pathOf("source/compose.yaml"), "shop"];
    return expectExit(0, cluster.command(manager, "env", ...access, TSCTL, ...line));
  };
  /** Starts blank hosts. Returns the command for a copy of the repository, because a restored cluster writes to it. */
  const blankHosts = async (nodes: readonly string[]): Promise<string[]> => {
    const routes = [];
    for (const node of nodes) {
      servers.push(await startSshd(hostOf(cluster, node)));
      routes.push(`*"-- ssh://root@${node}"*) exec ${servers.at(-1).dir}/ssh "$@";;`);
      await cluster.startAgent(node);
      // Otherwise the command would try to install a package.
      expect(on(node, "info --format {{.version}}"), "the agent, after make build").to.equal(on(node, "--version"));
      expect(on(node, "image ls --quiet")).to.equal("");
    }
    mkdirSync(pathOf("bin"), { recursive: true });
    writeFileSync(pathOf("bin/ssh"), `#!/bin/sh\ncase "$*" in ${routes.join(" ")} esac; exit 255`, { mode: 0o755 });
    const copy = pathOf(`backups-${nodes[0]}`);
    cpSync(storage.url, copy, { recursive: true });
    return [
      TSCTL,
      "host",
      "restore",
      "--repository",
      copy,
      "--secret-file",
      storage.secretFile,
      "--advertise-addr",
      "eth0",
      "--timeout",
      "150s",
    ];
  };

  before("deploys two releases, saves each, and loses the cluster", async () => {
    await findCluster("hostrestore")?.down();
    cluster = await createCluster({ name: "hostrestore", number: 174, nodes: 7 });
    await Promise.all(["node1", "node2"].map((node) => cluster.startAgent(node)));
    const [first, second] = cluster.layout.nodes;
    on("node1", `cluster init --trusted-network --advertise-addr ${first.ipv4}`);
    const secret = on("node1", "cluster join-token --quiet worker").trim();
    on("node2", `cluster join --advertise-addr ${second.ipv4} --token ${secret} ${first.ipv4}:2377`);
    on(
      "node1",
      "image load --input",
      (await ensureImages()).images.find(({ name }) => name.includes("postgres")).archive,
    );
    storage = folderStorage(cluster);
    on("node1", `secret create restic ${storage.secretFile}`);
    on("node1", `cluster update --backup-repository ${storage.url} --backup-secret restic --backup-schedule none`);
    token = on(
      "node1",
      `user create ci --role deployer --stack shop --allow-host shop.test --allow-image ${BASE}`,
    ).trim();
    for (const release of ["one", "two"]) {
      await deploy("node1", release);
      sql("node1", "INSERT INTO orders DEFAULT VALUES");
      on("node1", `exec shop_files.2 touch /uploads/${release}`);
      await expectExit(0, [TSCTL, "--host", first.socket, "backup", "now"]);
      firstBackup ||= new Date().toISOString();
    }
    for (const node of ["node1", "node2"]) await lose(node);
  });
  after(async () => {
    for (const server of servers) server.close();
    await cluster?.down();
  });

  it("brings an earlier time back on this machine, and lets no volume begin empty unasked", async () => {
    const latest = cluster.command(SINGLE, ...(await blankHosts([SINGLE])));
    const earlier = [...latest, "--at", firstBackup];
    try {
      expect(await expectExit(1, [...latest, "--at", "2020-01-01"])).to.include("the oldest snapshot");
      await expectExit(130, earlier, /Waiting for the nodes/);
      expect(list(cluster, SINGLE, "service", "ls").find(({ Name }) => Name === "shop_db").Replicas).to.match(/^0\/1/);
      expect(await expectExit(1, earlier)).to.match(/shop_cache of shop_web.1 is not restored.*--start-empty/s);
      const text = await expectExit(0, [...earlier, "--start-empty"]);
      expect(page(SINGLE)).to.equal("one 1");
      for (const what of ["the cluster's state", "volume shop_data", `image ${BASE}`])
        expect(text).to.match(new RegExp(`Restored ${what}.* from snapshot \\w{8} of \\d{4}-`));
      expect(await expectExit(1, latest)).to.include("was restored with --at");
    } finally {
      await lose(SINGLE);
    }
  });

  it("continues a `cluster restore --wait`, which fails while a volume is not back", async () => {
    const command = await blankHosts(["node7"]);
    const flags = command.slice(command.indexOf("--repository"), command.indexOf("--timeout"));
    try {
      const text = await expectExit(1, cluster.command("node7", TSCTL, "cluster", "restore", "--wait", ...flags));
      expect(text).to.match(/shop_cache of shop_web.1 is not restored.*tsctl host restore/s);
      await expectExit(0, cluster.command("node7", ...command, "--start-empty"));
      expect(page("node7")).to.equal("two 2");
    } finally {
      await lose("node7");
    }
  });

  it("brings the latest release back on three hosts, although it is interrupted at each step", async () => {
    const [manager] = THREE;
    const command = [...(await blankHosts(THREE)), "--start-empty", ...THREE.map((node) => `root@${node}`)];
    for (const step of [/Restoring the state/, /Joining/, /Waiting for the nodes/]) {
      const { code, text } = await run(command, step);
      expect(text)
        .to.match(step)
        .and.to.match(/interrupted|Stopped waiting/);
      expect(code).not.to.equal(0);
    }
    expect(await expectExit(0, command)).to.include("shop_cache of shop_web.1 had no snapshot");
    expect(THREE.map(page)).to.deep.equal(THREE.map(() => "two 2"));
    expect(list(cluster, manager, "node", "ls").map(({ Hostname }) => Hostname)).to.have.members(THREE);
    for (const slot of [1, 2]) expect(on(manager, `exec shop_files.${slot} ls /uploads`)).to.equal("one\ntwo\n");
    expect(list(cluster, manager, "volume", "ls").filter(({ Name }) => Name === "shop_uploads")).to.have.length(1);
    const reports = sql(manager, "SELECT count(*) FROM reports");

    sql(manager, "INSERT INTO orders DEFAULT VALUES");
    await expectExit(0, command);
    on(manager, "service rollback shop_web");
    await eventually("the former release serves the new order", 30_000, () => page(manager) === "one 3");
    await deploy(manager, "three");
    await eventually("the token's next release serves", 30_000, () => page(manager) === "three 3");
    await eventually("the job runs", 90_000, () => sql(manager, "SELECT count(*) FROM reports") !== reports);
  });
});
