// Docker's clients deploy a changed application again, on a node that is in no cluster at first.
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { dockerEnvironment } from "#base/testing/docker-clients.ts";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";

const COMPOSE = `
name: app
x-web: &web { image: "localhost/web:1", stop_grace_period: 0s, environment: [V] }
services:
  api: { <<: *web, scale: 2 }
  worker: { <<: *web, networks: [default, back] }
networks: { back: {} }
`;

const STACK = `
services:
  a: { image: "localhost/busybox:1", command: sleep infinity, stop_grace_period: 0s, secrets: [key], configs: [page] }
secrets: { key: { file: ./key } }
configs: { page: { file: ./key } }
`;

describe("Docker's clients on one node", () => {
  let cluster = null;
  let home = "";
  let env = {};
  const docker = (line) =>
    execFileSync("docker", line.split(" "), { env, cwd: home, encoding: "utf8", stdio: "pipe" }).trim();
  const write = (name, text) => writeFileSync(join(home, name), text);

  before(async () => {
    cluster = await startCluster("tswagain", 205, 1, 1);
    tsctl(cluster.node("node1"), "cluster", "leave", "--force");
    home = mkdtempSync(join(tmpdir(), "tswarm-again-"));
    env = dockerEnvironment(join(home, "config"), join(cluster.node("node1").dir, "run/docker.sock"), ["compose"]);
  });
  after(async () => {
    rmSync(home, { recursive: true, force: true });
    await cluster?.down();
  });

  it("recreate containers with their former addresses", () => {
    write("compose.yaml", COMPOSE);
    const up = (version) => {
      write(".env", `V=${version}`);
      docker("compose up -d");
      return JSON.parse(docker("inspect app-api-1 app-api-2 app-worker-1"));
    };
    const addresses = ({ NetworkSettings }) =>
      Object.values(NetworkSettings.Networks)
        .map((n) => n.IPAddress)
        .sort();
    const [first, second] = [up(1), up(2)];
    for (const { Config } of second) expect(Config.Env).to.include("V=2");
    expect(new Set(first.flatMap(addresses)).size).to.equal(4);
    expect(second.map(addresses)).to.deep.equal(first.map(addresses));
  });

  it("connect containers on a macvlan network without a parent", () => {
    docker("network create -d macvlan alone");
    docker("run -d --name server --network alone localhost/web:1");
    expect(docker("run --rm --network alone localhost/busybox:1 ping -c1 -W5 server")).to.contain("1 packets received");
    expect(tsctl(cluster.node("node1"), "net", "doctor")).to.contain("no differences");
  });

  it("deploy a stack again after its secret and its config have changed", async () => {
    docker("swarm init --advertise-addr lo");
    write("stack.yaml", STACK);
    for (const text of ["one", "two"]) {
      write("key", text);
      docker("stack deploy -d -c stack.yaml s");
      await eventually(`the task has "${text}"`, 30_000, () =>
        expect(tsctl(cluster.node("node1"), "exec", "s_a.1", "cat", "/run/secrets/key", "/page")).to.equal(text + text),
      );
    }
    expect(docker("secret ls --format {{.Name}}")).to.equal("s_key");
  });

  it("deploy services of one image with a VOLUME together, but rename none without --prune", async () => {
    docker("create --name base localhost/busybox:1");
    execFileSync("docker", ["commit", "-c", "VOLUME /data", "base", "localhost/kept:1"], { env });
    const deploy = (...names) => {
      const line = (name) =>
        `  ${name}: { image: "localhost/kept:1", command: sleep infinity, environment: [A=${name}] }`;
      write("stack.yaml", ["services:", ...names.map(line)].join("\n"));
      docker("stack deploy -d -c stack.yaml v");
    };
    // The first ones have their volumes before the last one is created.
    const others = Array.from({ length: 11 }, (_, n) => `s${n}`);
    deploy("db", ...others);
    await eventually("the volumes exist", 30_000, () => expect(docker("volume ls -q")).to.include("v_db.1.data"));
    expect(() => deploy("pg", ...others)).to.throw("add --prune");
  });
});
