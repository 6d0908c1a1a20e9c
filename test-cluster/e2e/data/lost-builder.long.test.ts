// A stack returns to an old release although the manager that has built all its images is gone.
import { spawn } from "node:child_process";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { expect } from "chai";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { createPipeline, type Pipeline } from "#test-cluster/harness/aged/pipeline.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const HOST = "shop.example.com";
const SENDER = join(ROOT, "test-cluster/harness/routes/releases/main.ts");
const SURVIVORS = ["node2", "node3"];
const WEB = {
  "x-ports": [`${HOST}:8080/http`],
  deploy: { replicas: 2, update_config: { monitor: "1s" }, placement: { constraints: ["node.labels.web==yes"] } },
};

describe("a stack whose building manager is lost", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let pipeline: Pipeline;
  const at = (line) => tsctl(cluster.node("node2"), ...line.split(" "));
  const history = () => list(cluster, "node2", "stack", "history", "shop");
  const deploy = (release) =>
    pipeline.run(`tsctl stack deploy --build --message ${release} shop`, { release, web: WEB });

  before(async () => {
    cluster = await startCluster("tswbuilder", 212);
    pipeline = createPipeline(cluster, ["node1", ...SURVIVORS]);
    // The old releases run only where they were built, so no task brings their images to another node.
    at("node update --label-add web=yes node1");
    for (const release of ["v1", "v2", "v3", "v4", "v5", "v6"]) await deploy(release);
    for (const node of SURVIVORS) at(`node update --label-add web=yes ${node}`);
    const imagesOn = (node) => list(cluster, node, "image", "ls").map(({ ID }) => ID);
    await eventually("each image has a second copy", 10_000, () =>
      expect(SURVIVORS.flatMap(imagesOn)).to.include.members(imagesOn("node1")),
    );
    await cluster.kill("node1");
    cluster.setLink("node1", false);
    await eventually("the replicas run on the other nodes", 60_000, () => {
      const running = list(cluster, "node2", "service", "ps", "shop_web").filter(
        ({ Node, CurrentState }) => SURVIVORS.includes(Node) && CurrentState.startsWith("Running"),
      );
      return running.length === 2;
    });
  });
  after(() => cluster?.down());

  it("is rolled back by five releases, and no request fails", async () => {
    const urls = SURVIVORS.map((node) => `http://${cluster.node(node).ipv4}/`);
    const page = (url) => cluster.onHost("node3", "curl", "-fsSm5", "--noproxy", "*", "-H", `Host: ${HOST}`, url);
    for (const url of urls) await eventually(`${url} is served`, 10_000, () => page(url) === "v6");
    const target = history()[5];
    expect(target.Message).to.equal("v1");

    const senders = urls.map((url) => {
      const enter = `--net=/run/netns/${cluster.node("node3").netns}`;
      const args = [enter, process.execPath, SENDER, "send", url, HOST, "50", "15000"];
      return spawn("nsenter", args, { stdio: ["ignore", "pipe", "inherit"] });
    });
    const answers = Promise.all(senders.map(({ stdout }) => json(stdout)));
    try {
      for (const node of SURVIVORS)
        await eventually(`${node} gets requests`, 10_000, () => at("route logs").split(` ${node} `).length > 20);
      await pipeline.run(`tsctl stack rollback --to ${target.Release} shop`);
    } finally {
      for (const sender of senders) sender.kill();
    }
    for (const counts of await answers) expect(counts, JSON.stringify(counts)).to.have.all.keys("v6", "v1");
    for (const url of [...urls, ...urls]) expect(page(url)).to.equal("v1");
    expect(history()).to.have.length(7);
  });

  it("gets its next release from another manager", async () => {
    await deploy("v7");
    expect(at("exec shop_web.1 cat /www/index.html")).to.equal("v7");
  });
});
