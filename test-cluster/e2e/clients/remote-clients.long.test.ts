// Commands that last: through Debian's sshd, when their terminal closes, and when their node is cut off.
import { spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { shellWord } from "#base/text/shell-word.ts";
import { exchange, killBackground, localPort, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, ROOT, tsctl } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { hostOf, installPackages } from "#test-cluster/release/hosts/host.ts";

const PREPARE_SSHD = `mkdir -p /run/sshd /run/tswarm
ln -s "$1" /run/tswarm/tswarm.sock
ln -sf "$2" /usr/bin/tsctl
grep -q ^sshd: /etc/passwd || echo sshd:x:990:65534::/run/sshd:/bin/false >>/etc/passwd
cd /run
for key in host_key user_key; do ssh-keygen -q -t ed25519 -N "" -f $key; done
echo "127.0.0.1 $(cat host_key.pub)" >known_hosts
printf '%s\\n' "ListenAddress 127.0.0.1" "HostKey /run/host_key" "AuthorizedKeysFile /run/user_key.pub" >sshd_config
printf '%s\\n' "IdentityFile /run/user_key" "IdentityAgent none" "UserKnownHostsFile /run/known_hosts" "BatchMode yes" >ssh_config`;
const SSH = "/usr/bin/ssh -F /run/ssh_config";
const TSCTL = join(ROOT, "bin/tsctl");

describe("remote clients", () => {
  let cluster: TestCluster;
  let env: NodeJS.ProcessEnv;
  const at = (line: string) => tsctl(cluster.node("node1"), ...line.split(" "));

  before(async function () {
    this.timeout(120_000);
    await findCluster("tswremote")?.down();
    cluster = await createCluster({ name: "tswremote", number: 250, nodes: 2, images: await usualArchives() });
    const host = hostOf(cluster, "node1");
    await installPackages(host, ["openssh-server", "libwrap0"]);
    await host.sh(PREPARE_SSHD, host.socket, TSCTL);
    host.start(["/usr/sbin/sshd", "-De", "-f", "/run/sshd_config"], "sshd.log");
    await eventually("sshd answers", 2_000, () => host.sh(`${SSH} root@127.0.0.1 true`));
    await formCluster(cluster, 1);
    // ssh runs in the node's namespaces too, so 127.0.0.1 is the node.
    const ssh = cluster
      .command("node1", ...SSH.split(" "))
      .map(shellWord)
      .join(" ");
    writeFileSync(join(host.dir, "ssh"), `#!/bin/sh\nexec ${ssh} "$@"`, { mode: 0o755 });
    env = { ...process.env, PATH: `${host.dir}:${process.env.PATH}`, TSWARM_CONFIG: join(host.dir, "contexts.json") };
    at("network create --driver overlay --attachable far");
    at("run -d --name echo --node node2 --network far localhost/tools:1 socat -t 60 TCP-LISTEN:7000,fork EXEC:cat");
    at("run -d -i --name shell --node node2 --network far localhost/tools:1 sh");
  });
  afterEach(killBackground);
  after(() => cluster?.down());

  it("forward a port through sshd", async () => {
    const forward = startTsctl("ssh://root@127.0.0.1", ["port-forward", "echo", ":7000"], env);
    const port = await localPort(forward, 7000);
    const sent = [1, 1 << 10, 4 << 20].map((size) => randomBytes(size));
    const echoed = await Promise.all(sent.map(async (data) => data.equals(await exchange(port, data))));
    expect(echoed).to.deep.equal([true, true, true]);
    forward.child.kill("SIGINT");
    expect(await forward.exit).to.equal(0);
  });

  it("remove the fault of a network test when their terminal closes", async () => {
    const file = join(cluster.layout.dir, "tests.yaml");
    writeFileSync(file, 'x-tests: [{ from: shell, to: "echo:7000", fault: { partition: true, for: 10m } }]');
    const child = spawn(TSCTL, ["--host", "ssh://root@127.0.0.1", "net", "test", "-f", file], { env, detached: true });
    const printed = child.stderr.toArray();
    const exit = once(child, "exit");
    const faults = () => list(cluster, "node1", "net", "fault", "ls");
    await eventually("the fault is injected", 3_000, () => faults().length === 1);
    process.kill(-child.pid, "SIGHUP");
    await exit;
    expect(faults()).to.deep.equal([]);
    expect((await printed).join("")).to.contain("The fault was removed");
  });

  it("end when the node of their container is cut off", async () => {
    const lines = ["exec -i shell sh", "attach shell", "debug shell"];
    const clients = lines.map((line) => startTsctl(cluster.node("node1").socket, line.split(" ")));
    for (const { child } of clients) child.stdin.write("echo ready\n");
    await Promise.all(clients.map((client) => client.printed(/ready/)));
    cluster.setLink("node2", false);
    await Promise.all(clients.map((client) => client.printed(/node node2 is not connected/)));
    expect(await Promise.all(clients.map(({ exit }) => exit))).to.deep.equal([1, 1, 1]);
  }).timeout(120_000);
});
