// An agent restarts on a host that is so slow that its manager needs more than a minute.

import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";

const SERVE = "mkdir /w; echo ok >/w/index.html; exec busybox httpd -f -p 8000 -h /w";

describe("an agent that has no view for over a minute", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  after(() => cluster?.down());

  it("leaves the networks of its containers and its proxy alone, and their names resolve", async () => {
    cluster = await startCluster("tswslowstart", 153, 1, 1);
    const node = cluster.node("node1");
    tsctl(node, "network", "create", "-d", "overlay", "app");
    tsctl(
      node,
      "service",
      "create",
      "--name=web",
      "--network=app",
      "--allow-to=none",
      "-p",
      "web.test:8000/http",
      "localhost/tools:1",
      "sh",
      "-c",
      SERVE,
    );
    const page = () => cluster.onHost("node1", "curl", "-fsS", "-m10", "--noproxy", "*", "-HHost: web.test", node.ipv4);
    await eventually("the route answers", 30_000, page);
    const [container] = liveContainers(cluster);
    process.kill(cluster.agentPid("node1"), "SIGTERM");
    await eventually("the agent has ended", 30_000, () => cluster.agentPid("node1") === 0);
    // The fixture does not wait that long.
    const started = cluster.startAgent("node1").catch(() => {});
    const manager = await eventually(
      "the manager has a process",
      30_000,
      () => cluster.managerPid("node1") || undefined,
    );
    process.kill(manager, "SIGSTOP");
    try {
      for (const end = Date.now() + 68_000; Date.now() < end; await sleep(1_000)) assert.equal(page(), "ok\n");
      assert.match(inNetworkOf(container, "dig", "+short", "@127.0.0.11", "web"), /^[\d.]+$/m);
    } finally {
      if (cluster.managerPid("node1") === manager) process.kill(manager, "SIGCONT");
      await started;
    }
  });
});
