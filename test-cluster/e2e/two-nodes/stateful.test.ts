// What databases need: names before they are healthy, patience, a node apart, one-off commands, and volumes that move.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, exec, list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/tools:1";

describe("stateful services", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const ended = async (line: string, ...more: string[]) => {
    const command = startTsctl(cluster.node("node1").socket, [...line.split(" "), ...more]);
    return { code: await command.exit, text: command.text() };
  };
  const tasksOf = (service: string) =>
    list(cluster, "node1", "service", "ps", "--filter", "desired-state=running", service);
  const volumes = () =>
    list(cluster, "node1", "volume", "ls")
      .map(({ Name, Node }) => `${Name} ${Node}`)
      .sort();
  const lookUp = (name: string) => exec(cluster, "member.1", "dig", "+short", name).split("\n").filter(Boolean).sort();

  before(async () => {
    cluster = await sharedCluster(2);
    at("network create --driver overlay back");
  });
  after(() => {
    killBackground();
    at("node update --availability active node2");
  });

  it("lets members find each other before they are healthy, and keeps an unhealthy one", async () => {
    const check = "[ ! -e /tmp/ill ] && ping -c1 1.member && ping -c1 2.member";
    const health =
      "--on-unhealthy wait --health-interval 200ms --health-retries 1 --health-start-period 1m --health-cmd";
    at(`service create --name member --replicas 2 --network back ${health}`, check, IMAGE);
    const [peers, before] = [lookUp("peers.member"), tasksOf("member").map(({ ID }) => ID)];
    expect(peers).to.have.length(2);
    exec(cluster, "member.2", "touch", "/tmp/ill");
    await eventually("it is no backend", 10_000, () => lookUp("tasks.member").length === 1);
    expect([lookUp("peers.member"), lookUp("2.member").length]).to.deep.equal([peers, 1]);
    expect(list(cluster, "node1", "service", "ls")[0].Replicas).to.equal("1/2");
    exec(cluster, "member.2", "rm", "/tmp/ill");
    at("service wait member");
    expect(tasksOf("member").map(({ ID }) => ID)).to.deep.equal(before);
    at("service rm member");
  });

  it("runs a command with the data and the policy of a service", async () => {
    at("service create --name web --network back --allow-from db localhost/web:1");
    const mounts = "--mount source=data,target=/data --mount source=wal,target=/wal";
    at(
      `service create --name db --network back --constraint node.hostname==node2 ${mounts} --allow-to web,port=80 ${IMAGE}`,
    );
    at("service create --name other --network back localhost/web:1");
    exec(cluster, "db.1", "sh", "-c", "echo kept > /wal/file");
    const script = "cat /wal/file; curl -sm10 web >/dev/null && echo allowed; curl -sm1 other || echo denied; exit 7";
    expect(await ended("service run db sh -c", script)).to.deep.equal({ code: 7, text: "kept\nallowed\ndenied\n" });
    expect(at("ps --all")).not.to.include("db-run-");
    at("service rm web other");
  });

  it("refuses a move that the task could not follow", async () => {
    expect(refused(cluster, "node1", "volume", "move", "data", "--to", "node1")).to.include(
      "does not satisfy the constraints",
    );
    at("service update --constraint-rm node.hostname==node2 db");
    at(`service create --name replica --avoid db ${IMAGE}`);
    expect(tasksOf("replica")[0].Node).to.equal("node1");
    const { code, text } = await ended("node update --availability drain --move-volumes node2");
    expect([code, tasksOf("db")[0].Node, volumes()], text).to.deep.equal([1, "node2", ["data node2", "wal node2"]]);
    expect(text).to.include("it is avoided by replica");
    expect(at("node inspect --pretty node2")).to.match(/Availability:\s+active/i);
    at("service rm replica");
  });

  it("moves the volumes of a task with owners, modes, links, attributes and holes", () => {
    const inVolume = (node: string, script: string): string =>
      execFileSync("python3", ["-c", script], {
        cwd: join(cluster.node(node).dir, "data/volumes/data/_data"),
        encoding: "utf8",
      });
    inVolume(
      "node2",
      `import os
os.mkdir("folder", 0o1750); os.chown(".", 70, 71); os.mkfifo("fifo"); os.symlink("/etc/passwd", "link")
open("file", "w").write("text"); os.chown("file", 999, 998); os.chmod("file", 0o4751); os.link("file", "folder/same")
os.setxattr("file", "user.note", b"x"); open(b"odd \\xff\\n", "w").close()
holes = open("holes", "wb"); holes.seek(1 << 26); holes.write(b"end")`,
    );
    const describeAll = `import os
for name in sorted([".", "folder/same", *os.listdir()]):
  s = os.lstat(name)
  attributes = [(key, os.getxattr(name, key)) for key in os.listxattr(name, follow_symlinks=False)]
  print(ascii(name), s.st_mode, s.st_uid, s.st_gid, s.st_nlink, s.st_size, s.st_mtime_ns, s.st_blocks < 1000, attributes)`;
    const before = inVolume("node2", describeAll);
    at("node update --availability drain --move-volumes --wait node2");
    expect(volumes()).to.deep.equal(["data node1", "wal node1"]);
    expect(inVolume("node1", describeAll)).to.equal(before).and.include("user.note");
    expect([tasksOf("db")[0].Node, exec(cluster, "db.1", "cat", "/wal/file")]).to.deep.equal(["node1", "kept\n"]);
    expect(at("volume move data --to node1")).to.equal("data\n");
  });
});
