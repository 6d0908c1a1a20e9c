import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { hostOf } from "#test-cluster/release/hosts/host.ts";

describe("a manager whose log has a disk of its own", function () {
  this.timeout(180_000);
  let cluster = null;
  before(async () => {
    cluster = await startCluster("tswlogdisk", 206, 1, 1, [], { datastore: "embedded" });
  });
  after(() => cluster?.down());

  /** All output, whatever the exit code is. */
  const at = (...args) => {
    try {
      return tsctl(cluster.node("node1"), ...args);
    } catch ({ stdout, stderr }) {
      return `${stdout}${stderr}`;
    }
  };

  it("shows in the status that the disk is full, until there is room", async () => {
    const { dir } = cluster.node("node1");
    const folder = join(dir, "data/manager");
    const host = hostOf(cluster, "node1");
    const inAgentMounts = (script) =>
      host.sh(
        `[ "$(readlink /proc/$1/ns/mnt)" != "$(readlink /proc/$2/ns/mnt)" ]; nsenter -t "$1" -m sh -ec "$3"`,
        ...[cluster.agentPid("node1"), process.pid, script].map(String),
      );
    const manager = cluster.managerPid("node1");
    await inAgentMounts(
      `kill -STOP ${manager}; cd ${folder}; mount -t tmpfs -o size=40m disk ${folder}; cp -a . ${folder}; kill -9 ${manager}`,
    );
    await eventually("the manager is back", 30_000, () => expect(at("node", "ls")).to.contain("Ready"));
    await inAgentMounts(`! cat /dev/zero >${folder}/filler`);
    writeFileSync(join(dir, "config"), randomBytes(990_000));
    let count = 0;
    await eventually("changes are refused", 90_000, () =>
      expect(at("config", "create", `c${count++}`, join(dir, "config"))).to.contain("is full"),
    );
    for (const output of [at("status"), at("cluster", "status")])
      expect(output).to.contain("node1 can't store changes");
    await inAgentMounts(`rm ${folder}/filler; mount -o remount,size=200m ${folder}`);
    await eventually("it has room", 30_000, () => expect(at("cluster", "status")).not.to.contain("can't store"));
  });
});
