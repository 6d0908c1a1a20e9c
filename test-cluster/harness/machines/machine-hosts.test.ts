// Two virtual machines on one segment, without agents.
import { spawnSync } from "node:child_process";
import { expect } from "chai";
import {
  createCluster,
  findCluster,
  scaleTimeout,
  type TestCluster,
} from "#test-cluster/harness/namespaces/cluster.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswmachines";

describe("a cluster of virtual machines", function () {
  this.timeout(scaleTimeout(60_000, "machines"));
  let cluster: TestCluster;
  let clean: Footprint;

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint([NAME]);
    cluster = await createCluster({ name: NAME, number: 82, nodes: 2, kind: "machines" });
  });
  after(async () => {
    await cluster?.down();
    expect(footprint([NAME])).to.deep.equal(clean);
  });

  const ping = (): boolean =>
    cluster.onHost("node1", "sh", "-c", `ping -c1 -w5 ${cluster.node("node2").ipv4} || true`).includes(" 1 received");

  it("runs commands on each, with their output and exit code", () => {
    const [program, ...args] = cluster.command(
      "node2",
      "sh",
      "-c",
      'cat /proc/sys/kernel/hostname; echo "$1" >&2; exit 7',
      "sh",
      "a 'b'  $c",
    );
    const { stdout, stderr, status } = spawnSync(program!, args, { encoding: "utf8" });
    expect({ stdout, stderr, status }).to.deep.equal({ stdout: "node2\n", stderr: "a 'b'  $c\n", status: 7 });
  });

  it("has the user and the group that HAProxy runs as", () => {
    const config = "global\\n user haproxy\\n group haproxy\\nfrontend any\\n bind :80\\n timeout client 1s\\n";
    const script = 'printf "$1" >/tmp/haproxy.cfg && haproxy -c -f /tmp/haproxy.cfg';
    expect(cluster.onHost("node1", "sh", "-c", script, "sh", config)).to.contain("Configuration file is valid");
  });

  it("connects them, unless a link is cut", () => {
    expect(ping()).to.equal(true);
    cluster.setLink("node2", false);
    expect(ping()).to.equal(false);
    expect(cluster.onHost("node2", "echo", "still here")).to.equal("still here\n");
    cluster.setLink("node2", true);
    expect(ping()).to.equal(true);
  });
});
