// The SSH connection that tsctl keeps between commands, with OpenSSH at both ends.
import { execFile } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { eventually, ROOT } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { type Host, hostOf } from "#test-cluster/release/hosts/host.ts";
import { type Sshd, startSshd } from "#test-cluster/release/hosts/sshd.ts";

/** It waits until the program's pipes are closed, so it hangs if the kept connection inherits one. */
const execute = promisify(execFile);

describe("a kept SSH connection", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let host: Host;
  let sshd: Sshd;
  const folder = (): string => join(sshd.dir, "tsctl-0");
  const list = async (target: string, env: NodeJS.ProcessEnv = {}): Promise<void> => {
    const args = ["--host", `ssh://${target}`, "node", "ls", "--format", "{{.Hostname}}"];
    const printed = await execute(join(ROOT, "bin/tsctl"), args, { env: { ...sshd.env, ...env } });
    expect(printed).to.deep.equal({ stdout: "node1\n", stderr: "" });
  };
  /** What two commands cost the server. */
  const twice = async (target: string, env?: NodeJS.ProcessEnv): Promise<ReturnType<Sshd["counts"]>> => {
    const before = sshd.counts();
    await list(target, env);
    await list(target, env);
    const { logins, sessions } = sshd.counts();
    return { logins: logins - before.logins, sessions: sessions - before.sessions };
  };
  const failureOf = (command: Promise<void>): Promise<string> =>
    command.then(
      () => "",
      (error) => error.stderr,
    );
  const allClosed = () => eventually("no connection is open", 10_000, () => sshd.openConnections() === 0);

  before(async () => {
    await findCluster("tswkeptssh")?.down();
    cluster = await createCluster({ name: "tswkeptssh", number: 28, nodes: 1 });
    host = hostOf(cluster, "node1");
    sshd = await startSshd(host);
    await formCluster(cluster, 1);
  });
  afterEach(async () => {
    sshd.disconnect();
    sshd.configure();
    await allClosed();
    rmSync(folder(), { recursive: true, force: true });
  });
  after(async () => {
    sshd?.close();
    await cluster?.down();
  });

  for (const [target, sessions] of [
    ["root@server", 1],
    ["admin@server", 2],
    ["root@limited", 2],
  ] as const) {
    it(`to ${target} is reused, and replaced when it is closed, silent or killed`, async () => {
      const kill = async (): Promise<void> => {
        const control = join(folder(), readdirSync(folder()).find((name) => !name.includes("."))!);
        const { stderr } = await execute("ssh", ["-S", control, "-O", "check", target], { env: sshd.env });
        process.kill(Number(/pid=(\d+)/.exec(stderr)![1]), "SIGKILL");
      };
      expect(await twice(target)).to.deep.equal({ logins: 1, sessions });
      for (const fault of [sshd.disconnect, sshd.silence, kill]) {
        await fault();
        expect(await twice(target), fault.name).to.deep.equal({ logins: 1, sessions });
      }
    });

    it(`to ${target} ends when it is idle`, async () => {
      await twice(target, { TSWARM_SSH_KEEP: "2s" });
      await allClosed();
    });
  }

  it("is opened by several commands at once", async () => {
    await Promise.all([1, 2, 3, 4].map(() => list("root@server")));
    expect(await twice("root@server")).to.deep.equal({ logins: 0, sessions: 0 });
  });

  it("reports a missing agent, and outlasts it", async () => {
    await list("root@server");
    await host.sh("mv /run/tswarm /run/away");
    const printed = await failureOf(list("root@server"));
    await host.sh("mv /run/away /run/tswarm");
    expect(printed).to.contain("the socket does not exist");
    expect(await twice("root@server")).to.deep.equal({ logins: 0, sessions: 0 });
  });

  it("can be turned off", async () => {
    expect(await twice("root@server", { TSWARM_SSH_KEEP: "0" })).to.deep.equal({ logins: 2, sessions: 2 });
    await allClosed();
    for (const TSWARM_SSH_KEEP of ["no", "25h"])
      expect(await failureOf(list("root@server", { TSWARM_SSH_KEEP }))).to.match(/TSWARM_SSH_KEEP.*at most 24h/);
  });

  it("is left to a configuration that shares connections", async () => {
    sshd.configure("ControlMaster auto", `ControlPath ${sshd.dir}/own`, "ControlPersist 60");
    expect(await twice("root@server")).to.deep.equal({ logins: 1, sessions: 2 });
    expect(readdirSync(sshd.dir)).to.include("own").and.not.include("tsctl-0");
  });

  it("is not used after a change of the configuration", async () => {
    await list("server");
    sshd.configure("User nobody-at-all");
    expect(await failureOf(list("server"))).to.contain("Permission denied");
  });

  it("works through a proxy on request, and holds no forwardings of the user", async () => {
    sshd.configure("ProxyCommand socat - TCP:%h:%p", `LocalForward ${sshd.dir}/mine 127.0.0.1:22`);
    const env = { TSWARM_SSH_KEEP: "5m" };
    expect(await twice("root@server", env)).to.deep.equal({ logins: 1, sessions: 1 });
    expect(await twice("admin@server", env)).to.deep.equal({ logins: 1, sessions: 2 });
    expect(existsSync(join(sshd.dir, "mine"))).to.equal(false);
    expect(await twice("root@server")).to.deep.equal({ logins: 2, sessions: 2 });
  });

  it("avoids folders that are too long, have special characters, or are open to others", async () => {
    for (const [name, mode] of [
      ["x".repeat(90), 0o700],
      ["a %h:b", 0o700],
      ["open", 0o777],
    ] as const) {
      const avoided = join(sshd.dir, name, "tsctl-0");
      mkdirSync(avoided, { recursive: true });
      chmodSync(avoided, mode);
      await list("root@server", { XDG_RUNTIME_DIR: join(sshd.dir, name), TMPDIR: sshd.dir });
      expect(readdirSync(avoided)).to.deep.equal([]);
    }
    expect(await twice("root@server")).to.deep.equal({ logins: 0, sessions: 0 });
  });
});
