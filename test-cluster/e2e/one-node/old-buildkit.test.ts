// Builds with the BuildKit client of Debian's Docker. It is part of Docker 20.10, and a plugin since Debian 13.
import { spawnSync } from "node:child_process";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { debianDocker, isDebian12, unpackPackage } from "#base/testing/debian-package.ts";
import { SECRET, writeApp } from "#test-cluster/e2e/buildkit-app.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";

describe("Debian's Docker with BuildKit", () => {
  let cwd: string;
  let env: NodeJS.ProcessEnv;

  before(async () => {
    const cluster = await sharedCluster(1);
    cwd = join(cluster.layout.dir, "buildkit");
    writeApp(cwd);
    if (!isDebian12()) {
      mkdirSync(join(cwd, ".docker"));
      symlinkSync(
        join(unpackPackage("docker-buildx"), "usr/libexec/docker/cli-plugins"),
        join(cwd, ".docker/cli-plugins"),
      );
    }
    env = {
      PATH: `${dirname(debianDocker())}:${process.env.PATH}`,
      HOME: cwd,
      DOCKER_HOST: `unix://${cluster.node("node1").dir}/run/docker.sock`,
      DOCKER_BUILDKIT: "1",
    };
  });

  /** Runs a shell command. Returns all its output. */
  const run = (line: string, code = 0): string => {
    const options = { cwd, env, encoding: "utf8", timeout: 120_000 } as const;
    const { status, stdout } = spawnSync("sh", ["-c", `exec 2>&1 ${line}`], options);
    expect(status, stdout).to.equal(code);
    return stdout;
  };

  it("builds with secrets, arguments, a target and .dockerignore", () => {
    const build = "docker build --secret id=t,src=token --build-arg X=old";
    const output = run(`${build} --target first --iidfile id -t old app`);
    expect(output).to.contain(`old Dockerfile kept link 7 ${SECRET}\n`);
    expect(run("docker image inspect -f {{.Id}} old").trim()).to.equal(readFileSync(join(cwd, "id"), "utf8"));
    expect(run(`${build} app`, 1))
      .to.contain("CACHED")
      .and.contain("'/bin/sh -c exit 3' returned a non-zero code: 3");
  });

  it("ends when its build is refused at once", () => {
    for (let i = 0; i < 5; i++)
      expect(run("docker build -o out app", 1)).to.contain('has no output of the type "local"');
  });
});
