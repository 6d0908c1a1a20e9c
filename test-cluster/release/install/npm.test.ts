// Installs tswarm with npm in all four ways, and runs a service with each installation.
import {
  cpSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join, relative } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { ensureImages } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { startInNode } from "#test-cluster/harness/namespaces/namespace-hosts.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { makeDebianHost, makeLaptop } from "./debian-host.ts";

const NAME = "install-npm";
const NUMBER = 145;
const HOST = `192.168.${NUMBER}.1`;
/** Without the project's Node.js. */
const USER_PATH = process.env
  .PATH!.split(delimiter)
  .filter((folder) => !folder.includes("node_modules"))
  .join(delimiter);

describe("tswarm from npm", () => {
  let dir: string;
  let cluster: TestCluster;
  let tarball: string;

  /** The environment of a user's machine, which has no compiler and no dpkg. */
  const laptopEnv = (): NodeJS.ProcessEnv => ({
    ...process.env,
    PATH: join(dir, "bin"),
    TSWARM_CONFIG: join(dir, "config.json"),
  });

  /** Commits the sources as they are now to a new repository, and returns its URL. */
  const gitUrl = (): string => {
    const cwd = mkdtempSync(join(dir, "repository-"));
    const isSource = (path: string): boolean =>
      !["node_modules", "dist", "build", ".git"].includes(relative(ROOT, path));
    cpSync(ROOT, cwd, { recursive: true, filter: isSource });
    const identity = ["-c", "user.name=test", "-c", "user.email=test@tswarm.invalid"];
    for (const args of [["init"], ["add", "."], [...identity, "commit", "-m", "test"]]) run("git", args, { cwd });
    return `git+file://${cwd}`;
  };

  /** Returns the folder with the programs. */
  const install = (source: string, ...flags: readonly string[]): string => {
    const cwd = mkdtempSync(join(dir, "installed-"));
    const npm = ["npm", "install", "--prefer-offline", "--prefix", cwd, ...flags, source];
    expect(run("sh", ["-c", '"$@" 2>&1', "sh", ...npm], { cwd, env: laptopEnv() })).not.to.match(/error/i);
    expect(
      globSync("{.,lib/node_modules/tswarm}/node_modules/{koffi,typescript}", { cwd }).map((path) => basename(path)),
    ).to.deep.equal(["koffi"]);
    return join(cwd, flags.includes("--global") ? "bin" : "node_modules/.bin");
  };

  const agentFlags = (): readonly string[] => {
    const node = cluster.node("node1");
    return [`--data-dir=${node.dir}/data`, `--run-dir=${node.dir}/run`, `--cgroup-parent=${node.cgroup}/containers`];
  };

  const expectService = async (programs: string, wrapper: readonly string[] = []): Promise<void> => {
    const node = cluster.node("node1");
    const path = `PATH=${programs}:${USER_PATH}`;
    const tsctl = (...args: readonly string[]): string =>
      cluster.onHost("node1", "env", path, "tsctl", "--host", `unix:${node.socket}`, ...args);
    startInNode(node, [...wrapper, "env", path, "tswarm-agent", ...agentFlags()], "agent.log");
    await eventually("the agent answers", 30_000, () => tsctl("info") !== "");
    tsctl("cluster", "init", "--advertise-addr", HOST);
    const { images } = await ensureImages();
    tsctl("image", "load", "-i", images.find(({ name }) => name === "localhost/web:1")!.archive);
    // Health checks need one of the C programs.
    const health = ["--health-cmd", "true", "--health-interval", "1s"];
    tsctl("service", "create", "-d", "--name", "web", "--publish", "8080:80", ...health, "localhost/web:1");
    const curl = (): string =>
      cluster.onHost("node1", "curl", "-sf", "-m", "5", "--noproxy", "*", `http://${HOST}:8080/`);
    expect(await eventually("the service answers", 30_000, curl)).to.match(/^\S+ 1 /);
    const version = tsctl("--version").trim();
    expect(version).to.match(/^\d+\.\d+\.\d+\+\d{14}\.[0-9a-f]{8}/);
    expect(tsctl("node", "ls", "--format", "{{.EngineVersion}}").trim()).to.equal(version);
  };

  before(() => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-npm-"));
    mkdirSync(join(dir, "bin"));
    // git needs the last three.
    for (const name of ["node", "npm", "git", "sh", "basename", "sed", "uname"]) {
      const path = run("sh", ["-c", `command -v ${name}`], { env: { PATH: USER_PATH } }).trim();
      symlinkSync(path, join(dir, "bin", name));
    }
    tarball = join(dir, run("npm", ["pack", "--silent", "--pack-destination", dir], { cwd: ROOT }).trim());
  });
  beforeEach(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 1, kind: "namespaces" });
  });
  afterEach(() => cluster?.down());
  after(() => rmSync(dir, { recursive: true, force: true }));

  it("has the bundles and the reference in the tarball, and no tests", () => {
    const files = run("tar", ["-tf", tarball]).trim().split("\n");
    expect(files).to.include.members(["package/dist/node/agent.mjs", "package/docs/reference/stack-files.md"]);
    expect(
      files.filter(
        (file) => !file.includes("/node_modules/") && /\.ts$|test-cluster|testdata|\/\.|node\/enter/.test(file),
      ),
    ).to.deep.equal([]);
  });

  it("runs a service from the tarball in a folder, without install scripts", () =>
    expectService(install(tarball, "--ignore-scripts")));

  it("runs a service from the tarball, installed globally", () => expectService(install(tarball, "--global")));

  it("runs a service from a git URL, installed globally", () => expectService(install(gitUrl(), "--global")));

  it("runs a service from a git URL in a folder", () => expectService(install(gitUrl())));

  describe("with npm 12", () => {
    const link = (name) => join(dir, "bin", name);
    before(() => {
      run("npm", ["install", "--prefer-offline", "--prefix", join(dir, "npm-12"), "npm@12"]);
      // It needs a newer Node.js than Debian has.
      const programs = { node: process.execPath, npm: join(dir, "npm-12/node_modules/.bin/npm") };
      for (const [name, path] of Object.entries(programs)) {
        renameSync(link(name), link(`former-${name}`));
        symlinkSync(path, link(name));
      }
      expect(run("npm", ["--version"], { env: laptopEnv() })).to.match(/^12\./);
    });
    after(() => {
      for (const name of ["node", "npm"]) renameSync(link(`former-${name}`), link(name));
    });

    it("runs a service from the tarball", () => expectService(install(tarball, "--global")));

    it("runs a service from a git URL", () => expectService(install(gitUrl(), "--global", "--allow-git=root")));
  });

  it("names missing Debian packages in one line", () => {
    const agent = join(install(tarball), "tswarm-agent");
    // In an overlay, a device with the number 0 hides a file.
    const script = `hidden=$1; shift; mount -t tmpfs hidden "$hidden"
      for name in crun skopeo; do mknod "$hidden/$name" c 0 0; done
      mount -t overlay -o "lowerdir=$hidden:/usr/bin" programs /usr/bin
      timeout 60 "$@" 2>&1 || echo "exit code $?"`;
    const hidden = mkdtempSync(join(dir, "hidden-"));
    expect(
      cluster.onHost("node1", "unshare", "--mount", "sh", "-ec", script, "sh", hidden, agent, ...agentFlags()),
    ).to.equal("tswarm-agent: packages are missing. Install them: apt-get install crun skopeo\nexit code 1\n");
  });

  it("prefers programs in /usr/local/bin, and names one that is too old", async () => {
    const [programs, node, local] = [install(tarball), cluster.node("node1"), mkdtempSync(join(dir, "local-"))];
    const crun = `[ "$1" != --version ] || exec echo crun version 0.17; touch ${local}/used; exec /usr/bin/crun "$@"`;
    writeFileSync(join(local, "crun"), `#!/bin/sh\n${crun}\n`, { mode: 0o755 });
    await expectService(programs, [
      "unshare",
      "--mount",
      "sh",
      "-ec",
      'mount --bind "$0" /usr/local/bin; exec "$@"',
      local,
    ]);
    expect(readdirSync(local)).to.include("used");
    expect(readFileSync(join(node.dir, "agent.log"), "utf8")).to.include(
      "/usr/local/bin/crun is too old: it has version 0.17",
    );
  });

  it("makes this machine a node with one command", () => {
    const programs = install(tarball, "--global");
    const keys = mkdtempSync(join(dir, "keys-"));
    makeLaptop(cluster, `192.168.${NUMBER}.250`, keys);
    const { sh, imitateSystemd } = makeDebianHost(cluster, "node1", join(keys, "key.pub"));
    imitateSystemd();
    sh(`PATH=${programs}:$PATH:${USER_PATH} tsctl host init --advertise-addr ${HOST}`);
    expect(sh("tsctl info --format '{{.state}}'").trim()).to.equal("active");
  });

  it("adds a host, which compiles the C programs if the installation lacks them", () => {
    const programs = install(tarball);
    const helpers = join(programs, "../tswarm/dist/helpers");
    for (const name of readdirSync(helpers)) if (!name.endsWith(".c")) rmSync(join(helpers, name), { recursive: true });
    makeLaptop(cluster, `192.168.${NUMBER}.250`, dir);
    const { sh, imitateSystemd } = makeDebianHost(cluster, "node1", join(dir, "key.pub"));
    imitateSystemd();
    const env = laptopEnv();
    const command = ["env", `PATH=${env.PATH}`, join(programs, "tsctl"), "host", "add", `root@${HOST}`];
    run("ip", ["netns", "exec", cluster.layout.switchNetns, ...command], { env: { ...env, PATH: USER_PATH } });
    expect(sh("tsctl info --format '{{.state}}'").trim()).to.equal("active");
    expect(sh("dpkg --status tswarm | grep ^Depends")).to.contain("gcc");
    // Without arguments, the program ends with 2.
    expect(sh("/usr/lib/tswarm/dist/node/remount || echo $?").trim()).to.equal("2");
  });
});
