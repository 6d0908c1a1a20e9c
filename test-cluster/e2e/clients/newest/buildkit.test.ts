// Builds with the clients of BuildKit: the newest buildx and Compose.
import { spawn, spawnSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { dockerEnvironment, installDockerClients } from "#base/testing/docker-clients.ts";
import { type RegistryServer, startRegistry } from "#node-agent/storage/images/testing/registry-server.ts";
import { BASE, SECRET, writeApp } from "#test-cluster/e2e/buildkit-app.ts";
import { eventually, startCluster } from "#test-cluster/e2e/fixture.ts";
import { inventory } from "#test-cluster/faults/interruptions/inventory.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const FILES = {
  "other/Own": `FROM ${BASE}\nRUN --mount=type=bind,target=/src echo $(ls /src)\n`,
  "other/Own.dockerignore": "kept\n",
  "other/Slow": `FROM ${BASE}\nRUN --mount=type=secret,id=t echo begun; sleep 54322\n`,
  "other/Inline": `FROM ${BASE} AS first
ENV E=env
FROM first
ARG X
COPY <<a <<-"b" /etc/
$X $E \${PATH:+path} \\$E
a
\t$X
b
USER 7
RUN --mount=target=/src --network=default <<EOF
cat /etc/a /etc/b
stat -c %a /etc/a /src/Own >&2
EOF
RUN <<EOF
#!/bin/busybox sh
echo script $X
EOF
RUN <<EOF
exit 4
EOF
`,
  "other/Named": "FROM base\nCOPY --from=more . /more\nRUN echo $(ls /more)\n",
  "mounts/same": "",
  "mounts/Dockerfile": `FROM ${BASE} AS stage
COPY changes /
FROM ${BASE} AS file
RUN --mount=source=same,target=/f echo same is read
RUN --mount=source=changes,target=/f echo file has $(cat /f)
FROM ${BASE}
RUN --mount=type=bind,source=/changes,target=/f,from=stage echo stage has $(cat /f)
COPY --from=file /etc/passwd /
`,
  "compose.yaml": `name: bake
services:
  a: { build: { context: app, target: first, args: { X: a }, secrets: [t] }, command: cat /x, network_mode: none }
  b: { build: { context: app, target: first, args: { X: b }, secrets: [t] }, command: cat /x, network_mode: none }
secrets: { t: { file: token } }
`,
};

/** conda-forge's buildx says that its version is 0.0.0, and Compose needs 0.17 or later. */
const pluginWithVersion = (buildx: string): string => `#!/bin/sh
[ "$1" = docker-cli-plugin-metadata ] || exec ${buildx} "$@"
${buildx} "$@" | sed s/v0.0.0/v0.17.0/
`;

describe("clients of BuildKit", () => {
  let cluster: TestCluster;
  let dir: string;
  let registry: RegistryServer;
  let cwd: string;
  let env: NodeJS.ProcessEnv;

  before(async () => {
    dir = mkdtempSync("/tmp/tswarm-buildkit-");
    cluster = await startCluster("tswbkit", 121, 1, 1);
    registry = await startRegistry(join(dir, "registry"), { netns: cluster.node("node1").netns });
    cwd = join(dir, "buildkit");
    writeApp(cwd, FILES);
    const socket = join(cluster.node("node1").dir, "run/docker.sock");
    env = { ...dockerEnvironment(join(cwd, "config"), socket, ["compose"]), DOCKER_BUILDKIT: "1" };
    const plugin = pluginWithVersion(join(installDockerClients(), "docker-buildx"));
    writeFileSync(join(cwd, "config/cli-plugins/docker-buildx"), plugin, { mode: 0o755 });
  });
  after(async () => {
    registry?.close();
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  /** Runs a shell command. Returns all its output. */
  const run = (line: string, code = 0): string => {
    const { status, stdout } = spawnSync("sh", ["-c", `exec 2>&1; ${line}`], { cwd, env, encoding: "utf8" });
    expect(status, stdout).to.equal(code);
    return stdout;
  };

  it("buildx builds with a Dockerfile outside of the context, and with an archive", () => {
    expect(run("docker build -f other/Own app")).to.contain("Dockerfile ignored link\n");
    expect(run("tar cz -C other Own | docker build -q -f Own -")).to.match(/^sha256:\w{64}\n$/);
    expect(run("docker build -o out app", 1)).to.contain('has no output of the type "local"');
  });

  it("here-documents become scripts and files, with the variables of each build", () => {
    for (const value of ["one", "two"]) {
      const output = run(`docker build -f other/Inline --build-arg X=${value} other`, 1);
      for (const line of [`${value} env path $E`, "$X", "644", `script ${value}`])
        expect(output).to.contain(` ${line}\n`);
      expect(output).to.contain("'/bin/sh -c <<EOF' returned a non-zero code: 4");
    }
  });

  it("a step runs again if the files that it mounts have changed, also with the same size and time", () => {
    const build = (text: string) =>
      run(`echo ${text} >mounts/changes; touch -r mounts/same mounts/changes; docker build mounts`).match(
        /(?<=\d )\w+ (has \w+|is read)$/gm,
      );
    expect(build("1")).to.have.members(["same is read", "file has 1", "stage has 1"]);
    expect(build("2")).to.have.members(["file has 2", "stage has 2"]);
    expect(build("2")).to.equal(null);
  });

  it("buildx sends named contexts", () => {
    const contexts = `--build-context more=app --build-context base=docker-image://${BASE}`;
    expect(run(`docker build ${contexts} -f other/Named other`))
      .to.contain("Dockerfile kept link\n")
      .and.to.match(/transferring context: \d+B/);
  });

  it("buildx pulls base images with the client's password", async () => {
    const open = `${registry.host}/private:1`;
    run(`docker tag ${BASE} ${open} && docker push ${open} && docker rmi ${open}`);
    const options = { address: "127.0.0.2", isProtected: true, netns: cluster.node("node1").netns };
    const { host, close } = await startRegistry(join(dir, "registry"), options);
    try {
      const auths = { [host]: { auth: btoa("joe:secret") } };
      writeFileSync(join(cwd, "config/config.json"), JSON.stringify({ auths }));
      run(`echo FROM ${host}/private:1 | docker build -`);
    } finally {
      close();
    }
  });

  it("Compose builds services that have the same context", () => {
    try {
      const output = run("docker compose --ansi never up --build");
      for (const name of ["a", "b"]) expect(output, output).to.contain(`| ${name} Dockerfile kept link 7 ${SECRET}\n`);
    } finally {
      run("docker compose down");
    }
  });

  it("a secret is not on the disk, and a client that is killed leaves nothing", async () => {
    const { dir } = cluster.node("node1");
    const ofBuilds = () => inventory(cluster, "node1").filter((line) => /^(?:file|cgroup) .*[ /]build/.test(line));
    const before = new Set(ofBuilds());
    const args = ["build", "--secret", "id=t,src=token", "-f", "other/Slow", "other"];
    const client = spawn("docker-buildx", args, { cwd, env, stdio: "ignore" });
    try {
      await eventually("the step to begin", 60_000, () => run("pgrep -fx 'sleep 54322'"));
      run(`grep -r -D skip '${SECRET}' ${dir}/data/build ${dir}/agent.log`, 1);
    } finally {
      client.kill("SIGKILL");
    }
    await eventually("the step to end", 30_000, () => run("pgrep -fx 'sleep 54322'", 1) === "");
    await eventually(
      "nothing to be left",
      30_000,
      () => expect(ofBuilds().filter((line) => !before.has(line))).to.be.empty,
    );
  });
});
