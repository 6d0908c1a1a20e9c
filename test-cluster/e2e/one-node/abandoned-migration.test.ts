import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, exec, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const stackFile = (version: number, migration: string): string => `services:
  migrate:
    image: localhost/tools:1
    command: ["${migration}"]
    deploy: { mode: replicated-job, restart_policy: { condition: none } }
  web:
    image: localhost/tools:1
    environment: { V: "${version}" }
    stop_grace_period: 0s
    depends_on: { migrate: { condition: service_completed_successfully } }
    deploy: { update_config: { monitor: 100ms } }
`;

describe("a release whose failed migration is rolled back", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  const ended = async (line: string) => {
    const command = startTsctl(cluster.node("node1").socket, line.split(" "));
    return { code: await command.exit, text: command.text() };
  };
  const deploy = (version: number, migration: string) => {
    const file = join(cluster.layout.dir, "abandoned.yaml");
    writeFileSync(file, stackFile(version, migration));
    return ended(`stack deploy -c ${file} schema`);
  };
  const version = (): string => exec(cluster, "schema_web.1", "sh", "-c", "echo $V").trim();

  before(async () => {
    cluster = await sharedCluster(1);
  });
  after(() => {
    killBackground();
    at("stack rm schema");
  });

  it("keeps the former version, and status says how to go on", async () => {
    expect((await deploy(1, "true")).code).to.equal(0);
    expect((await deploy(2, "false")).code).to.equal(1);
    const scaled = await ended("service scale schema_web=2");
    expect(scaled.code, scaled.text).to.equal(0);
    expect(scaled.text).to.include("keeps its former version, because its update waits for schema_migrate");
    expect(exec(cluster, "schema_web.2", "sh", "-c", "echo $V").trim()).to.equal("1");
    at("service rollback schema_migrate");
    await eventually("status names the migration", 5_000, async () =>
      (await ended("status")).text.includes("schema_migrate, which was rolled back before it completed"),
    );
    expect(version()).to.equal("1");
    at("stack rollback schema");
    expect([version(), at("service inspect --format {{.waitsFor}} schema_web").trim()]).to.eql(["1", ""]);
    expect([(await deploy(2, "true")).code, version()]).to.eql([0, "2"]);
  });
});
