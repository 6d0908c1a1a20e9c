// Files of containers, images and builds on a cluster of one node: with tsctl, and with Docker's own clients.
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { debianDocker } from "#base/testing/debian-package.ts";
import { conformanceProblems } from "#engine-api/testing/conformance.ts";
import { type RecordingProxy, startRecordingProxy } from "#engine-api/testing/recording-proxy.ts";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { eventually, refused, tsctl } from "#test-cluster/e2e/fixture.ts";
import { inventory } from "#test-cluster/faults/interruptions/inventory.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster, loadImages } from "#test-cluster/harness/namespaces/form.ts";

describe("files, images and builds", () => {
  let cluster: TestCluster;
  let dir: string;
  let registry: RegistryServer;
  let env: NodeJS.ProcessEnv;
  let program: string;
  let proxy: RecordingProxy;
  const at = (...args: string[]) => tsctl(cluster.node("node1"), ...args);

  /** Docker's command line. 20.10 has the classic builder, which newer ones have too. */
  const docker = (...args: string[]): string => execFileSync(program, args, { env, encoding: "utf8" });
  const refusedByDocker = (...args: string[]): string => {
    const { status, stderr } = spawnSync(program, args, { env, encoding: "utf8" });
    expect(status, args.join(" ")).to.be.above(0);
    return stderr;
  };

  before(async () => {
    await findCluster("tswfil")?.down();
    program = debianDocker();
    dir = mkdtempSync("/tmp/tswarm-cp-");
    cluster = await createCluster({ name: "tswfil", number: 78, nodes: 1 });
    await formCluster(cluster, 1);
    const { images } = await ensureImages();
    loadImages(cluster, [images.find(({ name }) => name === "localhost/busybox:1")!.archive]);
    at("volume", "create", "data");
    const { dir: nodeDir, netns } = cluster.node("node1");
    proxy = await startRecordingProxy(join(nodeDir, "run/docker.sock"));
    env = { ...process.env, DOCKER_HOST: `unix://${proxy.socket}`, DOCKER_BUILDKIT: "0" };
    registry = await startRegistry(join(dir, "registry"), { netns });
    const script = "mkdir /foo; echo xyzzy > /foo/bar; sleep infinity";
    at("run", "-d", "--name", "box", "-v", "data:/data", "localhost/busybox:1", "sh", "-c", script);
  });
  after(async () => {
    registry?.close();
    await proxy?.close();
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  const copies = (): void => {
    mkdirSync(join(dir, "site/css"), { recursive: true });
    writeFileSync(join(dir, "site/css/a"), "blue");
    at("cp", join(dir, "site"), "box:/data");
    at("cp", join(dir, "site/."), "box:/data/merged");
    at("cp", join(dir, "site/css/a"), "box:/tmp/renamed");
    for (const path of ["/data/site/css/a", "/data/merged/css/a", "/tmp/renamed"]) {
      at("cp", `box:${path}`, join(dir, "back"));
      expect(readFileSync(join(dir, "back"), "utf8"), path).to.equal("blue");
    }
    expect(refused(cluster, "node1", "cp", "box:/nothing", dir)).to.contain("box has no file /nothing");
  };

  it("are copied while the container runs", () => {
    copies();
    expect(at("exec", "box", "cat", "/data/site/css/a")).to.equal("blue");
  });

  it("become an image", () => {
    expect(at("diff", "box").split("\n")).to.include.members(["A /foo", "A /foo/bar"]);
    at("commit", "--change", 'CMD ["cat", "/foo/bar"]', "box", "localhost/committed:1");
    expect(at("run", "--rm", "localhost/committed:1")).to.equal("xyzzy\n");
    at("export", "-o", join(dir, "files.tar"), "box");
    expect(execFileSync("tar", ["-tf", join(dir, "files.tar")], { encoding: "utf8" })).to.contain("foo/bar\n");
    at("image", "import", "-c", "ENV A=b", join(dir, "files.tar"), "localhost/imported:1");
    expect(at("run", "--rm", "localhost/imported:1", "sh", "-c", "echo $A; cat /foo/bar")).to.equal("b\nxyzzy\n");
  });

  it("a container has the image that has got its name a moment ago", () => {
    // The managers write only a few changes of a node at once.
    for (let n = 0; n < 8; n++) docker("tag", "localhost/committed:1", `localhost/other:${n}`);
    for (const image of ["committed", "imported"]) docker("tag", `localhost/${image}:1`, "localhost/moved:1");
    expect(at("run", "--rm", "localhost/moved:1", "sh", "-c", "echo $A")).to.equal("b\n");
    docker("rmi", "localhost/moved:1", ...Array.from({ length: 8 }, (_, n) => `localhost/other:${n}`));
  });

  it("docker cp, diff, export and commit", () => {
    docker("cp", join(dir, "site"), "box:/srv");
    docker("cp", "box:/srv/css/a", join(dir, "copied"));
    expect(readFileSync(join(dir, "copied"), "utf8")).to.equal("blue");
    expect(docker("diff", "box").split("\n")).to.include.members(["A /srv", "A /srv/css/a", "A /foo/bar"]);
    expect(refusedByDocker("cp", "box:/dne", dir)).to.match(
      /(?:Could not find the file|No such container:path).*\/dne/,
    );
    const id = docker("commit", "-c", "ENV PATH=/x:$PATH", "-m", "a comment", "box", "committed").trim();
    expect(docker("image", "inspect", "-f", "{{.Id}} {{.Comment}} {{json .Config.Env}}", "committed")).to.match(
      new RegExp(`^${id} a comment \\["PATH=/x:/usr`),
    );
    docker("export", "-o", join(dir, "exported.tar"), "box");
    docker("import", "-c", "CMD /bin/true", join(dir, "exported.tar"), "imported");
    expect(docker("image", "inspect", "-f", "{{.Config.Cmd}}", "imported")).to.equal("[/bin/sh -c /bin/true]\n");
  });

  it("docker tag, push, pull, save, load, images, history, rmi and prune", () => {
    const name = `${registry.host}/team/busybox:1`;
    docker("tag", "localhost/busybox:1", name);
    expect(docker("push", name)).to.match(/1: digest: sha256:[0-9a-f]{64} size: \d+\n$/);
    const pushed = docker("inspect", "-f", "{{index .RepoDigests 0}}", name);
    expect(docker("rmi", name)).to.equal(`Untagged: ${name}\nUntagged: ${pushed}`);
    expect(docker("pull", name)).to.contain(`Status: Downloaded newer image for ${name}`);
    expect(docker("pull", name)).to.contain(`Status: Image is up to date for ${name}`);
    const repository = `${registry.host}/team/busybox`;
    expect(docker("push", "--all-tags", repository)).to.match(/1: digest: sha256:/);
    expect(docker("pull", "--all-tags", repository)).to.contain(`Status: Image is up to date for ${name}`);
    expect(docker("images", "--digests", "--format", "{{.Repository}} {{.Digest}}", `${registry.host}/*/*`)).to.match(
      /team\/busybox sha256:/,
    );
    expect(refusedByDocker("pull", `${registry.host}/none:1`)).to.contain("manifest unknown");
    expect(refusedByDocker("pull", "--platform", "foobar", name)).to.contain(
      "unknown operating system or architecture",
    );
    docker("save", "-o", join(dir, "saved.tar"), "committed");
    expect(docker("rmi", "committed")).to.match(/^Untagged: committed:latest\nDeleted: sha256:/);
    expect(docker("load", "-i", join(dir, "saved.tar"))).to.equal("Loaded image: committed:latest\n");
    expect(docker("history", "--format", "{{.Comment}}", "committed").split("\n")[0]).to.equal("a comment");
    const used = docker("image", "inspect", "-f", "{{.Id}}", "localhost/busybox:1").trim();
    expect(refusedByDocker("rmi", "-f", used)).to.contain(
      "(cannot be forced) - image is being used by running container",
    );
    expect(refusedByDocker("rmi", "nothing")).to.contain("No such image: nothing");
    expect(docker("image", "prune", "-af", "--filter", "label=none")).to.contain("Total reclaimed space: 0B");
  });

  it("docker rmi -f removes the image of a stopped container, which can still start", () => {
    const id = docker("commit", "box", "forced").trim();
    docker("create", "--name", "stopped", "forced", "cat", "/foo/bar");
    expect(refusedByDocker("rmi", "forced")).to.contain('repository reference "forced" (must force)');
    expect(docker("rmi", "-f", "forced")).to.equal(`Untagged: forced:latest\nDeleted: ${id}\n`);
    expect(refusedByDocker("image", "inspect", id)).to.contain("No such image");
    expect(docker("start", "-a", "stopped")).to.equal("xyzzy\n");
    docker("rm", "stopped");
    return eventually("the image to be deleted", 10_000, () => refused(cluster, "node1", "image", "inspect", id));
  });

  it("docker build", () => {
    const files = {
      Dockerfile: `ARG V=none
FROM localhost/busybox:$V AS first
RUN echo of the first stage > /one
FROM localhost/busybox:1
ARG X=default
COPY --from=first /one /files/
COPY . /files
RUN ls /files && echo "x=$X" > /x
HEALTHCHECK --interval=7s CMD true
CMD ["cat", "/x", "/files/one"]
`,
      ".dockerignore": "ignored\n",
      ignored: "",
      kept: "",
      Wrong: "FROM localhost/busybox:1\nRUN exit 3\n",
    };
    const context = join(dir, "context");
    mkdirSync(context);
    for (const [name, text] of Object.entries(files)) writeFileSync(join(context, name), text);
    const args = ["--build-arg", "V=1", "--build-arg", "X=7", "-t", "built", context];
    const output = docker("build", ...args);
    expect(output)
      .to.contain("Step 2/10 : FROM localhost/busybox:$V AS first")
      .and.contain("Successfully tagged built:latest");
    expect(output).to.contain("kept\n").and.not.contain("ignored\n");
    expect(at("run", "--rm", "built")).to.equal("x=7\nof the first stage\n");
    expect(docker("build", ...args)).to.contain("Using cache");
    expect(docker("image", "inspect", "-f", "{{.Config.Healthcheck.Interval}}", "built")).to.equal("7s\n");
    const failed = spawnSync(program, ["build", "-f", join(context, "Wrong"), context], { env, encoding: "utf8" });
    expect([failed.status, failed.stderr]).to.deep.equal([
      3,
      "The command '/bin/sh -c exit 3' returned a non-zero code: 3\n",
    ]);
  });

  it("tsctl build gives RUN steps files, images, caches and secrets that are not in the image", () => {
    const context = join(dir, "secret");
    mkdirSync(context);
    const mounts = [
      "type=secret,id=t",
      "type=bind,source=.,target=/src,rw",
      "type=bind,from=localhost/busybox:1,source=/bin,target=/tools",
      "type=cache,target=/cache",
    ];
    const flags = mounts.map((mount) => `--mount=${mount}`).join(" ");
    writeFileSync(
      join(context, "Dockerfile"),
      `FROM localhost/busybox:1\nRUN ${flags} ls /src/Dockerfile /tools/sh /cache && wc -c /run/secrets/t\n`,
    );
    writeFileSync(join(dir, "token"), "12345");
    expect(at("build", "-t", "localhost/secret:1", "--secret", `id=t,src=${join(dir, "token")}`, context)).to.contain(
      "5 /run",
    );
    expect(at("run", "--rm", "localhost/secret:1", "find", "/run", "-type", "f", "-size", "+0")).to.equal("");
  });

  it("mounts of RUN steps can have relative targets, and leave the image as it was", () => {
    const context = join(dir, "targets");
    mkdirSync(context);
    const lines = [
      "FROM localhost/busybox:1",
      "WORKDIR /app",
      "RUN mkdir dist && echo built > dist/main",
      "RUN --mount=source=Dockerfile,target=list --mount=type=cache,target=dist --mount=type=tmpfs,target=/tmp test -s list",
      // These have the same layer.
      "COPY Dockerfile /",
      "COPY Dockerfile /",
    ];
    writeFileSync(join(context, "Dockerfile"), lines.join("\n"));
    at("build", "-t", "localhost/targets:1", context);
    expect(at("run", "--rm", "localhost/targets:1", "find", ".", "/tmp")).to.equal(".\n./dist\n./dist/main\n/tmp\n");
  });

  it("RUN steps reach the containers of their network, and have raw sockets only there", () => {
    const build = (network: string, command: string): string => {
      const input = `FROM localhost/busybox:1\nRUN ${command}\n`;
      return execFileSync(program, ["build", "--no-cache", "--network", network, "-"], {
        env,
        input,
        encoding: "utf8",
      });
    };
    docker("network", "create", "lab");
    docker("network", "connect", "lab", "box");
    expect(build("lab", "ping -c 1 box")).to.contain("1 packets received");
    docker("network", "disconnect", "lab", "box");
    docker("network", "create", "--subnet", "10.99.0.0/29", "--ip-range", "10.99.0.4/32", "full");
    docker("network", "connect", "full", "box");
    expect(() => build("full", "true")).to.throw(/failed to connect the build: .*address/);
    docker("network", "disconnect", "full", "box");
    docker("network", "rm", "lab", "full");
    expect(docker("ps", "-a", "--format", "{{.Names}}")).to.equal("box\n");
    const [, bits] = /CapBnd:\s(\w+)/.exec(build("host", "cat /proc/self/status"))!;
    const CAP_NET_RAW = 1 << 13;
    expect(Number.parseInt(bits!, 16) & CAP_NET_RAW).to.equal(0);
  });

  it("a build leaves nothing behind when it is cancelled, or when the agent is killed", async () => {
    const context = join(dir, "slow");
    mkdirSync(context);
    writeFileSync(join(context, "Dockerfile"), "FROM localhost/busybox:1\nRUN echo begun; sleep 54321\n");
    const isRunning = () => spawnSync("pgrep", ["-fx", "sleep 54321"]).status === 0;
    const ofBuilds = () => inventory(cluster, "node1").filter((line) => /^(?:file|cgroup) .*[ /]build/.test(line));
    const before = new Set(ofBuilds());
    const startBuild = async () => {
      const build = spawn(program, ["build", "--network", "bridge", context], {
        env,
        stdio: ["ignore", "pipe", "ignore"],
      });
      let output = "";
      build.stdout.on("data", (data) => (output += data));
      await eventually("the step to begin", 60_000, () => output.includes("begun") && isRunning());
      return build;
    };
    const untilNothingIsLeft = () =>
      eventually(
        "nothing to be left",
        10_000,
        () => expect(ofBuilds().filter((line) => !before.has(line))).to.be.empty,
      );

    (await startBuild()).kill("SIGINT");
    await eventually("the step to end", 30_000, () => !isRunning());
    await untilNothingIsLeft();

    await startBuild();
    process.kill(cluster.agentPid("node1"), "SIGKILL");
    await eventually("the step to end", 30_000, () => !isRunning() && cluster.agentPid("node1") === 0);
    await cluster.startAgent("node1");
    await untilNothingIsLeft();
    await eventually("the node to be back", 10_000, () => at("exec", "box", "true"));
    await eventually("the container of the network to be removed", 30_000, () => !at("ps", "-a").includes("build-"));
  });

  it("docker-py", () => {
    const name = `${registry.host}/team/busybox:1`;
    docker("tag", "localhost/busybox:1", name);
    docker("push", name);
    const script = join(import.meta.dirname, "docker-py-images.py");
    const results = JSON.parse(execFileSync("python3", [script, registry.host], { env, encoding: "utf8" }));
    expect(results).to.deep.include({
      pulled: [name],
      cached: [3, 0],
      layers: [3, 2],
      config: ["OK", { a: "b" }, []],
      labels: ["$b\n", null],
      stderr: ["\u001b[91moops\n\u001b[0m"],
      failed: 1,
      hosts: true,
      stages: [3, ["sh", "-ec", "top"], ["80/tcp", "81/tcp"]],
      events: [["tag", "stages:latest"]],
      earlier: true,
      unchanged: [true, "No image was generated. Is your Dockerfile empty?"],
      classic: ["# Executing 1 build trigger\n", "Step 5/5 : RUN stat -c owner=%u .", "owner=0\n"],
      quiet: true,
      missing: true,
      loaded: ["Loaded image: localhost/busybox:1\n"],
      damaged: ["errorDetail", "error"],
      removed: ["Untagged", "Deleted"],
      pruned: true,
    });
  });

  it("volumes are saved, restored and copied", () => {
    const archive = join(dir, "volume.tar");
    const inVolume = (volume: string, script: string) =>
      at("run", "--rm", "-v", `${volume}:/v`, "localhost/busybox:1", "sh", "-c", script);
    inVolume("data", "chown 70:71 /v && chmod 700 /v");
    at("volume", "backup", "-o", archive, "data");
    at("volume", "restore", "-i", archive, "restored");
    at("volume", "clone", "restored", "cloned");
    for (const volume of ["restored", "cloned"])
      expect(inVolume(volume, "stat -c '%u:%g %a' /v; cat /v/site/css/a")).to.equal("70:71 700\nblue");
    const changed = join(dir, "changed.tar");
    writeFileSync(changed, readFileSync(archive, "latin1").replaceAll("blue", "pink"), "latin1");
    for (const volume of ["new", "cloned"])
      expect(refused(cluster, "node1", "volume", "restore", "-f", "-i", changed, volume)).to.contain(
        "checksum is wrong",
      );
    expect(inVolume("cloned", "cat /v/site/css/a")).to.equal("blue");
    expect(refused(cluster, "node1", "volume", "restore", "-i", archive, "cloned")).to.contain("cloned is not empty");
    expect(refused(cluster, "node1", "volume", "clone", "nothing", "new")).to.contain("there is no volume nothing");
    expect(at("volume", "ls", "-q").trim().split("\n")).to.have.members(["data", "restored", "cloned"]);
  });

  it("system df and prune count and remove what is not used", () => {
    const sizes = () =>
      Object.fromEntries(
        at("system", "df", "--format", "{{.Type}}={{.Reclaimable}}")
          .split("\n")
          .map((line) => line.split("=")),
      );
    expect(sizes()["Build cache"]).to.match(/^\d.* \(100%\)$/);
    const usage = docker("system", "df", "--format", "{{.Type}} {{.TotalCount}} {{.Active}}").split("\n");
    expect(usage).to.include.members(["Containers 1 1", "Local Volumes 3 1"]);
    expect(docker("system", "df", "-v")).to.match(/busybox +1 .*1\n/);
    expect(docker("builder", "prune", "-f")).to.match(/Total reclaimed space: [1-9]/);
    at("run", "--name", "ended", "localhost/busybox:1", "true");
    expect(at("system", "prune", "-af"))
      .to.contain("Deleted Containers:")
      .and.to.match(/Total reclaimed space: [1-9]/);
    expect(sizes().Images).to.equal("0B (0%)");
  });

  it("are copied after the container's end, also those of volumes", () => {
    at("stop", "box");
    copies();
    at("rm", "box");
    expect(at("run", "--rm", "-v", "data:/data", "localhost/busybox:1", "cat", "/data/site/css/a")).to.equal("blue");
  });

  it("has sent and received only what Docker's specification describes", () => {
    expect(conformanceProblems(proxy.exchanges())).to.deep.equal([]);
  });
});
