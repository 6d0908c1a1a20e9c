// What depends on the kernel and on cgroup v2: builds in their sandbox, shared namespaces, and mounts in running containers.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, startCluster } from "#test-cluster/e2e/fixture.ts";
import { scaleTimeout, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";

describe("containers in a machine", function () {
  this.timeout(scaleTimeout(120_000));
  let cluster: TestCluster;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);

  before(async () => {
    cluster = await startCluster("tswvmbox", 86, 1, 1);
  });
  after(() => cluster?.down());

  it("are built, with secrets, mounts and a limit for memory", () => {
    const dir = join(cluster.layout.dir, "context");
    const run = "RUN --mount=type=secret,id=s --mount=target=/src cat /run/secrets/s /src/file /inline >/all";
    const files = {
      s: "1\n",
      file: "2\n",
      Dockerfile: `FROM localhost/busybox:1\nCOPY <<EOF /inline\n3\nEOF\n${run}\n`,
    };
    mkdirSync(dir);
    for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text);
    at("build", "--memory", "64m", "--secret", `id=s,src=${dir}/s`, "--tag", "built", dir);
    expect(at("run", "--rm", "built", "cat", "/all")).to.equal("1\n2\n3\n");
  });

  it("share the network of another one", () => {
    at("run", "--detach", "--name", "web", "localhost/web:1");
    const curl = ["curl", "-fsS", "--retry", "60", "--retry-connrefused", "--retry-delay", "1", "http://127.0.0.1/"];
    at("run", "--rm", "--network", "container:web", TOOLS, ...curl);
  });

  it("get the new socket of a restarted agent", async () => {
    const socket = join(cluster.node("node1").dir, "run/docker-ro.sock");
    const ping = () => at("exec", "client", "curl", "-fsS", "--unix-socket", "/docker.sock", "http://docker/_ping");
    at("run", "--detach", "--name", "client", "--volume", `${socket}:/docker.sock`, TOOLS, "sleep", "infinity");
    expect(ping()).to.equal("OK");
    cluster.onHost("node1", "kill", "-KILL", String(cluster.agentPid("node1")));
    await eventually("the agent to end", 10_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1");
    await eventually("the socket answers", 30_000, () => ping() === "OK");
  });
});
