// Clients of Docker against the containers of a node: the command line, Compose, docker-py, dockerode and testcontainers.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import Docker from "dockerode";
import { createWebSocketStream, WebSocket } from "ws";
import { debianDocker } from "#base/testing/debian-package.ts";
import { conformanceProblems } from "#engine-api/testing/conformance.ts";
import { type RecordingProxy, startRecordingProxy } from "#engine-api/testing/recording-proxy.ts";
import { debianCompose } from "#test-cluster/e2e/debian-compose.ts";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";

const PROJECT = `
services:
  web:
    build: .
    init: true
    networks: [front, back]
    volumes: ["data:/www"]
    healthcheck: { test: wget -qO- 127.0.0.1, interval: 200ms, retries: 1000 }
  client:
    image: ${TOOLS}
    networks: [back]
    depends_on: { web: { condition: service_healthy } }
networks: { front: {}, back: { internal: true } }
volumes: { data: {} }
`;

const DOCKERFILE = `FROM localhost/busybox:1
RUN mkdir /www && echo built > /www/index.html
CMD ["httpd", "-f", "-h", "/www"]
`;

/** Creates a CA with certificates for a node and a client, and the folder `stranger` with those of another CA. */
const CERTIFICATES = `set -e
key="-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
mkdir node client stranger
openssl req -x509 $key -keyout ca.key -out ca.pem -subj /CN=CA
openssl req -x509 $key -keyout stranger/key.pem -out stranger/cert.pem -subj /CN=stranger
for name in node client; do
  openssl req -x509 $key -CA ca.pem -CAkey ca.key -keyout $name/key.pem -out $name/cert.pem -subj /CN=$name \\
    -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE
done
for name in node client stranger; do cp ca.pem $name; done`;

describe("Docker's clients and the containers of a node", () => {
  let cluster: TestCluster;
  let home: string;
  let program: string;
  let socket: string;
  let proxy: RecordingProxy;
  let env: NodeJS.ProcessEnv;

  before(async () => {
    program = debianDocker();
    home = mkdtempSync(join(tmpdir(), "tswarm-docker-"));
    cluster = await sharedCluster(1);
    proxy = await startRecordingProxy(join(cluster.node("node1").dir, "run/docker.sock"));
    socket = proxy.socket;
    env = { ...process.env, HOME: home, DOCKER_HOST: `unix://${socket}` };
  });
  after(async () => {
    if (home) rmSync(home, { recursive: true, force: true });
    await proxy?.close();
  });

  /** Runs a command line in a shell, with `docker` in its PATH. Returns its output and exit code. */
  const shell = async (line: string): Promise<{ out: string; err: string; code: number }> => {
    const PATH = `${join(program, "..")}:${process.env.PATH}`;
    const child = spawn("sh", ["-c", line], { env: { ...env, PATH }, stdio: ["ignore", "pipe", "pipe"] });
    const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
    return { out, err, code };
  };

  it("removes a container with --rm whose start is refused, and keeps the reason of others", async () => {
    const { out } = await shell(`docker run -d --name holder -p 18099:80 ${TOOLS} sleep 600 >/dev/null
      docker run --rm --name second -p 18099:80 ${TOOLS} true; echo $?
      docker run --name second -p 18099:80 ${TOOLS} true
      docker inspect -f '{{.State.ExitCode}} {{.State.Error}}' second
      docker rm -f holder; docker start -a second
      docker inspect -f '{{.State.ExitCode}} <{{.State.Error}}>' second; docker rm second`);
    expect(out).to.match(/^125\n128 .*port is already allocated.*\nholder\n0 <>\nsecond\n$/);
  });

  it("stops and removes the containers of a service, which replaces them", async () => {
    await shell(`docker service create -d --no-resolve-image --name again --restart-delay 1ms ${TOOLS} sleep 600`);
    const running = () =>
      eventually("a task runs", 5_000, async () => (await shell("docker ps -qf name=again.1")).out.trim() || false);
    try {
      const stopped = await running();
      expect(await shell(`docker stop -t 0 ${stopped}`)).to.include({ code: 0 });
      const removed = await running();
      expect(removed).not.to.equal(stopped);
      const statistics = text(await new Docker({ socketPath: socket }).getContainer(removed).stats({ stream: true }));
      expect(await shell(`docker rm -f ${removed} && docker ps -aqf id=${removed}`)).to.include({
        out: `${removed}\n`,
      });
      await statistics;
      await running();
    } finally {
      await shell("docker service rm again; docker rm -f $(docker ps -aqf name=again.1)");
    }
  });

  it("waits for the new replicas of a service that was updated before", async () => {
    const timers = "--update-monitor 100ms --rollback-monitor 100ms --stop-grace-period 1ms";
    const health = "--health-cmd 'test -f /up' --health-interval 100ms --health-retries 1000";
    const replicas = "docker service ls -f name=slow --format '{{.Replicas}}'";
    const status = "docker service inspect -f '{{with .UpdateStatus}}{{.State}}{{end}}' slow";
    try {
      await shell(`docker service create -q --no-resolve-image --name slow ${timers} ${health} ${TOOLS} \\
          sh -c 'sleep 1; touch /up; sleep 600'
        docker service update -d --env-add A=1 slow`);
      await eventually("it is updated", 20_000, async () => (await shell(status)).out === "completed\n");
      const { out } = await shell(`set -e
        docker service scale slow=2 >&2; ${replicas}
        docker service update --label-add a=1 --replicas 3 slow >&2; ${replicas}
        docker service scale slow=1 >&2
        docker service rollback slow >&2; ${replicas}`);
      expect(out).to.equal("2/2\n3/3\n3/3\n");
    } finally {
      await shell("docker service rm slow");
      await eventually("its tasks are gone", 20_000, async () => (await shell("docker ps -aqf name=slow")).out === "");
    }
  });

  it("removes a policy only with the label that the refusal names, and only once", async () => {
    const policy = "org.tswarm.policy.allow-from";
    const open = `docker service update -d --label-rm ${policy}`;
    try {
      await shell(`docker service create -d --no-resolve-image --replicas 0 --name shut -l ${policy}=none ${TOOLS}`);
      const { err } = await shell(`${open} shut`);
      expect(err).to.contain("this update removes allow_from of shut");
      const allowed = `${open} --label-add ${/tswarm\.allow-opening=\w+/.exec(err)![0]} shut`;
      const close = `docker service update -d --label-add ${policy}=none shut`;
      const outcomes = [];
      for (const line of [allowed, close, allowed, "docker service rollback -d shut"]) outcomes.push(await shell(line));
      expect(outcomes.map(({ code }) => code)).to.eql([0, 0, 1, 1]);
      expect(outcomes[3].err).to.contain("tsctl service rollback --allow-opening shut");
    } finally {
      await shell("docker service rm shut");
    }
  });

  it("starts a container again after it was disconnected from a removed network", async () => {
    const { out, err } = await shell(`docker network create brief >&2
      docker run --name left --network brief ${TOOLS} true
      docker network rm brief >&2
      docker start left; echo $?
      docker network disconnect -f brief left && docker network connect bridge left && docker start -a left; echo $?
      docker rm left`);
    expect(out, err).to.equal("1\n0\nleft\n");
  });

  it("lists containers by the base of their image, and with its id after the tag has moved", async () => {
    const build = (step: string) =>
      `printf 'FROM localhost/busybox:1\\n${step}\\n' | DOCKER_BUILDKIT=0 docker build -q -t moving -`;
    const list = (ancestor: string) => `echo $(docker ps -a -f ancestor=${ancestor} --no-trunc --format '{{.Image}}')`;
    const { out, err } = await shell(`${build("RUN touch /a")}
      docker create --name built moving >&2
      ${list("localhost/busybox:1")}; ${list(TOOLS)}
      ${build("ENV A=1")} >&2
      ${list("localhost/busybox:1")}; ${list("moving")}
      docker rm built >&2; docker rmi moving >&2`);
    const [id = "", ...lists] = out.split("\n");
    await shell(`docker rmi ${id}`);
    expect(lists, err).to.deep.equal(["moving", "", id, "", ""]);
  });

  it("prefers the volumes of another container to a path, but not to --mount", async () => {
    const read = (flags: string) => `docker run --rm --volumes-from giver ${flags} ${TOOLS} ls /data; echo $?`;
    const { out, err } = await shell(`docker run --name giver -v /data ${TOOLS} touch /data/file
      ${read("-v /data")}; ${read("--mount dst=/data")}`);
    const flags = ["--rm", "--volumes-from", "giver", "-v", "/data"];
    const byTsctl = tsctl(cluster.node("node1"), "run", ...flags, TOOLS, "ls", "/data");
    await shell("docker rm -v giver");
    expect([out, byTsctl.trim()], err).to.deep.equal(["file\n0\n0\n", "file"]);
  });

  it("runs containers with input, output, exit code and terminal", async () => {
    expect(await shell(`docker run --rm ${TOOLS} sh -c 'echo out; echo err >&2; exit 7'`)).to.deep.equal({
      out: "out\n",
      err: "err\n",
      code: 7,
    });
    // The end of the input ends the program, and the output that follows is not lost.
    const sum = await shell(`head -c 3000000 /dev/zero | docker run -i --rm ${TOOLS} sh -c 'wc -c; echo end'`);
    expect(sum).to.deep.equal({ out: "3000000\nend\n", err: "", code: 0 });
    const typed = `(sleep 1; echo 'echo $((40+2)); exit 3') | script -qec "docker run -it --rm ${TOOLS} sh" /dev/null`;
    expect(await shell(typed))
      .to.deep.include({ code: 3 })
      .and.have.property("out")
      .that.contains("42\r\n");
    const missing = await shell(`docker run --rm ${TOOLS} nosuch`);
    expect([missing.code, missing.err]).to.have.property("0", 127);
    expect(missing.err).to.contain('exec: "nosuch": executable file not found in $PATH');
    expect((await shell("docker ps -aq")).out).to.equal("");
  });

  it("follows, inspects, changes and removes a container", async () => {
    const flags =
      "-p 8085:80 -l app=demo -e X=1 -m 64m --restart unless-stopped --health-cmd true --health-interval 1s";
    const id = (await shell(`docker run -d --name web ${flags} localhost/web:1`)).out.trim();
    expect(id).to.match(/^[0-9a-f]{64}$/);
    const format = "{{.Names}} {{.State}} {{.Ports}}";
    for (const filter of [
      "name=^/web$",
      "label=app=demo",
      "status=running",
      "publish=8085",
      "ancestor=localhost/web:1",
    ])
      expect((await shell(`docker ps --filter ${filter} --format '${format}'`)).out, filter).to.match(
        /^web running .*8085->80/,
      );
    expect((await shell("docker ps -q --filter label=app=other")).out).to.equal("");
    expect((await shell("docker exec web sh -c 'echo $X; exit 4'")).code).to.equal(4);
    expect(
      (await shell(`docker inspect -f '{{.Config.Env}} {{.HostConfig.RestartPolicy.Name}}' ${id.slice(0, 5)}`)).out,
    ).to.match(/\[X=1 .*\] unless-stopped/);
    expect((await shell("docker top web")).out).to.contain("nginx");
    expect((await shell("docker stats --no-stream --format '{{.Name}} {{.MemUsage}}'")).out).to.match(
      /^web .* \/ 64MiB/,
    );
    await eventually("it answers", 20_000, () => cluster.onHost("node1", "curl", "-sf", "http://127.0.0.1:8085/"));
    const stats = await shell(
      `curl -s --unix-socket ${cluster.node("node1").dir}/run/docker.sock http://node/containers/web/stats?stream=0`,
    );
    const { memory_stats, networks } = JSON.parse(stats.out);
    expect(memory_stats.stats).to.include.keys("active_anon", "pgfault");
    expect(networks.eth0.rx_packets).to.be.within(1, networks.eth0.rx_bytes);
    expect((await shell("docker update -m 128m web && docker rename web site && docker pause site")).code).to.equal(0);
    expect((await shell("docker ps --format '{{.Names}} {{.Status}}'")).out).to.match(/^site Up .*\(Paused\)/);
    expect((await shell("docker unpause site && docker restart -t 1 site && docker stop -t 1 site")).code).to.equal(0);
    expect((await shell("docker rm site; docker rm site")).err).to.contain("No such container: site");
    expect((await shell("docker diff site")).err).to.contain("No such container: site");
  });

  it("shares /dev/shm with containers that join a shareable one", async () => {
    await shell(`docker run -d --name owner --ipc shareable --shm-size 1m ${TOOLS}`);
    await shell(
      `docker run --rm --ipc container:owner --shm-size 2m ${TOOLS} sh -c 'grep shm /proc/mounts >/dev/shm/a'`,
    );
    expect((await shell("docker exec owner cat /dev/shm/a")).out).to.match(/nosuid,nodev,noexec.*size=1024k/);
    await shell(`docker run -d --name private ${TOOLS}`);
    await shell(`docker run -d --name mounted --ipc shareable --tmpfs /dev/shm:exec ${TOOLS}`);
    for (const name of ["private", "mounted"]) {
      const { err } = await shell(`docker run --name joins --ipc container:${name} ${TOOLS} true; docker rm joins`);
      expect(err).to.contain("non-shareable IPC");
    }
    expect((await shell("docker rm -f owner private mounted")).code).to.equal(0);
    expect(cluster.onHost("node1", "cat", "/proc/mounts")).not.to.match(/containers\/\w+\/shm/);
  });

  it("runs commands as Docker does, and kills a container between its restarts", async () => {
    await shell(`docker run -d --name loop --restart always ${TOOLS} sh -c 'until test -e /end; do sleep 0.1; done'`);
    expect((await shell("docker exec -e UNSET loop env")).out).not.to.contain("UNSET");
    expect((await shell("docker exec loop nosuch")).err).to.contain('"nosuch": executable file not found in $PATH');
    await shell("docker exec loop touch /end");
    const state = async () => (await shell("docker inspect -f '{{.State.Status}}' loop")).out.trim();
    await eventually("it waits for a restart", 60_000, async () => (await state()) === "restarting");
    expect(await shell("docker kill loop")).to.include({ code: 0 });
    await eventually("it has ended", 20_000, async () => (await state()) === "exited");
    await shell("docker rm loop");
  });

  it("answers all clients that update a container at the same time", async () => {
    await shell(`docker run -d --name contended ${TOOLS} sleep infinity`);
    const container = new Docker({ socketPath: socket }).getContainer("contended");
    const shares = Array.from({ length: 20 }, (_, i) => 100 + i);
    await Promise.all(shares.map((CpuShares) => container.update({ CpuShares })));
    expect((await container.inspect()).HostConfig.CpuShares).to.be.oneOf(shares);
    await container.remove({ force: true });
  });

  it("finds a linked container that is created later on its network", async () => {
    await shell("docker network create linked");
    const onNetwork = "docker run -d --network linked";
    expect(await shell(`${onNetwork} --name early --link late:db ${TOOLS} sleep infinity`)).to.include({ code: 0 });
    await shell(`${onNetwork} --name late ${TOOLS} sleep infinity`);
    await eventually("the name works", 10_000, async () => (await shell("docker exec early ping -c 1 db")).code === 0);
    await shell("docker rm -f early late; docker network rm linked");
  });

  it("shows events with the words of Docker", async () => {
    const since = Date.now() / 1_000;
    await shell(`docker run --name short ${TOOLS} sh -c 'exit 5'; docker rm short`);
    const listed = await shell(
      `docker events --since ${since} --until ${Date.now() / 1_000} --filter container=short --format '{{.Action}} {{.Actor.Attributes.exitCode}}'`,
    );
    const actions = listed.out
      .trim()
      .split("\n")
      .map((line) => line.replace(" <no value>", "").trim());
    expect(actions.filter((action) => !action.startsWith("attach"))).to.deep.equal([
      "create",
      "start",
      "die 5",
      "destroy",
    ]);
  });

  it("passes what docker-py's users rely on", () => {
    const script = join(import.meta.dirname, "docker-py-containers.py");
    const output = execFileSync("/usr/bin/python3", [script], { env, encoding: "utf8", stdio: "pipe" });
    expect(output.trim().split("\n").at(-1)).to.equal("passed");
  });

  it("connects dockerode to a container, with and without an upgrade", async () => {
    const docker = new Docker({ socketPath: socket });
    const container = await docker.createContainer({ Image: TOOLS, Cmd: ["cat"], OpenStdin: true, Tty: true });
    const options = { stream: true, stdin: true, stdout: true };
    const typing = await container.attach({ ...options, hijack: true });
    const reading = await container.attach({ ...options, stdin: false });
    await container.start();
    const firstLine = (stream: NodeJS.ReadableStream): Promise<string | undefined> =>
      new Promise((resolve) => {
        let output = "";
        stream.on("data", (data) => {
          output += data;
          if (output.includes("\n")) resolve(output.split("\n")[0]);
        });
      });
    const outputs = Promise.all([typing, reading].map(firstLine));
    typing.write("hello\n");
    expect(await outputs).to.deep.equal(["hello\r", "hello\r"]);
    await container.remove({ force: true });
  });

  it("attaches over a WebSocket, but not on the read-only socket", async () => {
    await shell(`docker run -di --name echo ${TOOLS} sh -c 'read line; echo "got $line" >&2'`);
    const path = "/containers/echo/attach/ws?stream=1&stdin=1&stderr=1";
    const readOnly = new WebSocket(`ws+unix:${join(cluster.node("node1").dir, "run/docker-ro.sock")}:${path}`);
    expect(String(await once(readOnly, "error"))).to.contain("403");
    const webSocket = new WebSocket(`ws+unix:${socket}:${path}`);
    const connection = createWebSocketStream(webSocket);
    connection.write("hello\n");
    expect(await text(connection)).to.equal("got hello\n");
    await shell("docker rm -f echo");
  });

  it("starts containers for testcontainers", () => {
    const script = join(import.meta.dirname, "testcontainers-session.ts");
    const variables = [`DOCKER_HOST=unix://${socket}`, "TESTCONTAINERS_RYUK_DISABLED=true"];
    // On the node, because it connects to the published port.
    const output = cluster.onHost("node1", "env", ...variables, process.execPath, script);
    expect(JSON.parse(output)).to.deep.equal({ hasPort: true, output: "in\n", exitCode: 2 });
  });

  it("runs a project of Compose with a built service, networks and a volume", async () => {
    const compose = `${debianCompose()} -p shop`;
    const project = mkdtempSync(join(home, "project-"));
    writeFileSync(join(project, "docker-compose.yml"), PROJECT);
    writeFileSync(join(project, "Dockerfile"), DOCKERFILE);
    const run = async (args: string): Promise<string> => {
      const { out, err, code } = await shell(`cd ${project} && ${compose} ${args}`);
      expect(code, err).to.equal(0);
      return out;
    };
    await run("up -d web");
    const web = await shell("docker ps -q --filter name=shop_web");
    expect(await run("run --rm -T client curl -s web")).to.equal("built\n");
    // Compose finds the settings that it has written, so it keeps the container.
    expect(await shell("docker ps -q --filter name=shop_web")).to.deep.equal(web);
    await run("down --volumes --rmi local");
    const left = ["ps -a", "network ls", "volume ls", "images"].map((list) => `docker ${list}`).join("; ");
    expect((await shell(left)).out).not.to.contain("shop");
  });

  it("serves clients with a certificate over the network, and no others", async () => {
    const certificates = mkdtempSync(join(home, "certificates-"));
    execFileSync("sh", ["-c", CERTIFICATES], { cwd: certificates, stdio: "pipe" });
    process.kill(cluster.agentPid("node1"), "SIGTERM");
    await eventually("the agent to end", 10_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1", "--docker-addr=127.0.0.1:2376", `--docker-certs=${certificates}/node`);
    const remote = (name: string, ...args: string[]): string[] => [
      ...[`DOCKER_CERT_PATH=${certificates}/${name}`, program, "-H", "tcp://127.0.0.1:2376"],
      ...args,
    ];
    const onNode = (name: string, ...args: string[]): string =>
      cluster.onHost("node1", "env", ...remote(name, ...args));
    await eventually("the manager to answer", 20_000, () => onNode("client", "--tlsverify", "node", "ls"));
    const count = cluster.command(
      "node1",
      "env",
      ...remote("client", "--tlsverify", "run", "-i", "--rm", TOOLS, "wc", "-c"),
    );
    expect(await shell(`head -c 300000 /dev/zero | ${count.join(" ")}`)).to.include({ out: "300000\n", code: 0 });
    expect(() => onNode("stranger", "--tlsverify", "ps")).to.throw("error during connect");
    expect(() => onNode("client", "ps")).to.throw("error during connect");
  });

  it("has sent and received only what Docker's specification describes", () => {
    expect(conformanceProblems(proxy.exchanges())).to.deep.equal([]);
  });
});
