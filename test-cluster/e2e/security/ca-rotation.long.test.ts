// Replaces the CA of a running cluster while one worker is down. Running containers must not be affected, and
// certificates of the old CA must become invalid.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { readCa, readCertificate } from "#base/node/pki.ts";
import { allOf, eventually, list, ROOT, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { startHttpClient } from "#test-cluster/e2e/http-client.ts";
import { findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";

const NAME = "tswca";
const MARKS = [NAME];
const MANAGERS = ["node1", "node2", "node3"];
const WORKER = "node4";
const NODES = [...MANAGERS, WORKER];
const PUBLISHED = 8080;
const PAUSE_MS = 50;

type Identity = { readonly keyPem: string; readonly certificatePem: string; readonly caPem: string };

describe("CA rotation", () => {
  let cluster: TestCluster;
  let clean: Footprint;
  const commands: ChildProcess[] = [];
  const at = (node: string, ...args: string[]) => tsctl(cluster.node(node), ...args);
  const identity = (node: string): Identity =>
    JSON.parse(readFileSync(join(cluster.node(node).dir, "data/identity/identity.json"), "utf8"));
  const root = (): string => at("node1", "cluster", "ca").trim();

  /** Runs `tsctl cluster ca --rotate` in the background. */
  const startRotation = () => {
    const host = `unix:${cluster.node("node2").socket}`;
    const child = spawn(join(ROOT, "bin/tsctl"), ["--host", host, "cluster", "ca", "--rotate"], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    commands.push(child);
    const ended = once(child, "close").then(([code]) => code as number);
    let output = "";
    for (const stream of [child.stdout, child.stderr])
      stream.on("data", (data: Buffer) => {
        output += data;
      });
    return { output: () => output, ended };
  };

  /** Lists nodes over TCP with the given certificate, which may be an old one. */
  const listNodesAs = (name: string, { keyPem, certificatePem, caPem }: Identity): string => {
    const dir = cluster.layout.dir;
    const file = (kind: string, text: string): string => {
      const path = join(dir, `${name}.${kind}`);
      writeFileSync(path, text);
      return path;
    };
    const run = (...args: string[]): string =>
      cluster.onHost("node1", "env", `TSWARM_CONFIG=${join(dir, "contexts.json")}`, join(ROOT, "bin/tsctl"), ...args);
    const files = [file("ca", caPem), file("cert", certificatePem), file("key", keyPem)] as const;
    const address = `${cluster.node("node2").ipv4}:2377`;
    run("context", "create", name, "--host", address, "--ca", files[0], "--cert", files[1], "--key", files[2]);
    return run("--context", name, "node", "ls");
  };

  before(async () => {
    await findCluster(NAME)?.down();
    clean = footprint(MARKS);
    cluster = await startCluster(NAME, 76, NODES.length, MANAGERS.length);
    at("node1", "network", "create", "--driver", "overlay", "net");
    const placed = ["--network", "net", "--constraint", "node.role==manager"];
    at(
      "node1",
      ...["service", "create", "--name", "web", ...placed, "--publish", `${PUBLISHED}:80`],
      ...["--replicas", "3", "--update-monitor", "1ms", "localhost/web:1"],
    );
    at("node1", "service", "create", "--name", "client", ...placed, "--update-monitor", "1ms", "localhost/tools:1");
  });
  after(async () => {
    for (const command of commands) command.kill("SIGKILL");
    await cluster?.down();
    expect(footprint(MARKS)).to.deep.equal(clean);
  });

  it("waits for a worker that is down, without affecting running containers", async () => {
    const [oldRoot, oldManager, before] = [root(), identity("node3"), { running: liveContainers(cluster) }];
    const oldToken = at("node1", "cluster", "join-token", "-q", "worker").trim();
    const managers = MANAGERS.map(cluster.managerPid);
    expect(listNodesAs("before", oldManager)).to.contain("node4");
    const [task] = list(cluster, "node1", "service", "ps", "client");
    const client = before.running.find((c) => c.taskId.startsWith(task!.ID!))!;
    const vip = JSON.parse(at("node1", "service", "inspect", "web"))[0].vips[0].ipv4.split("/")[0];
    const outside = `/run/netns/${cluster.node("node1").netns}`;
    const clients = [
      await startHttpClient(`/proc/${client.pid}/ns/net`, vip, 80, PAUSE_MS),
      await startHttpClient(outside, cluster.node("node2").ipv4, PUBLISHED, PAUSE_MS),
    ];
    try {
      process.kill(cluster.agentPid(WORKER), "SIGKILL");
      const rotation = startRotation();
      await eventually("the other nodes have new certificates", 20_000, () => rotation.output().includes("3 out of 4"));
      await eventually("the missing worker is reported", 40_000, () =>
        rotation.output().includes("waiting: start node4 again"),
      );
      expect(refused(cluster, "node1", "cluster", "ca", "--rotate")).to.contain("waits for node4");
      expect(at("node3", "cluster", "status")).to.contain("until node4 is back");
      expect(at("node1", "node", "ls")).to.contain("node4");

      await cluster.startAgent(WORKER);
      expect(await rotation.ended, rotation.output()).to.equal(0);
      expect(rotation.output()).to.contain("Replaced the CA");
      const newRoot = root();
      expect(newRoot).to.not.equal(oldRoot);
      await eventually("every node trusts only the new CA", 10_000, () =>
        NODES.every((node) => identity(node).caPem.trim() === newRoot),
      );
      for (const node of NODES)
        expect(readCertificate(identity(node).certificatePem).issuer, node).to.equal(readCa(newRoot).name);

      expect(listNodesAs("after", identity("node3"))).to.contain("node4");
      expect(() => listNodesAs("old", { ...oldManager, caPem: `${newRoot}\n${oldRoot}` })).to.throw(/Command failed/);
      expect(() => listNodesAs("older", oldManager)).to.throw(/Command failed/);

      const { nodeId } = JSON.parse(at(WORKER, "info", "--format", "json"));
      at(WORKER, "cluster", "leave");
      const joinCommand = ["cluster", "join", "--advertise-addr", cluster.node(WORKER).ipv4, "--token"];
      const manager = `${cluster.node("node1").ipv4}:2377`;
      expect(refused(cluster, WORKER, ...joinCommand, oldToken, manager)).to.contain("token");
      at(WORKER, ...joinCommand, at("node1", "cluster", "join-token", "-q", "worker").trim(), manager);
      at("node1", "node", "rm", "--force", nodeId);
    } finally {
      for (const { failed, answered } of await Promise.all(clients.map((c) => c.stop()))) {
        expect(failed).to.deep.equal([]);
        expect(answered).to.be.above(0);
      }
    }
    expect(liveContainers(cluster)).to.deep.equal(before.running);
    expect(MANAGERS.map(cluster.managerPid)).to.deep.equal(managers);
  });

  it("can be repeated, and survives the death of the leader's manager", async () => {
    // On a busy machine, an agent can need more than three default heartbeats to find the new leader. Its tasks would move.
    at("node1", "cluster", "update", "--dispatcher-heartbeat", "20s");
    const [oldRoot, running] = [root(), liveContainers(cluster)];
    const rotation = startRotation();
    await eventually("the rotation has started", 10_000, () => rotation.output() !== "");
    const leader = list(cluster, "node1", "node", "ls").find((n) => n.ManagerStatus === "Leader")!.Hostname!;
    process.kill(cluster.managerPid(leader), "SIGKILL");
    expect(await rotation.ended, rotation.output()).to.equal(0);
    expect(root()).to.not.equal(oldRoot);
    await eventually("all managers reach each other", 20_000, () =>
      allOf(list(cluster, "node1", "node", "ls"), (n) => n.Status === "Ready" && n.ManagerStatus !== "Unreachable"),
    );
    expect(liveContainers(cluster)).to.deep.equal(running);
  });
});
