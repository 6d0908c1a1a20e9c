// What the commands for releases print, and what the containers get.
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { exec, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

describe("the releases of a stack", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const ended = async (line) => {
    const command = startTsctl(cluster.node("node1").socket, line.split(" "));
    return `${await command.exit}: ${command.text()}`;
  };
  const deploy = (version, password, flags = "-q", more = {}, db = undefined) => {
    const dir = join(cluster.node("node1").dir, "releases");
    const app = {
      image: "localhost/tools:1",
      command: ["sh", "-c", "grep -q good /run/secrets/pw && exec sleep 9999"],
      environment: { V: version },
      secrets: ["pw"],
      stop_grace_period: "0s",
      deploy: {
        update_config: { monitor: password === "good" ? "100ms" : "1m" },
        rollback_config: { monitor: "100ms" },
      },
      ...more,
    };
    mkdirSync(dir, { recursive: true });
    writeFileSync(join(dir, "pw"), password);
    writeFileSync(
      join(dir, "s.yaml"),
      JSON.stringify({ services: { app, db: db && { ...app, ...db } }, secrets: { pw: { file: "./pw" } } }),
    );
    return ended(`stack deploy ${flags} -m v${version} -c ${dir}/s.yaml rel`);
  };
  const seen = () => exec(cluster, "rel_app.1", "sh", "-c", "echo $V $(cat /run/secrets/pw)").trim();

  before(async () => {
    cluster = await sharedCluster(1);
    for (const version of ["1", "2"]) expect(await deploy(version, "good")).to.match(/^0/);
  });
  after(() => {
    killBackground();
    tsctl(cluster.node("node1"), "stack", "rm", "rel");
  });

  it("keep the former password if a deployment with a wrong one is rolled back", async () => {
    expect(await deploy("2", "typo", "--rollback-on-failure")).to.match(/^1.*rel_app keeps the former value/s);
    expect(seen()).to.equal("2 good");
  });

  it("are planned, brought back and listed", async () => {
    expect(await ended("stack rollback --plan --show-values --to 1 rel")).to.match(/^1.*V=2 -> V=1/s);
    expect(await ended("stack rollback --plan --to 7 rel")).to.match(/^255.*keeps no release 7/s);
    expect(await ended("stack rollback --to 1 rel")).to.match(/^0/);
    expect(seen()).to.equal("1 good");
    const rows = list(cluster, "node1", "stack", "history", "rel").map(
      (row) => `${row.Release} ${row.Status} ${row.Message}`,
    );
    expect(rows).to.eql(["4 succeeded ", "3 rolled back v2", "2 succeeded v2", "1 succeeded v1"]);
  });

  it("reach neither new replicas nor `service run` before their promotion", async () => {
    await deploy("3", "good", "-d", { "x-canary": { share: "0%", promote: "manual" } });
    expect(await ended("service scale rel_app=0")).to.match(/^0/);
    expect(await ended("service scale rel_app=1")).to.match(/^0.*keeps its stable version/s);
    expect(seen()).to.equal("1 good");
    expect(await ended("service run rel_app env"))
      .to.include("V=1")
      .and.include("--candidate");
  });

  it("don't come back in silence with two values of a password", async () => {
    const db = { command: ["sleep", "9999"], deploy: { update_config: { monitor: "1ms" } } };
    expect(await deploy("4", "good", "-q", {}, db)).to.match(/^0/);
    expect(await deploy("5", "typo", "-q", {}, db)).to.match(/^1/);
    expect(await ended("service update rel_db")).to.match(/^0/);
    expect(await ended("stack rollback rel")).to.match(/^1.*one in rel_app, another in rel_db/s);
    expect(await ended("status")).to.include("Secret rel_pw has different values");
    const file = join(cluster.node("node1").dir, "releases", "pw");
    writeFileSync(file, "good");
    expect(await ended(`secret rotate rel_pw ${file}`)).to.match(/^0/);
    expect(await ended("status")).not.to.include("different values");
  });
});
