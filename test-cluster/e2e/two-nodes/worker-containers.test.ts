// Standalone containers on a worker: Docker's command line and tsctl manage those of the worker's own node, and nothing else.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { ControlDefinition, LogsRequest } from "#proto/gen/control.ts";
import { NodeLocalDefinition } from "#proto/gen/node.ts";
import { createClient, openChannel } from "#proto/rpc/client.ts";
import { list, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/busybox:1";

describe("standalone containers on a worker", () => {
  let cluster: TestCluster;
  let home: string;
  let program: string;

  const manager = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const worker = (...args: string[]): string => tsctl(cluster.node("node2"), ...args);
  const docker = (...args: string[]) => {
    const socket = join(cluster.node("node2").dir, "run/docker.sock");
    const env = { ...process.env, HOME: home, DOCKER_HOST: `unix://${socket}` };
    const { status: code, stdout, stderr } = spawnSync(program, args, { env, encoding: "utf8" });
    return { code, out: stdout.trim(), err: stderr.trim() };
  };
  const done = (out: string) => ({ code: 0, out, err: "" });

  before(async () => {
    program = debianDocker();
    home = mkdtempSync(join(tmpdir(), "tswarm-docker-"));
    cluster = await sharedCluster(2);
    manager("run", "-d", "--name", "foreign", IMAGE, "sleep", "infinity");
    manager("service", "create", "--name", "web", "--constraint", "node.hostname==node2", "localhost/web:1");
    manager("network", "create", "--attachable", "--subnet", "10.88.0.0/24", "open");
    manager("network", "create", "closed");
  });
  after(() => {
    if (home) rmSync(home, { recursive: true, force: true });
  });

  it("docker run and its relatives work, also with networks", () => {
    expect(docker("run", "--rm", IMAGE, "sh", "-c", "echo hi; exit 7")).to.deep.equal({ code: 7, out: "hi", err: "" });
    expect(docker("network", "create", "lab").code).to.equal(0);
    expect(docker("run", "-d", "--name", "box", "--network", "lab", IMAGE, "sleep", "infinity").code).to.equal(0);
    expect(docker("run", "--rm", "--network", "lab", IMAGE, "ping", "-c", "1", "box").code).to.equal(0);
    expect(docker("network", "connect", "bridge", "box")).to.deep.equal(done(""));
    expect(docker("exec", "box", "ls", "/sys/class/net").out).to.contain("eth1");
    expect(docker("network", "disconnect", "bridge", "box")).to.deep.equal(done(""));
    expect(docker("exec", "box", "echo", "in")).to.deep.equal(done("in"));
    for (const line of ["stop -t 0 box", "start box", "restart -t 0 box"])
      expect(docker(...line.split(" "))).to.deep.equal(done("box"));
    expect(docker("update", "--pids-limit", "50", "box").code).to.equal(0);
    expect(docker("rename", "box", "tub").code).to.equal(0);
    expect(docker("inspect", "-f", "{{.State.Status}} {{.HostConfig.PidsLimit}}", "tub")).to.deep.equal(
      done("running 50"),
    );
    expect(docker("rm", "-f", "tub")).to.deep.equal(done("tub"));
    expect(docker("network", "rm", "lab")).to.deep.equal(done("lab"));
  });

  it("log lines have the id that the node has got after the start of its agent", async () => {
    worker("run", "--name", "talker", IMAGE, "echo", "hi");
    const channel = openChannel(`unix:${cluster.node("node2").socket}`);
    try {
      const local = createClient(NodeLocalDefinition, channel);
      const { nodeId } = await local.info({});
      const { tasks } = await local.listContainers({ ref: "talker" });
      // The agent answers by itself for the id of one of its containers.
      const request = LogsRequest.fromPartial({ ref: tasks[0]!.id, tail: -1, stdout: true });
      const nodeIds: string[] = [];
      for await (const { lines } of createClient(ControlDefinition, channel).logs(request))
        nodeIds.push(...lines.map((line) => line.nodeId));
      expect(nodeIds).to.deep.equal([nodeId]);
    } finally {
      channel.close();
      worker("rm", "--force", "talker");
    }
  });

  it("tsctl run and its relatives work", () => {
    expect(worker("run", "--rm", "--name", "once", IMAGE, "hostname")).to.match(/^\w+\n$/);
    worker("run", "-d", "--name", "cup", "--network", "open", IMAGE, "sleep", "infinity");
    expect(manager("run", "--rm", "--network", "open", IMAGE, "ping", "-c", "1", "cup")).to.contain(
      "1 packets received",
    );
    for (const line of ["stop -t 0 cup", "start cup", "restart -t 0 cup", "rm -f cup"])
      expect(worker(...line.split(" "))).to.equal("cup\n");
    expect(list(cluster, "node1", "ps", "-a", "--filter", "is-task=false").map(({ Names }) => Names)).to.deep.equal([
      "foreign",
    ]);
  });

  it("a worker gets no images of other nodes for its own containers", () => {
    manager("commit", "foreign", "localhost/private:1");
    expect(refused(cluster, "node2", "run", "--rm", "localhost/private:1", "true")).to.contain(
      "no task that a manager has created on this node uses the image",
    );
    expect(manager("run", "--rm", "--node", "node2", "localhost/private:1", "echo", "sent")).to.equal("sent\n");
  });

  it("containers of other nodes, services and secrets are out of reach", () => {
    const at = (...args: string[]): string => refused(cluster, "node2", ...args);
    const task = list(cluster, "node1", "service", "ps", "web")[0]!.ID!;
    for (const ref of ["foreign", "web.1", task])
      for (const verb of ["stop", "start", "restart", "rm"])
        expect(at(verb, ref), `${verb} ${ref}`).to.match(/this node has no container/);
    expect(docker("rm", "-f", "foreign").err).to.contain("No such container: foreign");
    expect(at("run", "--node", "node1", IMAGE)).to.contain("a worker can only use its own node");
    expect(at("run", "--network", "closed", IMAGE)).to.contain("network closed is not attachable");
    for (const line of ["service ls", "service rm web", "secret ls", "ps", "node ls", "cluster join-token worker"])
      expect(at(...line.split(" ")), line).to.contain("only managers can run this command");
    expect(docker("service", "ls").err).to.contain("This node is not a swarm manager");
    expect(
      list(cluster, "node1", "ps")
        .map(({ Names }) => Names)
        .sort(),
    ).to.deep.equal(["foreign", "web.1"]);
  });
});
