import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { exec, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const stackFile = (version, migration) => `services:
  migrate:
    image: localhost/tools:1
    command: ["${migration}"]
    secrets: [key]
    deploy: { mode: replicated-job, restart_policy: { condition: none } }
  web:
    image: localhost/tools:1
    command: [sh, -c, "grep -q wrong /run/secrets/key || exec sleep 600"]
    environment: { V: "${version}" }
    secrets: [key]
    stop_grace_period: 0s
    depends_on: { migrate: { condition: service_completed_successfully } }
    deploy: { replicas: 2, update_config: { monitor: 2s } }
secrets:
  key: { file: held.key }
`;

describe("a rotation while a release waits for a failed migration", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const ended = async (line) => {
    const command = startTsctl(cluster.node("node1").socket, line.split(" "));
    return { code: await command.exit, text: command.text() };
  };
  const write = (name, text) => {
    writeFileSync(join(cluster.layout.dir, name), text);
    return join(cluster.layout.dir, name);
  };
  const deploy = (...release) => ended(`stack deploy -c ${write("held.yaml", stackFile(...release))} held`);
  const rotate = (value) => ended(`secret rotate held_key ${write("held.key", value)}`);
  const seenBy = (slot) => exec(cluster, `held_web.${slot}`, "sh", "-c", "echo $V/$(cat /run/secrets/key)").trim();

  before(async () => {
    cluster = await sharedCluster(1);
  });
  after(() => {
    killBackground();
    tsctl(cluster.node("node1"), "stack", "rm", "held");
  });

  it("stops a wrong value at the first replica, and waits until all have the right one", async () => {
    write("held.key", "one");
    expect([(await deploy(1, "true")).code, (await deploy(2, "false")).code]).to.eql([0, 1]);

    const wrong = await rotate("wrong");
    expect(wrong.text).to.contain("the rotation of service held_web is paused: 1 of 2 tasks failed");
    expect([wrong.code, seenBy(2)]).to.eql([1, "1/one"]);
    expect((await ended("status")).text).to.contain("The rotation of secret held_key is paused in held_web");

    const right = await rotate("two");
    expect(right.text).to.contain("a rotation does not run migration held_migrate");
    expect([right.code, seenBy(1), seenBy(2)]).to.eql([0, "1/two", "1/two"]);
    expect((await ended("status")).text).not.to.contain("The rotation of secret");
  });

  it("is neither undone nor spread by a rollback of the stack", async () => {
    await rotate("wrong");
    const { code, text } = await ended("stack rollback held");
    expect(text).to.contain("tsctl secret rotate held_key FILE");
    expect([code, seenBy(2)]).to.eql([1, "1/two"]);
  });
});
