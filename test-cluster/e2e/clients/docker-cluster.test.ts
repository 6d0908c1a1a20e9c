// Docker's command line against a cluster: services, stacks, nodes, secrets, configs, networks and the swarm itself.
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker, unpackPackage } from "#base/testing/debian-package.ts";
import { freePort } from "#base/testing/free-port.ts";
import { conformanceProblems } from "#engine-api/testing/conformance.ts";
import { type RecordingProxy, startRecordingProxy } from "#engine-api/testing/recording-proxy.ts";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const STACK = `
services:
  web:
    image: localhost/web:1
    networks: [front]
    secrets: [key]
    configs: [{ source: page, target: /etc/page }]
    deploy: { replicas: 2 }
  client:
    image: localhost/tools:1
    command: sleep infinity
    networks: { front: { aliases: [c] } }
    volumes: ["data:/data"]
version: "3.8"
networks: { front: {} }
volumes: { data: {} }
secrets: { key: { file: ./key } }
configs: { page: { file: ./key } }
`;

describe("Docker's command line in a cluster", () => {
  let cluster: TestCluster;
  let home: string;
  let program: string;
  const proxies = new Map<string, RecordingProxy>();

  const docker = (node: string, ...args: string[]): string => {
    const { socket } = proxies.get(node)!;
    const env = { ...process.env, HOME: home, DOCKER_HOST: `unix://${socket}` };
    return execFileSync(program, args, { env, encoding: "utf8", stdio: "pipe", cwd: home }).trim();
  };
  /** Returns the error of a command that must fail. */
  const refused = (node: string, ...args: string[]): string => {
    try {
      docker(node, ...args);
    } catch (error) {
      return String((error as { stderr: string }).stderr);
    }
    throw new Error(`docker ${args.join(" ")} was not refused`);
  };
  const inspect = (node: string, kind: string, name: string, format: string): unknown =>
    JSON.parse(docker(node, kind, "inspect", "--format", `{{json ${format}}}`, name));
  const rows = (text: string): string[] => text.split("\n").filter((line) => line !== "");

  before(async () => {
    program = debianDocker();
    home = mkdtempSync(join(tmpdir(), "tswarm-docker-"));
    writeFileSync(join(home, "key"), "secret\n");
    writeFileSync(join(home, "stack.yaml"), STACK);
    cluster = await startCluster("tswdock", 81, 3, 2);
    for (const { name, dir } of cluster.layout.nodes)
      proxies.set(name, await startRecordingProxy(join(dir, "run/docker.sock")));
  });
  after(async () => {
    rmSync(home, { recursive: true, force: true });
    for (const proxy of proxies.values()) await proxy.close();
    await cluster?.down();
  });

  it("creates, updates, rolls back, scales and removes a service, and waits for it", () => {
    docker("node1", "network", "create", "--driver", "overlay", "--subnet", "10.88.0.0/24", "back");
    const flags = ["--name", "web", "--replicas", "2", "--network", "back", "--publish", "8081:80", "-e", "A=1"];
    expect(docker("node1", "service", "create", ...flags, "localhost/web:1")).to.match(/Service (\w+ )?converged/);
    expect(docker("node2", "service", "ls", "--format", "{{.Name}} {{.Replicas}} {{.Ports}}")).to.equal(
      "web 2/2 *:8081->80/tcp",
    );
    const states = docker("node1", "service", "ps", "--format", "{{.Name}} {{.DesiredState}}", "web");
    expect(rows(states).sort()).to.deep.equal(["web.1 Running", "web.2 Running"]);
    expect(docker("node1", "service", "update", "--image", "localhost/web:2", "web")).to.contain("converged");
    expect(inspect("node1", "service", "web", ".Spec.TaskTemplate.ContainerSpec.Env")).to.deep.equal(["A=1"]);
    expect(docker("node1", "service", "rollback", "web")).to.contain("converged");
    expect(inspect("node1", "service", "web", ".Spec.TaskTemplate.ContainerSpec.Image")).to.match(/^localhost\/web:1@/);
    docker("node1", "service", "scale", "web=3");
    expect(refused("node1", "network", "rm", "back")).to.contain("back is in use by service web");
    docker("node1", "service", "rm", "web");
    expect(refused("node1", "service", "inspect", "web")).to.contain("no such service: web");
    docker("node1", "network", "rm", "back");
    expect(refused("node1", "network", "inspect", "back")).to.match(/No such network: back|network back not found/);
  });

  it("waits for a job until it is complete, also on the network of the host", () => {
    const flags = ["--name", "once", "--mode", "replicated-job", "--replicas", "2", "--network", "host"];
    expect(docker("node1", "service", "create", ...flags, "localhost/tools:1", "true")).to.contain("job complete");
    docker("node1", "service", "rm", "once");
  });

  it("creates a service with an image that nobody has", async () => {
    docker("node1", "service", "create", "--detach", "--no-resolve-image", "--name", "lost", "localhost/nosuch:1");
    const error = () => docker("node1", "service", "ps", "--no-trunc", "--format", "{{.Error}}", "lost");
    await eventually("the task says why it can't run", 30_000, () => error().includes("nosuch:1 is missing"));
    docker("node1", "service", "rm", "lost");
  });

  it("shows the logs of a service", async () => {
    const command = ["sh", "-c", "echo ready; sleep 1d"];
    docker("node1", "service", "create", "--detach", "--name", "log", "localhost/tools:1", ...command);
    const read = () => docker("node2", "service", "logs", "log");
    await eventually("the service writes", 60_000, () => /^log\.1\.[0-9a-z]{12}@node\d +\| ready$/m.test(read()));
    docker("node1", "service", "rm", "log");
  });

  it("follows the logs of a service when the leader changes, without losing or repeating lines", async () => {
    const script = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.1; done";
    const create = "service create --detach --name count --constraint node.hostname==node3 localhost/tools:1 sh -c";
    docker("node1", ...create.split(" "), script);
    const nodes = docker("node1", "node", "ls", "--format", "{{.ManagerStatus}} {{.Hostname}}");
    const leader = /Leader (\S+)/.exec(nodes)![1]!;
    const other = leader === "node1" ? "node2" : "node1";
    const { socket } = proxies.get(other)!;
    const env = { ...process.env, HOME: home, DOCKER_HOST: `unix://${socket}` };
    const follower = spawn(program, ["service", "logs", "--raw", "-f", "count"], {
      env,
      stdio: ["ignore", "pipe", "inherit"],
    });
    let output = "";
    follower.stdout.on("data", (data: Buffer) => void (output += data.toString()));
    const lines = (): number[] => (output.match(/^line \d+$/gm) ?? []).map((line) => Number(line.slice(5)));
    await eventually("the first lines", 60_000, () => lines().length > 5);
    process.kill(cluster.managerPid(leader), "SIGKILL");
    const before = lines().length;
    await eventually("lines of the next leader", 60_000, () => lines().length > before + 100);
    follower.kill();
    expect(lines()).to.deep.equal(lines().map((_, i) => i + 1));
    docker(other, "service", "rm", "count");
  });

  it("deploys a stack, also again while the removed one still ends", () => {
    for (const _ of [1, 2]) {
      docker("node1", "stack", "deploy", "-c", "stack.yaml", "shop");
      const services = rows(docker("node1", "stack", "services", "--format", "{{.Name}}", "shop"));
      expect(services.sort()).to.deep.equal(["shop_client", "shop_web"]);
      docker("node1", "stack", "rm", "shop");
    }
    docker("node1", "stack", "deploy", "-c", "stack.yaml", "shop");
    const before = inspect("node1", "service", "shop_web", ".Version.Index");
    docker("node1", "stack", "deploy", "-c", "stack.yaml", "shop");
    const running = () =>
      rows(
        docker("node1", "stack", "ps", "--filter", "desired-state=running", "--format", "{{.CurrentState}}", "shop"),
      );
    return eventually(
      "all tasks run",
      60_000,
      () => running().filter((s) => s.startsWith("Running")).length === 3,
    ).then(() => {
      expect(before).to.be.a("number");
      expect(tsctl(cluster.node("node1"), "exec", "shop_web.1", "cat", "/run/secrets/key", "/etc/page")).to.equal(
        "secret\nsecret\n",
      );
      docker("node1", "stack", "rm", "shop");
    });
  });

  it("lists and changes nodes", () => {
    const roles = docker("node1", "node", "ls", "--format", "{{.Hostname}} {{.Status}} {{.Availability}}");
    expect(rows(roles).sort()).to.deep.equal(["node1 Ready Active", "node2 Ready Active", "node3 Ready Active"]);
    docker("node1", "node", "update", "--label-add", "zone=a", "--availability", "drain", "node3");
    expect(inspect("node2", "node", "node3", ".Spec")).to.deep.equal({
      Labels: { zone: "a" },
      Role: "worker",
      Availability: "drain",
    });
    docker("node1", "node", "update", "--label-rm", "zone", "--availability", "active", "node3");
    expect(refused("node1", "node", "rm", "node3")).to.contain("node3 is not down");
    expect(refused("node3", "service", "ls")).to.contain("This node is not a swarm manager");
  });

  it("has networks of each node, with the same names and subnets", () => {
    const subnet = "172.29.0.0/16";
    const ids = ["node1", "node2"].map((node) => docker(node, "network", "create", "--subnet", subnet, "app_default"));
    expect(ids[0]).not.to.equal(ids[1]);
    expect(inspect("node2", "network", "app_default", ".Id")).to.equal(ids[1]);
    expect(ids[1]).to.match(/^[0-9a-f]{64}$/);
    const short = ids[1]!.slice(0, 12);
    expect(docker("node2", "network", "ls", "--quiet", "--filter", `id=${short}`)).to.equal(short);
    const user = docker("node2", "create", "--network", short, "localhost/tools:1");
    expect(inspect("node2", "container", user, ".NetworkSettings.Networks.app_default.NetworkID")).to.equal(ids[1]);
    docker("node2", "rm", user);
    expect(refused("node1", "network", "create", "app_default")).to.contain("name app_default already exists");
    docker("node1", "network", "rm", "app_default");
    expect(docker("node2", "network", "prune", "--force")).to.contain("app_default");
    expect(refused("node1", "network", "rm", "bridge")).to.contain("bridge is a pre-defined network");
  });

  it("leaves the swarm with a node, which then works alone, and joins again", async () => {
    const stateOf = (node: string) => docker(node, "info", "--format", "{{.Swarm.LocalNodeState}}");
    docker("node3", "swarm", "leave");
    docker("node3", "network", "create", "own");
    expect([stateOf("node3"), stateOf("node1")]).to.deep.equal(["inactive", "active"]);
    expect(refused("node3", "node", "ls")).to.contain("This node is not a swarm manager");
    docker(
      "node3",
      "swarm",
      "init",
      "--advertise-addr",
      "127.0.0.1",
      "--task-history-limit",
      "0",
      "--max-snapshots",
      "3",
    );
    const settings =
      "{{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}} {{.Swarm.Cluster.Spec.Raft.KeepOldSnapshots}}";
    expect(docker("node3", "info", "--format", settings)).to.equal("0 3");
    docker("node3", "rm", docker("node3", "create", "--privileged", "localhost/tools:1", "true"));
    docker("node3", "swarm", "leave", "--force");
    const token = docker("node1", "swarm", "join-token", "--quiet", "worker");
    docker("node3", "swarm", "join", "--token", token, `${cluster.node("node1").ipv4}:2377`);
    await eventually("node3 is ready again", 30_000, () => {
      const nodes = rows(docker("node1", "node", "ls", "--format", "{{.Hostname}} {{.Status}}"));
      return nodes.includes("node3 Ready");
    });
    expect(stateOf("node3")).to.equal("active");
  });

  it("lists and inspects objects of all kinds", () => {
    docker("node1", "stack", "deploy", "-c", "stack.yaml", "spec");
    const flags = ["-p", "8092:80", "-v", "spec:/data", "-m", "64m", "--health-cmd", "true"];
    docker("node1", "run", "-d", "--name", "spec", ...flags, "localhost/web:1");
    docker("node1", "container", "create", "--name", "created", "localhost/web:1");
    const { socket } = proxies.get("node1")!;
    const get = (path: string, id = "", query = "") => {
      const url = `http://docker/v1.44${path.replace(/\{\w+\}/, id)}?${query}`;
      return JSON.parse(execFileSync("curl", ["-sSf", "--unix-socket", socket, url], { encoding: "utf8" }));
    };
    for (const path of ["/info", "/version", "/system/df", "/swarm", "/swarm/unlockkey", "/plugins", "/volumes"])
      get(path);
    for (const kind of ["/networks", "/nodes", "/services", "/tasks", "/secrets", "/configs"])
      for (const { ID, Id } of get(kind, "", kind === "/services" ? "status=1" : "")) get(`${kind}/{id}`, ID ?? Id);
    get("/volumes/{name}", "spec");
    get("/images/json");
    for (const part of ["json", "history"]) get(`/images/{name}/${part}`, "localhost/web:1");
    get("/containers/json", "", "all=1&size=1");
    get("/containers/{id}/json", "created");
    for (const part of ["json", "top", "changes"]) get(`/containers/{id}/${part}`, "spec");
    get("/containers/{id}/stats", "spec", "stream=0&one-shot=1");
  });

  it("is the source of Prometheus' targets", async () => {
    docker("node1", "network", "create", "--driver", "overlay", "metrics");
    const flags = ["--name", "shown", "--network", "metrics", "--publish", "8091:80"];
    docker("node1", "service", "create", "--detach", ...flags, "localhost/web:1");
    const host = `unix://${proxies.get("node1")!.socket}`;
    const roles = ["services", "tasks", "nodes"];
    const jobs = roles.map((role) => ({ job_name: role, dockerswarm_sd_configs: [{ host, role }] }));
    // JSON is YAML too.
    writeFileSync(join(home, "prometheus.yml"), JSON.stringify({ scrape_configs: jobs }));
    const address = `127.0.0.1:${await freePort()}`;
    const files = ["--config.file=prometheus.yml", "--storage.tsdb.path=data"];
    const prometheus = join(unpackPackage("prometheus"), "usr/bin/prometheus");
    const server = spawn(prometheus, [`--web.listen-address=${address}`, ...files], { cwd: home, stdio: "ignore" });
    try {
      await eventually("every role has targets", 90_000, () => {
        const answer = execFileSync("curl", ["-sf", `http://${address}/api/v1/targets`], { encoding: "utf8" });
        const found = JSON.parse(answer).data.activeTargets.map(({ scrapePool }: { scrapePool: string }) => scrapePool);
        return roles.every((role) => found.includes(role));
      });
    } finally {
      server.kill();
    }
  });

  it("has sent and received only what Docker's specification describes", () => {
    expect(conformanceProblems([...proxies.values()].flatMap((proxy) => proxy.exchanges()))).to.deep.equal([]);
  });
});
