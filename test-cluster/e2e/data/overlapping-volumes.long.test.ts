// The example of etcd goes through an update, the move of a volume and backups that stop its members, all at once.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { type Background, killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { folderStorage } from "#test-cluster/e2e/backup-storage.ts";
import { eventually, exec, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { fewestStarted, recordedEvents, sampleProcesses } from "#test-cluster/e2e/serving-replicas.ts";
import { testImages } from "#test-cluster/harness/images/images.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { loadImages } from "#test-cluster/harness/namespaces/form.ts";

/** Prints the numbers whose writes were acknowledged. Single writes may fail while etcd elects a leader. */
const WRITER = `i=0; while sleep 0.3; do i=$((i+1))
etcdctl --endpoints etcd:2379 --command-timeout 2s put n/$i $i >/dev/null 2>&1 && echo $i; done`;

describe("an update, a move and a backup of etcd at once", function () {
  this.timeout(500_000);
  let cluster: TestCluster;
  let fewestProcesses: () => number;
  let commands: Record<"update" | "move" | "backup", Background>;
  const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const start = (line: string): Background => startTsctl(cluster.node("node1").socket, line.split(" "));
  const members = () => list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", "kv_etcd");
  const lines = (text: string): string[] => text.split("\n").filter((line) => line !== "");
  const acknowledged = (): string[] => lines(at("service logs --raw writer"));

  before(async () => {
    cluster = await startCluster("overlapkv", 196, 4, 1);
    loadImages(
      cluster,
      testImages.filter(({ name }) => name.includes("etcd")).map(({ archive }) => archive),
    );
    const storage = folderStorage(cluster);
    at(`secret create restic ${storage.secretFile}`);
    at(`cluster update --backup-repository ${storage.url} --backup-secret restic`);
    const override = join(cluster.layout.dir, "backup.json");
    writeFileSync(override, JSON.stringify({ volumes: { data: { "x-backup": { consistent: "stop" } } } }));
    at("node update --availability pause node4");
    at(`stack deploy -c ${ROOT}/deploy/stacks/etcd.yaml -c ${override} kv`);
    at("node update --availability active node4");
    at("service create --name writer --network kv_backend --restart-condition none localhost/etcd:1 sh -c", WRITER);
    await eventually("the client writes", 20_000, () => acknowledged().length > 0);
    fewestProcesses = sampleProcesses(cluster, "etcd");
  });
  after(async () => {
    killBackground();
    fewestProcesses?.();
    await cluster?.down();
  });

  it("completes all three commands", async () => {
    const from = members().at(-1)!.Node;
    commands = {
      update: start("service update --env-add RELEASE=2 kv_etcd"),
      move: start(`volume move kv_data --from ${from} --to node4`),
      backup: start("backup now kv_data"),
    };
    for (const command of Object.values(commands)) expect(await command.exit, command.text()).to.equal(0);
    at("service wait -q kv_etcd");
    expect(members().map(({ Name }) => exec(cluster, Name!, "sh", "-c", "echo -n $RELEASE"))).to.eql(["2", "2", "2"]);
    expect(members().at(-1)!.Node).to.equal("node4");
    expect(list(cluster, "node1", "backup", "ls", "kv_data").map(({ Owner }) => Owner)).to.have.members(
      members().map(({ Name }) => Name),
    );
  });

  it("has made them wait for each other", () => {
    for (const { text } of [commands.move, commands.backup]) expect(text()).to.match(/waits for kv_etcd\.\d/);
    const events = recordedEvents(cluster);
    const kinds = events.map(({ kind }) => kind);
    const ends = ["service update_completed", "move complete", "backup complete"].map((kind) =>
      kinds.lastIndexOf(kind),
    );
    for (const kind of ["service update", "move start"])
      expect(kinds.indexOf(kind), kind).to.be.within(0, Math.min(...ends));
    // The move may find its member stopped by the backup already.
    expect(events.map(({ stopReasonCode }) => stopReasonCode)).to.include.members(["update", "backup"]);
  });

  it("has always had a quorum", () => {
    const fewest = { processes: fewestProcesses(), tasks: fewestStarted(recordedEvents(cluster), "kv_etcd", 3) };
    expect(fewest).to.eql({ processes: 2, tasks: 2 });
  });

  it("has every acknowledged write in each member", async () => {
    const before = acknowledged().length;
    await eventually("the client still writes", 20_000, () => acknowledged().length > before);
    const written = acknowledged();
    for (const slot of [1, 2, 3])
      expect(
        lines(exec(cluster, `kv_etcd.${slot}`, "etcdctl", "get", "--prefix", "--print-value-only", "n/")),
      ).to.include.members(written);
  });
});
