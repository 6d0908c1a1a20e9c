// Releases of one replica behind a route, without a canary, while two proxies together get 10 requests a second.

import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { visit } from "#test-cluster/harness/routes/visitor.ts";

const PROGRAM = join(ROOT, "test-cluster/harness/routes/releases/main.ts");

describe("releases that are judged by their requests", function () {
  this.timeout(300_000);
  let cluster: TestCluster;
  let senders = [];
  const web = () => JSON.parse(tsctl(cluster.node("node1"), "service", "inspect", "shop_web"))[0];
  const deploy = async (release) => {
    const service = {
      image: "localhost/busybox:1",
      volumes: APP.flatMap((flag) => /src=(.*),dst=(.*),/.exec(flag)?.slice(1).concat("ro").join(":") ?? []),
      command: ["/ld.so", "/node", PROGRAM, "serve"],
      healthcheck: { test: "nc 127.0.0.1 8000 -e true", interval: "1m", start_period: "1m", start_interval: "300ms" },
      environment: { RELEASE: release },
      "x-ports": ["plain.test:8000/http", { host: "shop.example.com", port: 8000, issuer: "local" }],
      deploy: { update_config: { failure_action: "rollback" } },
    };
    const file = join(cluster.layout.dir, "compose.yaml");
    writeFileSync(file, JSON.stringify({ services: { web: service } }));
    const command = startTsctl(cluster.node("node1").socket, ["stack", "deploy", "-c", file, "shop"]);
    return { code: await command.exit, text: command.text() };
  };

  before(async () => {
    cluster = await startCluster("tswjudged", 184, 2, 1);
    expect(await deploy("a")).to.include({ code: 0 });
    const { enter } = await visit(cluster);
    senders = ["node1", "node2"].map((name) => {
      const words = [PROGRAM, "send", `http://${cluster.node(name).ipv4}/`, "plain.test", "5"];
      return spawn("nsenter", [enter, process.execPath, ...words], { stdio: ["ignore", "ignore", "inherit"] });
    });
    await eventually(
      "there is a baseline",
      60_000,
      () => list(cluster, "node1", "route", "stats", "plain.test")[0].Requests >= 100,
    );
  });
  after(() => {
    for (const child of senders) child.kill();
    killBackground();
    return cluster?.down();
  });

  for (const release of ["broken", "fifth"])
    it(`roll the release "${release}" back, and give the figures`, async () => {
      const { code, text } = await deploy(release);
      expect(code, text).to.equal(1);
      expect(text).to.match(/rolled back: the new version failed [1-9]\d* of \d+ requests/);
      expect(web().spec.task.container.env.RELEASE).to.equal("a");
      expect(list(cluster, "node1", "stack", "history", "shop")[0].Status).to.equal("rolled back");
    });

  it("roll one back whose requests hang", async () => {
    const { code, text } = await deploy("hangs");
    expect([code, web().spec.task.container.env.RELEASE], text).to.eql([1, "a"]);
    expect(text).to.match(/rolled back: the new version has not answered \d+ of \d+ requests/);
  });

  it("complete a good one", async () => {
    const { code, text } = await deploy("b");
    expect(code, text).to.equal(0);
  });
});
