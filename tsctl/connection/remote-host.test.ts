// With programs in place of `ssh` and others. test-cluster/release/install/ uses a real server.
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import type { RemoteHost } from "#tsctl/cli.ts";
import { openRemoteHost } from "#tsctl/connection/remote-host.ts";

const HOST = "ssh://admin@192.0.2.1";
/** Runs the command, which is the last argument, on this machine. */
const SSH = `for command; do :; done; exec sh -c "$command"`;

describe("a host over SSH", () => {
  const path = process.env.PATH;
  let dir: string;
  const program = (name: string, script: string): void =>
    writeFileSync(join(dir, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  const messageOf = async (promise: Promise<unknown>): Promise<string> => {
    const error = await promise.then(
      () => undefined,
      (reason) => reason,
    );
    expect(error).to.be.instanceOf(TswarmError);
    return error.message;
  };

  beforeEach(() => {
    dir = mkdtempSync(join(tmpdir(), "tsctl-ssh-"));
    process.env.PATH = `${dir}:${path}`;
    program("ssh", SSH);
    program("id", "echo 0");
  });
  afterEach(() => {
    process.env.PATH = path;
    rmSync(dir, { recursive: true });
  });

  it("runs scripts", async () => {
    const remote = await openRemoteHost(HOST);
    expect(await remote.run("echo one; echo two")).to.equal("one\ntwo");
    expect(await messageOf(remote.run("echo wrong >&2; exit 3"))).to.equal("wrong");
    await remote.close();
  });

  it("passes IPv6 addresses in a form that OpenSSH accepts", async () => {
    const printed = join(dir, "config");
    program("ssh", `PATH='${path}' ssh -F none -G "$@" >${printed} || exit 255; ${SSH}`);
    for (const [host, port] of [
      ["ssh://admin@[2001:db8::1]:2222", 2222],
      ["ssh://admin@[2001:db8::1]", 22],
    ]) {
      await (await openRemoteHost(host)).close();
      const lines = readFileSync(printed, "utf8").split("\n");
      expect(lines).to.include.members(["user admin", "hostname 2001:db8::1", `port ${port}`]);
    }
  });

  it("closes the connection if ssh misses the signal", async () => {
    program("ssh", `trap "" TERM; ${SSH}`);
    await (await openRemoteHost(HOST)).close();
  });

  it("says why it can't log in", async () => {
    program("ssh", `printf 'admin@192.0.2.1: Permission denied (publickey).\\r\\n' >&2; exit 255`);
    expect(await messageOf(openRemoteHost(HOST))).to.equal(
      "can't connect to admin@192.0.2.1: admin@192.0.2.1: Permission denied (publickey). " +
        "Check that `ssh admin@192.0.2.1` works.",
    );
  });

  it("says that the user needs the rights of root", async () => {
    program("id", "echo 1000");
    program("sudo", `echo 'sudo: a password is required' >&2; exit 1`);
    expect(await messageOf(openRemoteHost(HOST))).to.match(
      /^can't run commands as root on admin@192\.0\.2\.1: sudo: a password is required\. .*without a password/,
    );
    // Images of many clouds answer this to root.
    program("ssh", `echo 'Please login as the user "debian" rather than the user "root".'; exit 142`);
    expect(await messageOf(openRemoteHost(HOST))).to.contain(
      'login as the user "debian" rather than the user "root". ',
    );
  });

  it("says why the agent can't be reached", async () => {
    program("tsctl", `echo "tsctl: can't connect to unix:/x: the socket does not exist. Run make up." >&2; exit 1`);
    const remote: RemoteHost = await openRemoteHost(HOST);
    expect(await messageOf(remote.local())).to.match(
      /^can't connect to the agent on admin@192\.0\.2\.1: can't connect to unix:\/x: the socket does not exist\. .*systemctl/,
    );
    await remote.close();
  });
});
