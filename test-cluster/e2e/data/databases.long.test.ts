// Runs the commands of docs/guides/databases.md with Debian's PostgreSQL and etcd, while clients write.
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, exec, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { guideCommands } from "#test-cluster/e2e/guide-commands.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const NODES = ["node1", "node2", "node3", "node4"];
const SECTIONS = guideCommands("databases");

/** Each prints the numbers whose writes were acknowledged. */
const WRITERS = {
  pg: [
    "postgres",
    'PGPASSWORD=$(cat /run/secrets/pg_password) PGCONNECT_TIMEOUT=2 timeout 5 psql -qh pg_db -c "INSERT INTO notes VALUES ($i)"',
  ],
  kv: ["etcd", "etcdctl --endpoints etcd:2379 --command-timeout 2s put n/$i $i"],
};

describe("the guide to databases", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let folder: string;
  const left = new Set(SECTIONS.keys());
  const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const lines = (text: string): string[] => text.split("\n").filter((line) => line !== "");
  const follow = (section: string): void => {
    const env = {
      ...process.env,
      PATH: `${ROOT}/bin:${process.env.PATH}`,
      TSWARM_HOST: `unix:${cluster.node("node1").socket}`,
    };
    for (const command of SECTIONS.get(section)!) run("sh", ["-c", command], { env, cwd: folder, timeout: 300_000 });
    left.delete(section);
  };
  const onlyActive = (...active: string[]): void => {
    for (const node of NODES) at(`node update --availability ${active.includes(node) ? "active" : "pause"} ${node}`);
  };
  const tasksOf = (service: string) =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", service);
  const nodesOf = (service: string) =>
    tasksOf(service)
      .map(({ Node }) => Node)
      .sort();
  const acknowledged = (stack: string): string[] => lines(at(`service logs --raw ${stack}-writer`));
  const inPostgres = (task: string): string[] => lines(exec(cluster, task, "psql", "-Atc", "SELECT id FROM notes"));
  const inEtcd = (): string[] =>
    lines(at("service run kv_etcd etcdctl --endpoints etcd:2379 get --prefix --print-value-only n/"));

  /** The clients write again, and everything that was acknowledged is there. */
  const expectAllWrites = async (): Promise<void> => {
    for (const [stack, stored] of [
      ["pg", () => inPostgres("pg_db.1")],
      ["kv", inEtcd],
    ] as const) {
      const before = acknowledged(stack).length;
      await eventually(`the client of ${stack} writes`, 20_000, () => acknowledged(stack).length > before + 2);
      const written = acknowledged(stack);
      expect(stored(), stack).to.include.members(written);
    }
    const written = acknowledged("pg");
    await eventually("the replica has all rows", 20_000, () =>
      new Set(inPostgres("pg_replica.1")).isSupersetOf(new Set(written)),
    );
    expect(nodesOf("pg_db")).not.to.deep.equal(nodesOf("pg_replica"));
  };

  before(async () => {
    cluster = await startCluster("databases", 177, 4, 1);
    loadImages(
      cluster,
      testImages.filter(({ name }) => /postgres|etcd/.test(name)).map(({ archive }) => archive),
    );
    folder = mkdtempSync(join(tmpdir(), "databases-"));
    symlinkSync(join(ROOT, "deploy"), join(folder, "deploy"));
  });
  after(async () => {
    await cluster?.down();
    if (folder) rmSync(folder, { recursive: true });
  });

  it("puts a primary and its replica on two nodes", () => {
    onlyActive("node2", "node3");
    follow("A primary and a replica");
    expect([...nodesOf("pg_db"), ...nodesOf("pg_replica")].sort()).to.deep.equal(["node2", "node3"]);
  });

  it("lets members with a health check find each other", () => {
    onlyActive("node1", "node2", "node3");
    follow("Members that need each other");
    expect(nodesOf("kv_etcd")).to.deep.equal(["node1", "node2", "node3"]);
    onlyActive(...NODES);
  });

  it("runs single commands, and leaves no container", async () => {
    follow("Migrations and other single commands");
    expect(exec(cluster, "kv_etcd.2", "etcdctl", "get", "--print-value-only", "greeting")).to.equal("hello\n");
    expect(at("ps --all")).not.to.include("-run-");
    for (const [stack, [image, write]] of Object.entries(WRITERS)) {
      const flags = `--network ${stack}_backend --secret pg_password --constraint node.hostname==node1 --restart-condition none`;
      const loop = `i=0; while sleep 0.2; do i=$((i+1)); ${write} >/dev/null 2>&1 && echo $i; done`;
      at(`service create --name ${stack}-writer ${flags} localhost/${image}:1 sh -c`, loop);
    }
    await expectAllWrites();
  });

  it("loses no write in an update", async () => {
    follow("Updates");
    await expectAllWrites();
  });

  it("loses no write in a move and a drain", async () => {
    follow("Moving data");
    expect([nodesOf("pg_db"), nodesOf("kv_etcd")]).to.deep.equal([["node4"], ["node1", "node3", "node4"]]);
    expect(list(cluster, "node1", "volume", "ls").map(({ Node }) => Node))
      .to.have.length(5)
      .and.not.include("node2");
    await expectAllWrites();
    exec(cluster, "pg_db.1", "pg_amcheck", "--install-missing", "--heapallindexed", "postgres");
  });

  it("writes a dump", () => {
    follow("Dumps");
    expect(readFileSync(join(folder, "dump.sql"), "utf8")).to.include("COPY public.notes");
    expect([...left], "the sections of disaster.long.test.ts").to.deep.equal(["Backups", "When all machines are lost"]);
  });

  it("keeps a member without a quorum, and goes on when the lost nodes return", async () => {
    const survivor = () => tasksOf("kv_etcd").find(({ Node }) => Node === "node1")!;
    const { ID, Name } = survivor();
    await cluster.kill("node4");
    const before = acknowledged("kv").length;
    await eventually("two members accept writes", 30_000, () => acknowledged("kv").length > before + 5);
    await cluster.kill("node3");
    await eventually("the last member is unhealthy", 30_000, () => survivor().CurrentState.includes("unhealthy"));
    expect(exec(cluster, "kv-writer.1", "nslookup", "-type=a", `${Name}.`)).to.include("Address: 10.");
    for (const node of ["node3", "node4"]) await cluster.startAgent(node);
    at("service wait -q --timeout 3m kv_etcd pg_db pg_replica");
    expect(survivor().ID).to.equal(ID);
    await expectAllWrites();
  });
});
