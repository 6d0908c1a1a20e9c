// What commands tell an operator whose change meets another one, or can't take effect.
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { exec, list, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const IMAGE = "localhost/tools:1";

describe("changes that meet", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  const at = (line: string, ...more: string[]): string => tsctl(cluster.node("node1"), ...line.split(" "), ...more);
  const start = (line: string) => startTsctl(cluster.node("node1").socket, line.split(" "));
  const ended = async (line: string) => {
    const command = start(line);
    return { code: await command.exit, text: command.text() };
  };
  const taskOf = (name: string): string =>
    list(cluster, "node1", "service", "ps", name)
      .map(({ ID }) => ID)
      .join();

  before(async () => {
    cluster = await sharedCluster(2);
    const health = "--health-interval 200ms --health-start-interval 200ms --health-start-period 10m --health-cmd";
    at(`service create --name app --update-order start-first -e V=1 ${health}`, '[ "$V" != 2 ]', IMAGE);
  });
  after(() => {
    killBackground();
    at("node update --availability active node2");
  });

  it("fail a release that is taken back before it runs", async () => {
    const release = start("service update --env-add V=2 app");
    await release.printed(/^app\n/);
    at("service rollback app");
    expect(await release.exit).to.equal(1);
    expect(release.text()).to.include("replaced or taken back").and.not.include("converged");
  });

  it("fail a release at its deadline, and roll it back", async () => {
    const flags = "--update-deadline 1s --update-failure-action rollback";
    const { code, text } = await ended(`service update ${flags} --env-add V=2 app`);
    expect([code, exec(cluster, "app.1", "sh", "-c", "echo $V").trim()], text).to.deep.equal([1, "1"]);
    expect(text).to.include("was rolled back: no progress for 1s");
  });

  it("accept a change of Docker's clients that was read during a rollout", () => {
    const socket = join(cluster.node("node1").dir, "run/docker.sock");
    const curl = (path: string, ...more: string[]) =>
      execFileSync("curl", ["-s", "--unix-socket", socket, ...more, `http://node/services/app${path}`], {
        encoding: "utf8",
      });
    at("service update -d --update-deadline 1h --update-monitor 2s --env-add V=3 app");
    const { Version, Spec } = JSON.parse(curl(""));
    at("service wait app");
    const body = JSON.stringify({ ...Spec, Labels: { team: "a" } });
    const post = () => curl(`/update?version=${Version.Index}`, "-H", "Content-Type: application/json", "-d", body);
    expect(post()).to.not.include("message");
    expect(post()).to.include("update out of sequence");
    expect(
      at("service inspect --pretty app")
        .split("\n")
        .filter((line) => /deadline/i.test(line))
        .join(),
    ).to.include("1h");
  });

  it("return from a rotation when the secret is in use, and keep it over a rollback", () => {
    const file = join(cluster.layout.dir, "password");
    for (const verb of ["create", "rotate"]) {
      writeFileSync(file, verb);
      at(`secret ${verb} password`, file);
      if (verb === "create") at("service create --name reader --secret password", IMAGE);
      if (verb === "create") at("service update --label-add team=a reader");
      expect(exec(cluster, "reader.1", "cat", "/run/secrets/password")).to.equal(verb);
    }
    at("service rollback reader");
    expect(exec(cluster, "reader.1", "cat", "/run/secrets/password")).to.equal("rotate");
  });

  it("keep a database that can't move, and name it when its node is drained", async () => {
    at("service create --name db --constraint node.hostname==node2 --mount source=data,target=/data", IMAGE);
    const before = taskOf("db");
    const moved = await ended(
      "service update --constraint-rm node.hostname==node2 --constraint-add node.hostname==node1 db",
    );
    expect([moved.code, taskOf("db")]).to.deep.equal([1, before]);
    expect(moved.text).to.include("the data of volume data is on node2");
    const drained = await ended("node update --availability drain --wait node2");
    expect(drained.text).to.include("db.1 is stopped, and stays down");
  });
});
