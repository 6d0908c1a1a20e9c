// Flags that users know from `docker run`, `exec`, `logs`, `ps`, `rm` and `build`, on a cluster of two nodes.
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { eventually, list, ROOT, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { sleep } from "#test-cluster/harness/namespaces/system.ts";

const IMAGE = "localhost/tools:1";

/** A length, and the bytes. */
const field = (data: string | Uint8Array): Buffer => {
  const bytes = Buffer.from(data);
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
};

/** The answer of an SSH agent with one key: section 4.4 of draft-miller-ssh-agent. */
const oneKey = (comment: string): Buffer => {
  const key = Buffer.concat([field("ssh-ed25519"), field(Buffer.alloc(32, 7))]);
  return field(Buffer.concat([Buffer.from([12, 0, 0, 0, 1]), field(key), field(comment)]));
};

describe("flags of Docker", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let dir: string;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);

  /** Starts tsctl with this input, and lets this process go on. */
  const start = (args: readonly string[], input = "", env: Record<string, string> = {}) => {
    const host = ["--host", `unix:${cluster.node("node1").socket}`];
    const child = spawn(join(ROOT, "bin/tsctl"), [...host, ...args], { env: { ...process.env, ...env } });
    const printed = { out: "", err: "" };
    child.stdout.on("data", (data) => (printed.out += data));
    child.stderr.on("data", (data) => (printed.err += data));
    child.stdin.end(input);
    return { child, printed, ended: once(child, "close").then(([code]) => ({ code, ...printed })) };
  };

  before(async () => {
    dir = mkdtempSync("/tmp/tswarm-flags-");
    cluster = await sharedCluster(2);
    const script = "echo x > /files/a; sleep infinity";
    at("run", "-d", "--name", "far", "--node", "node2", "-v", "files:/files", IMAGE, "sh", "-c", script);
    at("run", "-d", "--name", "near", IMAGE);
  });
  after(() => {
    if (dir) rmSync(dir, { recursive: true, force: true });
  });

  it("start removes a container with --rm if the managers refuse it", () => {
    at("run", "-d", "--name", "holder", "-p", "18098:80", IMAGE);
    at("create", "--rm", "--name", "second", "-p", "18098:80", IMAGE);
    expect(refused(cluster, "node1", "start", "second")).to.contain("holder uses 18098/tcp");
    expect(refused(cluster, "node1", "start", "second")).to.contain('there is no task "second"');
    at("rm", "-f", "holder");
  });

  it("a worker tells Docker's clients its role and the statistics of its containers", () => {
    const socket = join(cluster.node("node2").dir, "run/docker.sock");
    const get = (path: string): string =>
      cluster.onHost("node2", "curl", "-si", "--unix-socket", socket, `http://docker${path}`);
    expect(get("/_ping")).to.contain("Swarm: active/worker");
    expect(get("/containers/far/stats?stream=0")).to.match(/"pids_stats":\{"current":[1-9]/);
  });

  it("ps shows the command of the image, and sizes of all nodes", () => {
    at("exec", "far", "dd", "if=/dev/zero", "of=/big", "bs=1M", "count=3");
    at("exec", "far", "sync");
    const rows = new Map(list(cluster, "node1", "ps", "--no-trunc", "--size").map((row) => [row.Names, row]));
    expect(rows.get("near")!.Command).to.equal('"/bin/sleep 2147483647"');
    expect(rows.get("far")!.Size).to.match(/^3\.\d+MB \(virtual \d+(\.\d+)?MB\)$/);
    const sizes = at("inspect", "--size", "-f", "{{.SizeRw}} {{.SizeRootFs}}", "far").split(" ").map(Number);
    expect(sizes[0]).to.be.within(3 << 20, sizes[1]! - 1);
    expect(rows.get("near")!.Size).to.match(/^\d.* \(virtual \d+(\.\d+)?MB\)$/);
  });

  it("run --publish-all, --expose, --cidfile and --label-file", () => {
    writeFileSync(join(dir, "labels"), "team=shop\n");
    const files = ["--cidfile", join(dir, "id"), "--label-file", join(dir, "labels")];
    at("run", "-d", "-P", "--expose", "9000", "--name", "srv", ...files, "localhost/web:1");
    const id = readFileSync(join(dir, "id"), "utf8");
    expect(at("ps", "-q", "--no-trunc", "--filter", "label=team=shop")).to.equal(`${id}\n`);
    expect(at("ps", "--format", "{{.Names}}", "--filter", "expose=9000")).to.equal("srv\n");
    const ports = at("port", id).split("\n");
    expect(ports.map((line) => line.split(" ")[0])).to.include.members(["80/tcp", "80/udp", "9000/tcp"]);
    const port = at("port", id, "80").split("\n")[0]!.split(":").at(-1);
    expect(cluster.onHost("node1", "curl", "-s", `http://127.0.0.1:${port}/`)).to.match(/^\w+ 1 /);
    expect(refused(cluster, "node1", "run", "--cidfile", join(dir, "id"), IMAGE)).to.contain("exists already");
  });

  it("run --volumes-from uses the volumes where they are, and --platform refuses what is not there", () => {
    const script = "cat /files/a; touch /files/b || hostname";
    const read = start(["run", "--rm", "--volumes-from", "far:ro", IMAGE, "sh", "-c", script]);
    return read.ended.then(({ out, err }) => {
      expect(out).to.match(/^x\n\w+\n$/);
      expect(err).to.contain("Read-only file system");
      expect(at("run", "--rm", "--platform", "linux/amd64", IMAGE, "echo", "hi")).to.equal("hi\n");
      expect(refused(cluster, "node1", "run", "--rm", "--platform", "linux/s390x", IMAGE)).not.to.equal("");
    });
  });

  it("run --network and --pid join a container on its node", () => {
    const script = "hostname; cat /etc/hosts; readlink /proc/self/ns/net; readlink /proc/self/ns/pid";
    const joining = ["--network", "container:far", "--pid", "container:far"];
    const look = ["sh", "-c", script];
    expect(at("run", "--rm", ...joining, IMAGE, ...look)).to.equal(at("exec", "far", ...look));
  });

  it("a container that uses the network of another one loses its interfaces when that one stops", async () => {
    at("run", "-d", "--name", "vpn", IMAGE);
    at("run", "-d", "--name", "behind", "--network", "container:vpn", IMAGE);
    const hasInterface = () => at("exec", "behind", "cat", "/proc/net/dev").includes("eth0");
    expect(hasInterface()).to.equal(true);
    at("stop", "-t", "0", "vpn");
    await eventually("the interface is gone", 20_000, () => !hasInterface());
    at("rm", "-f", "vpn", "behind");
  });

  it("run --attach connects some streams only", async () => {
    const script = "echo out; echo err >&2";
    expect(await start(["run", "--rm", "-a", "stderr", IMAGE, "sh", "-c", script]).ended).to.deep.equal({
      code: 0,
      out: "",
      err: "err\n",
    });
    const fed = await start(["run", "-a", "stdin", IMAGE, "sh", "-c", "cat; sleep infinity"], "some input\n").ended;
    expect(fed).to.include({ code: 0, err: "" });
    await eventually("the container has the input", 10_000, () => at("logs", fed.out.trim()) === "some input\n");
    at("rm", "-f", fed.out.trim());
  });

  it("run and attach with --sig-proxy=false leave the container running on Ctrl-C", async () => {
    const { child, printed, ended } = start([
      "run",
      "--sig-proxy=false",
      "--name",
      "stays",
      IMAGE,
      "sh",
      "-c",
      "while sleep 0.5; do echo up; done",
    ]);
    await eventually("it runs", 20_000, () => printed.out.startsWith("up\n"));
    child.kill("SIGINT");
    expect((await ended).code).to.equal(130);
    const attached = start(["attach", "--sig-proxy=false", "stays"]);
    await eventually("it is attached", 20_000, () => attached.printed.out !== "");
    attached.child.kill("SIGTERM");
    expect((await attached.ended).code).to.equal(130);
    expect(JSON.parse(at("inspect", "stays"))[0].status.state).to.equal("running");
  });

  for (const name of ["near", "far"])
    it(`exec --detach, --detach-keys and --env-file work with ${name}`, async () => {
      writeFileSync(join(dir, "vars"), "WHERE=/left\n");
      at(
        "exec",
        "-d",
        "--env-file",
        join(dir, "vars"),
        name,
        "sh",
        "-c",
        "sleep 1; for i in 1 2 3; do echo $i; done; touch $WHERE",
      );
      expect(refused(cluster, "node1", "exec", "-d", name, "nothing-there")).to.contain("nothing-there");
      // script(1) gives tsctl a terminal.
      const host = `--host unix:${cluster.node("node1").socket}`;
      const command = `${join(ROOT, "bin/tsctl")} ${host} exec -it --detach-keys x,y ${name} sh`;
      const terminal = spawn("script", ["-qec", command, "/dev/null"], { stdio: ["pipe", "ignore", "inherit"] });
      await sleep(1_000);
      terminal.stdin.write("(sleep 2; touch /shell) ; sleep 54\nxy");
      expect((await once(terminal, "close"))[0]).to.equal(0);
      for (const path of ["/left", "/shell"])
        await eventually(path, 10_000, () => at("exec", name, "ls", path) === `${path}\n`);
      expect(at("exec", name, "ps")).to.contain("sleep 54");
      expect(refused(cluster, "node1", "exec", "--privileged", name, "true")).to.contain("allow-privileged is off");
    });

  it("exec --privileged has more capabilities if the cluster allows it", () => {
    at("cluster", "update", "--allow-privileged");
    for (const name of ["near", "far"]) {
      const changeLink = [name, "ip", "link", "set", "lo", "mtu", "9000"];
      expect(refused(cluster, "node1", "exec", ...changeLink)).to.contain("not permitted");
      at("exec", "--privileged", ...changeLink);
    }
    at("cluster", "update", "--allow-privileged=false");
  });

  it("run --oom-kill-disable has an effect or a warning, and --annotation reaches the runtime", async () => {
    const flags = ["--name", "noted", "-m", "32m", "--oom-kill-disable", "--annotation", "com.example.tier=batch"];
    const { out, err } = await start(["run", "-d", ...flags, IMAGE]).ended;
    const control = at("exec", "noted", "sh", "-c", "cat /sys/fs/cgroup/memory/memory.oom_control 2>&1 || true");
    expect(control.includes("oom_kill_disable 1")).to.equal(!err.includes("discarded"));
    const config = join(cluster.node("node1").dir, "data/containers", out.trim(), "config.json");
    expect(JSON.parse(cluster.onHost("node1", "cat", config)).annotations).to.include({ "com.example.tier": "batch" });
  });

  it("a terminal shows the bytes of the program unchanged", () => {
    const tsctl = `${join(ROOT, "bin/tsctl")} --host unix:${cluster.node("node1").socket}`;
    const command = `${tsctl} run -it --rm ${IMAGE} sh -c 'stty -onlcr; printf "a\\nb"'; printf "\\nc"`;
    expect(execFileSync("script", ["-qec", command, "/dev/null"], { encoding: "utf8" })).to.match(/a\nb.*\r\nc$/s);
  });

  it("build - reads a Dockerfile or an archive", () => {
    const build = `${join(ROOT, "bin/tsctl")} --host unix:${cluster.node("node1").socket} build -`;
    const input = `FROM ${IMAGE}\nRUN printf built\n`;
    const pack = `cd ${cluster.layout.dir} && cat >Dockerfile && echo RUN echo packed >>Dockerfile && tar cz Dockerfile`;
    expect(execFileSync("sh", ["-c", build], { input, encoding: "utf8" })).to.contain("\nbuilt\n");
    expect(execFileSync("sh", ["-c", `${pack} | ${build}`], { input, encoding: "utf8" })).to.contain("\npacked\n");
  });

  it("logs --until ends in the past and in the future", async () => {
    at("run", "-d", "--name", "talks", IMAGE, "sh", "-c", "echo one; sleep 3; echo two; sleep 9999");
    const [first = ""] = await eventually("two lines", 20_000, () => {
      const lines = at("logs", "-t", "talks").split("\n");
      return lines.length > 2 && lines;
    });
    const between = new Date(Date.parse(first.split(" ")[0]!) + 1_500).toISOString();
    expect(at("logs", "--tail", "1", "--until", between, "talks")).to.equal("one\n");
    const soon = new Date(Date.now() + 1_000).toISOString();
    expect(at("logs", "-f", "--until", soon, "talks")).to.equal("one\ntwo\n");
    expect(Date.now()).to.be.at.least(Date.parse(soon));
  });

  it("rm --volumes removes the volumes that docker run has created without a name", () => {
    const env = { ...process.env, DOCKER_HOST: `unix://${cluster.node("node1").dir}/run/docker.sock` };
    const docker = debianDocker();
    const volumes = () => list(cluster, "node1", "volume", "ls").map(({ Name }) => Name);
    const before = volumes();
    execFileSync(docker, ["run", "-d", "--name", "kept", "-v", "/data", IMAGE], { env });
    expect(volumes()).to.have.length(before.length + 1);
    at("create", "--name", "heir", "--volumes-from", "kept", IMAGE);
    at("rm", "-f", "-v", "kept");
    expect(volumes()).to.have.length(before.length + 1);
    at("rm", "-v", "heir");
    expect(volumes()).to.deep.equal(before);
  });

  it("a name such as web.1 means the task of the service, whatever the command and the node", () => {
    at("service", "create", "--name", "pair", "--constraint", "node.hostname==node2", IMAGE, "sleep", "infinity");
    at("run", "-d", "--name", "pair.1", IMAGE, "sleep", "infinity");
    const { id } = JSON.parse(at("inspect", "pair.1"))[0];
    at("exec", id, "touch", "/task");
    expect(at("exec", "pair.1", "ls", "/task")).to.equal("/task\n");
    at("cp", "pair.1:/task", join(dir, "task"));
    at("pause", "pair.1");
    expect(JSON.parse(at("inspect", id))[0].status.paused).to.equal(true);
    at("unpause", "pair.1");
    at("service", "rm", "pair");
    expect(refused(cluster, "node1", "exec", "pair.1", "ls", "/task")).to.contain("No such file");
  });

  it("build --iidfile, --memory, --shm-size and --ssh", async () => {
    const context = join(dir, "context");
    mkdirSync(context);
    const ask = "printf '\\0\\0\\0\\1\\13' | socat -t5 - UNIX-CONNECT:$SSH_AUTH_SOCK | tr -cd 'a-z@'";
    const memory = "cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null";
    writeFileSync(
      join(context, "Dockerfile"),
      `FROM ${IMAGE}\nRUN --mount=type=ssh ${ask}\nRUN df -k /dev/shm; ${memory}; true\n`,
    );
    const path = join(dir, "agent");
    const agent = createServer((socket) => socket.on("data", () => socket.write(oneKey("eva@laptop")))).listen(path);
    const flags = ["--iidfile", join(dir, "iid"), "-m", "99m", "--shm-size", "33m", "--ssh", "default"];
    const built = await start(["build", ...flags, context], "", { SSH_AUTH_SOCK: path }).ended;
    agent.close();
    expect(built.err).to.equal("");
    expect(built.out)
      .to.contain("eva@laptop")
      .and.contain(String(33 << 10))
      .and.contain(String(99 << 20));
    expect(at("run", "--rm", readFileSync(join(dir, "iid"), "utf8"), "echo", "built")).to.equal("built\n");
  });

  it("build --ulimit and --squash", () => {
    const context = join(dir, "squashed");
    mkdirSync(context);
    writeFileSync(join(context, "Dockerfile"), `FROM ${IMAGE}\nRUN touch /a\nRUN echo limit $(ulimit -n)\n`);
    expect(at("build", "--ulimit", "nofile=77", "--squash", "-t", "localhost/squashed:1", context)).to.contain(
      "limit 77\n",
    );
    const layers = (image: string): number => JSON.parse(at("image", "inspect", image))[0].RootFS.Layers.length;
    expect(layers("localhost/squashed:1")).to.equal(layers(IMAGE) + 1);
  });
});
