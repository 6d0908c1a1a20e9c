// Runs shell scripts as long tests, in a small repository.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect } from "chai";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { findCluster, ROOT } from "#test-cluster/harness/namespaces/cluster.ts";
import { isAlive } from "#test-cluster/harness/namespaces/system.ts";
import { treeOf } from "./frozen-tree.ts";
import { readRecords } from "./records.ts";
import { removeLeftovers, runCommand } from "./run-command.ts";
import { verify } from "./verify.ts";

const NAME = "tswverify";

describe("the runner of long tests", () => {
  let root = "";
  let printed = "";
  const write = (file, text) => {
    mkdirSync(dirname(join(root, file)), { recursive: true });
    writeFileSync(join(root, file), text);
  };
  const read = (file) => readFileSync(join(root, file), "utf8");
  const git = (...args) =>
    execFileSync("git", ["-C", root, "-c", "user.name=t", "-c", "user.email=t@t", ...args], { encoding: "utf8" });
  const commit = (files = {}) => {
    for (const [file, text] of Object.entries(files)) write(file, text);
    git("add", "--all");
    git("commit", "--quiet", "--message", "change");
    return git("rev-parse", "--short=8", "HEAD").trim();
  };
  /** Each test runs the script in its folder. $out is the working tree's folder build/. */
  const test = (name, target = "verify") => {
    const command = ["sh", "-c", `out=${root}/build; printf ${name} >>$out/ran; . ./${name}/script`];
    return {
      name,
      target,
      command,
      setup: "setup",
      files: [],
      cores: 1,
      spareCores: Number.POSITIVE_INFINITY,
      minutes: 1,
    };
  };
  const loadTable = async () => ({
    areas: ["a", "b", "r"].map((name) => ({ paths: [`${name}/**`], tests: [name] })),
    tests: [test("a"), test("b"), test("r", "verify-release")],
  });

  /** Returns the exit code, and the tests that have run in their order. */
  const make = async (target, more = {}) => {
    write("build/ran", "");
    printed = "";
    const print = (line) => (printed += `${line}\n`);
    const { signal } = new AbortController();
    const options = { root, loadTable, target, commit: "HEAD", only: "", cores: 2, isOnlyPlan: false, signal, print };
    return `${await verify({ ...options, ...more })} ${read("build/ran")}`;
  };
  const errorOf = (target, more = {}) => make(target, more).catch(({ message }) => message);
  const untilExists = (file) => eventually(`${file} exists`, 30_000, () => existsSync(join(root, file)));

  const creatingCluster = `${process.execPath} --input-type=module -e '
    const { createCluster } = await import("${ROOT}/test-cluster/harness/namespaces/cluster.ts");
    await createCluster({ name: "${NAME}", number: 91, nodes: 1 });'`;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), "tswarm-long-tests-"));
    git("init", "--quiet");
    for (const file of ["a/script", "b/script", "b/other", "r/script"]) write(file, "true\n");
    commit({ ".gitignore": "/build\n/node_modules\n", Makefile: "setup:\n" });
  });
  afterEach(async () => {
    await findCluster(NAME)?.down();
    await removeLeftovers(root);
    rmSync(root, { recursive: true });
  });

  it("runs the tests of a target once for each commit", async () => {
    expect(await make("verify", { isOnlyPlan: true })).to.equal("0 ");
    expect(printed).to.match(/1 min {2}a\n +1 min {2}b\nLeft to run: 2, in about 2 min/);
    expect(await make("verify", { only: "b" })).to.equal("0 b");
    expect(printed).to.contain("make verify with ONLY=b on commit");
    expect([await make("verify"), await make("verify"), await make("verify-release")]).to.eql(["0 a", "0 ", "0 r"]);
    const next = commit({ "README.md": "" });
    expect(await make("verify", { commit: "HEAD~" })).to.equal("0 ");
    expect(await make("verify")).to.match(/^0 (ab|ba)$/);
    expect(printed).to.contain(`make verify on commit ${next}: 2 passed, 0 failed, 1 min in all\n`);
  });

  it("tests the commit, whatever happens to the working tree", async () => {
    commit({ "a/script": "echo false >$out/../b/script" });
    write("a/script", "false");
    expect(await make("verify")).to.equal("0 ab");
    expect(git("worktree", "list").trim().split("\n")).to.have.lengthOf(1);
  });

  it("shares packages and caches with the working tree", async () => {
    const shared = ["node_modules/.package-lock.json", "build/images/web.tar"];
    for (const file of shared) write(file, "1");
    await make("verify");
    for (const file of shared) expect(statSync(join(treeOf(root), file)).ino).to.equal(statSync(join(root, file)).ino);
  });

  it("goes on after a failure, says how to repeat it, and starts with it the next time", async () => {
    commit({
      "a/script": "echo FLAKY at first",
      "b/script": "[ -e $out/fixed ] || { echo FAILED the reason; false; }",
    });
    expect(await make("verify")).to.equal("1 ab");
    expect(printed).to.match(
      /FLAKY at first.*FAILED {2}b .*\n +FAILED the reason\n.*make verify ONLY=b\n.*1 passed, 1 failed/s,
    );
    commit({ "README.md": "" });
    expect(await make("verify")).to.equal("1 ba");
    write("build/fixed", "");
    expect(await make("verify")).to.equal("0 b");
    expect(printed).to.contain("FLAKY b failed before it passed");
  });

  it("removes processes and clusters after an interruption, continues, and adds up the time", async () => {
    commit({
      "b/script": `[ -e $out/pid ] && exit
        trap 'exit 0' TERM; ${creatingCluster}; sleep 1
        setsid sleep 300 & echo $! >$out/pid; touch $out/up; wait`,
    });
    const interruption = new AbortController();
    const first = make("verify", { signal: interruption.signal });
    await untilExists("build/up");
    expect(findCluster(NAME)).to.not.equal(undefined);
    const second = verify({ root, target: "verify" }).catch(({ message }) => message);
    expect(await second).to.match(/^long tests are already running/);
    interruption.abort();
    expect(await first).to.equal("130 ab");
    expect(printed).to.match(/1 passed, 0 failed.*\nNot run: 1\. To continue/);
    expect(isAlive(Number(read("build/pid")))).to.equal(false);
    expect(findCluster(NAME)).to.equal(undefined);

    const seconds = () => Object.values(readRecords(root).commits)[0].seconds.verify;
    const earlier = seconds();
    expect(await make("verify")).to.equal("0 b");
    expect(seconds()).to.be.above(earlier);
  });

  it("first removes the clusters of a run that was killed", async () => {
    const env = { ...process.env, TSWARM_TEST_OWNER: join(treeOf(root), "build/owners/gone") };
    await make("verify");
    execFileSync("sh", ["-c", creatingCluster], { env });
    commit({ "a/script": `! ip netns list | grep ${NAME}` });
    expect(await make("verify", { only: "a" })).to.equal("0 a");
  });

  it("counts the CPU time of a test, and of its clusters", async () => {
    const burn = `${process.execPath} -e 'while (process.cpuUsage().user < 2e6) Math.random()'`;
    const inCluster = `for group in /sys/fs/cgroup/tswarm-${NAME}/node1/host /sys/fs/cgroup/*/tswarm-${NAME}/node1/host; do
      [ ! -d $group ] || echo $$ >$group/cgroup.procs; done`;
    const words = ["sh", "-c", `${creatingCluster}; ${burn}; ${inCluster}; ${burn}`];
    const { signal } = new AbortController();
    const { cpuSeconds } = await runCommand({ words, tree: root, id: "a", log: join(root, "log"), signal });
    expect(cpuSeconds, read("log")).to.be.above(4);
  });

  describe("for changes", () => {
    it("runs a test again only when one of its files has changed", async () => {
      expect(await make("verify-changed")).to.equal("0 ");
      write("r/new", "1");
      expect(await make("verify-changed", { isOnlyPlan: true })).to.equal("0 ");
      expect(printed).to.match(/1 min {2}r +for r\/new\nLeft to run: 1, in about 1 min/);
      expect(await make("verify-changed")).to.equal("0 r");
      rmSync(join(root, "b/other"));
      expect(await make("verify-changed")).to.equal("0 b");
      commit();
      expect(await make("verify-changed", { commit: "HEAD~" })).to.equal("0 ");
      renameSync(join(root, "r/new"), join(root, "b/new"));
      expect(await make("verify-changed")).to.match(/^0 (br|rb)$/);
    });

    it("does not trust a pass of a test that has failed since", async () => {
      write("a/script", "[ ! -e README.md ]");
      expect(await make("verify-changed")).to.equal("0 a");
      commit({ "README.md": "" });
      expect(await make("verify", { only: "a" })).to.equal("1 a");
      expect(await make("verify-changed", { commit: "HEAD~" })).to.equal("1 a");
    });

    it("tests uncommitted files, and leaves the index alone", async () => {
      write("a/script", ". ./a/new");
      write("a/new", "echo FAILED new; false");
      expect(await make("verify-changed")).to.equal("1 a");
      expect(printed).to.contain("FAILED new");
      expect(git("status", "--short")).to.equal(" M a/script\n?? a/new\n");
    });

    it("shares results with make verify, which only takes those of the same commit", async () => {
      write("a/new", "1");
      expect(await make("verify-changed")).to.equal("0 a");
      commit({ "b/new": "1" });
      expect(await make("verify-changed", { commit: "HEAD~" })).to.equal("0 b");
      expect(await make("verify")).to.equal("0 a");
      commit({ "a/new": "2" });
      await make("verify");
      expect(await make("verify-changed", { commit: "HEAD~" })).to.equal("0 ");
    });
  });

  it("refuses an unknown commit, a failed setup, a folder without a row, and a damaged record", async () => {
    expect(await errorOf("verify-changed", { commit: "--output=x" })).to.match(/^invalid SINCE=--output=x/);
    expect(await errorOf("verify", { commit: "gone" })).to.match(/^invalid COMMIT=gone/);
    commit({ Makefile: "setup:\n\t@echo no mirror; false\n" });
    expect(await errorOf("verify")).to.match(/^make setup failed.*no mirror/s);
    write("c/new.ts", "");
    expect(await errorOf("verify-changed")).to.match(/^c\/new.ts is in no area/);
    write("build/verify/results.json", "{");
    expect(await errorOf("verify")).to.match(/^can't read build\/verify\/results.json.*Remove it/);
  });
});
