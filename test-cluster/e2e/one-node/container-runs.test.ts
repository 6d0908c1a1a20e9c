// The life of standalone containers on a cluster of one node: created, started again with their files, attached to,
// restarted by their policy, also after the node has lost its power.
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, list, ROOT, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/busybox:1";

describe("the life of standalone containers", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const status = (name: string) => JSON.parse(at("inspect", name))[0].status;
  /** Runs tsctl with input, and returns the exit code and both outputs. */
  const withInput = (input: string, ...args: string[]) => {
    const host = ["--host", `unix:${cluster.node("node1").socket}`];
    const { status: code, stdout, stderr } = spawnSync(join(ROOT, "bin/tsctl"), [...host, ...args], { input });
    return { code, out: stdout.toString("latin1"), err: stderr.toString() };
  };

  before(async () => {
    cluster = await sharedCluster(1);
  });

  it("begins without a start, and continues with the same files, address and log", async () => {
    at("create", "--name", "box", IMAGE, "sh", "-c", "echo run >> /runs; cat /runs; sleep infinity");
    await eventually("the node has created it", 20_000, () =>
      expect(list(cluster, "node1", "ps", "-a").map(({ Names, Status }) => [Names, Status])).to.deep.equal([
        ["box", "Created"],
      ]),
    );
    const address = () => JSON.parse(at("inspect", "box"))[0].attachments[0]?.ipv4;
    expect(address()).to.equal(undefined);
    at("start", "box");
    const first = address();
    at("stop", "-t", "0", "box");
    at("start", "box");
    at("restart", "-t", "0", "box");
    expect(at("exec", "box", "cat", "/runs")).to.equal("run\nrun\nrun\n");
    expect(at("logs", "box").split("\n").filter(Boolean)).to.have.length(6);
    expect(address()).to.equal(first);
    at("rename", "box", "tub");
    at("pause", "tub");
    expect(list(cluster, "node1", "ps")[0]!.Status).to.match(/^Up .* \(Paused\)$/);
    expect(refused(cluster, "node1", "rm", "tub")).to.include("tub has not ended");
    at("rm", "-f", "tub");
    expect(list(cluster, "node1", "ps", "-a")).to.deep.equal([]);
  });

  it("connects input and output without a change, and has Docker's exit codes", () => {
    const bytes = Buffer.from(Array.from({ length: 256 }, (_, i) => i)).toString("latin1");
    const run = (input: string, ...args: string[]) => withInput(input, "run", "--rm", "-i", IMAGE, ...args);
    const echoed = spawnSync(
      join(ROOT, "bin/tsctl"),
      ["--host", `unix:${cluster.node("node1").socket}`, "run", "--rm", "-i", IMAGE, "cat"],
      { input: Buffer.from(bytes, "latin1") },
    );
    expect(echoed.stdout.toString("latin1")).to.equal(bytes);
    expect(run("", "sh", "-c", "echo out; echo err >&2; exit 3")).to.deep.equal({
      code: 3,
      out: "out\n",
      err: "err\n",
    });
    expect([run("", "nothing-there").code, run("", "/etc").code]).to.deep.equal([127, 126]);
    expect(withInput("", "run", "--rm", "--network", "nowhere", IMAGE).code).to.equal(125);
  });

  it("is restarted by its policy, also after a power failure, until a user stops it", async () => {
    at("run", "-d", "--name", "always", "--restart", "always", IMAGE, "sh", "-c", "sleep 0.1; exit 3");
    at("run", "-d", "--name", "twice", "--restart", "on-failure:2", IMAGE, "sh", "-c", "exit 3");
    at("run", "-d", "--name", "server", "--restart", "unless-stopped", IMAGE, "sleep", "infinity");
    at("run", "-d", "--name", "single", IMAGE, "sleep", "infinity");
    await eventually("the attempts are over", 20_000, () => status("twice").state === "failed");
    expect(status("twice").restarts).to.equal(2);
    await eventually("always is restarted again", 20_000, () => status("always").restarts > 2);
    at("stop", "always");
    await cluster.kill("node1");
    await cluster.boot("node1");
    await cluster.startAgent("node1");
    await eventually("the server runs again", 60_000, () => {
      const { state, restarts } = status("server");
      return state === "running" && restarts === 1;
    });
    expect([status("single").state, status("always").state]).to.deep.equal(["failed", "shutdown"]);
    at("container", "prune", "-f");
    expect(list(cluster, "node1", "ps", "-a").map(({ Names }) => Names)).to.deep.equal(["server"]);
  });
});
