// Sessions of the current versions of Docker's command line, Compose and Traefik. A proxy records their requests and the
// answers, which are compared with Docker's specification after each session.
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { expect } from "chai";
import { dockerEnvironment, installDockerClients } from "#base/testing/docker-clients.ts";
import { conformanceProblems } from "#engine-api/testing/conformance.ts";
import { type RecordingProxy, startRecordingProxy } from "#engine-api/testing/recording-proxy.ts";
import { eventually, startCluster } from "#test-cluster/e2e/fixture.ts";
import { type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";

const TOOLS = "localhost/tools:1";

const DOCKERFILE = `FROM localhost/busybox:1
ARG TEXT=built
RUN mkdir /www && echo $TEXT > /www/index.html
CMD ["httpd", "-f", "-v", "-h", "/www"]
`;

const PROJECT = `
name: shop
services:
  web:
    build: { context: ., args: { TEXT: composed } }
    init: true
    ports: ["8086:80"]
    networks: [front, back]
    volumes: ["data:/data"]
    healthcheck: { test: wget -qO- 127.0.0.1, interval: 200ms, retries: 1000 }
  client:
    image: ${TOOLS}
    init: true
    command: sh -c 'curl -s web; exec sleep infinity'
    environment: [MODE]
    networks: [back]
    configs: [greeting]
    depends_on: { web: { condition: service_healthy } }
networks: { front: {}, back: { internal: true } }
volumes: { data: {} }
configs: { greeting: { content: hello } }
`;

const RESTARTS = `
name: restarts
services:
  flaky:
    image: localhost/busybox:1
    restart: on-failure
    command: sh -c 'echo >> /runs; echo run $$(wc -l < /runs); sleep $SECONDS_OF_RUN; [ $$(wc -l < /runs) = $RUNS ]'
`;

const STACK = `
services:
  web:
    image: localhost/web:\${VERSION}
    networks: [front]
    secrets: [key]
    configs: [page]
    deploy:
      replicas: 2
      update_config: { order: start-first, monitor: 100ms }
      labels:
        traefik.http.routers.service.rule: Host(\`service.test\`)
        traefik.http.services.service.loadbalancer.server.port: 80
networks: { front: { attachable: true } }
secrets: { key: { file: ./Dockerfile } }
configs: { page: { file: ./Dockerfile } }
`;

describe("current clients of Docker", () => {
  let cluster: TestCluster;
  let home: string;
  let runDir: string;
  let env: NodeJS.ProcessEnv;
  let proxy: RecordingProxy;
  const followers: ChildProcess[] = [];

  before(async () => {
    home = mkdtempSync(join(tmpdir(), "tswarm-clients-"));
    mkdirSync(join(home, "project"));
    const files = { Dockerfile: DOCKERFILE, "compose.yaml": PROJECT, "restarts.yaml": RESTARTS, "stack.yaml": STACK };
    for (const [name, content] of Object.entries(files)) writeFileSync(join(home, "project", name), content);
    cluster = await startCluster("tswcur", 120, 1, 1);
    runDir = join(cluster.node("node1").dir, "run");
    proxy = await startRecordingProxy(join(runDir, "docker.sock"));
    env = dockerEnvironment(join(home, "config"), proxy.socket, ["compose"]);
  });
  after(async () => {
    for (const follower of followers) follower.kill("SIGKILL");
    await proxy?.close();
    await cluster?.down();
    if (home) rmSync(home, { recursive: true, force: true });
  });

  const start = (line: string) => spawn("sh", ["-ec", line], { env, cwd: join(home, "project") });

  /** Runs command lines in a shell, and returns their output. The first one that fails ends them. */
  const shell = async (line: string, expectedCode = 0): Promise<string> => {
    const child = start(line);
    child.stdin.end();
    const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "close")]);
    expect(code, `${line}\n${out}${err}`).to.equal(expectedCode);
    return out;
  };

  /** Starts a command that goes on. `shows` waits until its output matches. */
  const follow = (command: string) => {
    const child = start(`exec ${command}`);
    followers.push(child);
    let output = "";
    for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (output += data));
    return {
      child,
      ended: once(child, "close").then(([code]) => code),
      shows: (pattern: RegExp) =>
        eventually(`${command} shows ${pattern}`, 20_000, () => expect(output).to.match(pattern)),
    };
  };

  it("runs containers with docker, and follows their logs and events", async () => {
    const events = follow(`docker events --since 0 --filter container=box --format '{{.Action}}'`);
    expect(await shell(`echo in | docker run -i --rm ${TOOLS} sh -c 'cat; exit 7'`, 7)).to.equal("in\n");
    await shell(`docker run --rm ${TOOLS} nosuch`, 127);
    await shell(`docker run -d --name box --init -p 8085:80 ${TOOLS} sh -c 'mkfifo /pipe; echo first; cat /pipe'`);
    const logs = follow("docker logs -f box");
    await logs.shows(/^first\n$/);

    const terminal = follow(`script -qec "stty rows 30 cols 100; docker exec -it box sh" /dev/null`);
    await terminal.shows(/# $/);
    terminal.child.stdin.write('until [ "$(stty size)" = "30 100" ]; do sleep 0.1; done; echo $((40+2)); exit 3\n');
    await terminal.shows(/42\r/);
    expect(await terminal.ended).to.equal(3);

    expect(await shell("docker cp . box:/copy; docker cp box:/copy/Dockerfile - | tar -xO")).to.equal(DOCKERFILE);
    expect(await shell("docker diff box")).to.contain("A /copy/Dockerfile");
    expect(await shell("docker port box 80")).to.contain(":8085");
    expect(await shell("docker ps --size --format '{{.Names}} {{.State}}'")).to.equal("box running\n");
    await shell("docker top box; docker update --memory 64m box; docker pause box; docker unpause box");
    await shell("docker exec box sh -c 'echo last > /pipe' || true");
    await logs.shows(/^first\nlast\n$/);
    expect(await logs.ended).to.equal(0);
    expect(await shell("docker wait box; docker rename box box2; docker rm box2")).to.equal("0\nbox2\n");
    await events.shows(/^create\nstart\n.*^pause\nunpause\n.*^die\n/ms);
  });

  it("builds, saves and removes images with docker", async () => {
    await shell("docker build -t site .; docker tag site site:2; docker save -o ../site.tar site:2; docker rmi site:2");
    expect(await shell("docker load -i ../site.tar")).to.contain("site:2");
    expect(await shell("docker run --name made site:2 cat /www/index.html")).to.equal("built\n");
    await shell("docker commit made site:3; docker export made | docker import - site:4; docker container prune -f");
    expect(await shell("docker images")).to.contain("site:4");
    await shell("docker history site; docker inspect site; docker rmi site site:2 site:3 site:4");
    // Portainer offers these drivers in its forms, except "host" and "null".
    expect(await shell("docker info -f '{{.Plugins.Network}} {{.Plugins.Log}}'")).to.match(/ null .* local /);
    await shell("docker version; docker system df -v; docker system prune -f --volumes");
  });

  it("runs a project with Compose", async () => {
    const containers = async () => (await shell("docker compose ps -q web; docker compose ps -q client")).split("\n");
    await shell("docker compose up -d --wait");
    const [web, client] = await containers();
    // The client asks only once, so the server was healthy before.
    await follow("docker compose logs -f client").shows(/client-1 +\| composed/);
    await shell("docker compose up -d");
    expect(await containers()).to.deep.equal([web, client, ""]);
    await shell("MODE=new docker compose up -d");
    expect(await containers())
      .to.include(web)
      .and.not.to.include(client);
    expect(await shell("docker compose exec client sh -c 'echo $MODE; cat /greeting; exit 4'", 4)).to.equal(
      "new\nhello",
    );
    expect(await shell("docker compose run --rm client curl -s web")).to.equal("composed\n");
    expect(await shell("docker compose port web 80")).to.contain(":8086");
    await shell("docker compose images; docker compose ls; docker compose down -v --rmi local");
    const left = await shell("docker ps -a; docker network ls; docker volume ls; docker images");
    expect(left).not.to.contain("shop");
  });

  // Compose follows the log again after each start.
  for (const [seconds, runs] of [
    [2, ["run 1", "run 2", "run 3"]],
    [0, ["run 1", "run 2"]],
  ])
    it(`shows each line of a restarting container once with Compose, if a run takes ${seconds} s`, async () => {
      const compose = `SECONDS_OF_RUN=${seconds} RUNS=${runs.length} docker compose -f restarts.yaml`;
      const output = await shell(`trap '${compose} down' EXIT; ${compose} up`);
      expect(output.match(/run \d/g), output).to.deep.equal(runs);
    });

  it("deploys a stack and updates it, while Traefik routes requests to its tasks and to a container", async () => {
    await shell("VERSION=1 docker stack deploy --detach -c stack.yaml site");
    const mounts = `-v ${installDockerClients()}/traefik:/traefik:ro -v ${runDir}/docker-ro.sock:/var/run/docker.sock`;
    const flags = [
      "--entrypoints.web.address=:80 --global.checknewversion=false --providers.providersthrottleduration=100ms",
      "--providers.docker --providers.swarm --providers.swarm.refreshseconds=1",
    ].join(" ");
    await shell(`docker run -d --name traefik --network site_front -p 8087:80 ${mounts} ${TOOLS} /traefik ${flags}`);
    const answers = (host: string, pattern: RegExp) =>
      eventually(`${host} answers ${pattern}`, 30_000, () => {
        const url = `http://${cluster.node("node1").ipv4}:8087`;
        return expect(cluster.onHost("node1", "curl", "-s", "-m", "5", "-H", `Host: ${host}`, url)).to.match(pattern);
      });
    await answers("service.test", /^\S+ 1 /);

    // Traefik learns of this container by events.
    const label = "'traefik.http.routers.single.rule=Host(`single.test`)'";
    await shell(`docker run -d --name single -h single --network site_front --expose 80 -l ${label} localhost/web:1`);
    await answers("single.test", /^single 1 /);
    await shell("docker rm -f single");
    await answers("single.test", /^404 /);

    await shell("VERSION=2 docker stack deploy --detach=false -c stack.yaml site");
    await shell("until docker service inspect --pretty site_web | grep -q 'State:.*completed'; do sleep 0.2; done");
    const images = await shell("docker stack ps --filter desired-state=running --format '{{.Image}}' site");
    expect(images).to.equal("localhost/web:2\n".repeat(2));
    await answers("service.test", /^\S+ 2 /);
    await shell("docker service logs site_web; docker service ls; docker node ls");
    await shell("docker service update --detach --label-add a=b site_web");
    await shell("docker rm -f traefik; docker stack rm site");
  });

  it("serves containers that have mounted the sockets, also after a restart of the agent", async () => {
    const mounts = [
      `-v ${installDockerClients()}/docker:/usr/bin/docker:ro -v ${runDir}/docker.sock:/var/run/docker.sock`,
      `-v ${runDir}/docker-ro.sock:/ro.sock:ro`,
    ].join(" ");
    await shell(`docker run -d --name admin --init ${mounts} ${TOOLS} sleep infinity`);
    expect(await shell(`docker exec admin docker run --rm ${TOOLS} echo sibling`)).to.equal("sibling\n");
    const reader = "docker exec admin docker -H unix:///ro.sock";
    expect(await shell(`${reader} ps --format '{{.Names}}'`)).to.contain("admin\n");
    expect(await shell(`${reader} rm -f admin 2>&1`, 1)).to.contain("this socket is read-only");

    process.kill(cluster.agentPid("node1"), "SIGKILL");
    await eventually("the agent to end", 10_000, () => cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1");
    const inside = (...command: string[]) => tsctl(cluster.node("node1"), "exec", "admin", ...command);
    await eventually("the new socket answers", 20_000, () => inside("docker", "volume", "create", "again"));
    await eventually("the new read-only socket answers", 20_000, () => inside("docker", "-H", "unix:///ro.sock", "ps"));
    expect(() => inside("docker", "-H", "unix:///ro.sock", "volume", "rm", "again")).to.throw("socket is read-only");
    expect(() => inside("chmod", "666", "/ro.sock")).to.throw("Read-only file system");
  });

  it("has sent and received only what Docker's specification describes", () => {
    expect(conformanceProblems(proxy.exchanges())).to.deep.equal([]);
  });
});
