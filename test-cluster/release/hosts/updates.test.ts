// Updates of a host's packages.
import { execFile } from "node:child_process";
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect } from "chai";
import { unpackPackage } from "#base/testing/debian-package.ts";
import { eventually, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

describe("an update of OpenSSL", function () {
  this.timeout(300_000);
  let cluster = null;
  before(async () => (cluster = await startCluster("tswupdates", 63, 1, 1)));
  after(() => cluster?.down());

  it("does not let needrestart restart the agent, and keeps its other exemptions", () => {
    const config = join(cluster.layout.dir, "needrestart.conf");
    const original = readFileSync(join(unpackPackage("needrestart"), "etc/needrestart/needrestart.conf"), "utf8");
    writeFileSync(
      config,
      original.replaceAll("/etc/needrestart/conf.d", join(ROOT, "deploy/debian/etc/needrestart/conf.d")),
    );
    const script = `do shift; die $@ if $@; %rules = %{$nrconf{override_rc}};
      for $unit (@ARGV) { print "$unit " if grep { $unit =~ /$_/ && !$rules{$_} } keys %rules }`;
    const exempt = run("perl", ["-e", script, config, "tswarm-agent.service", "dbus.service", "cron.service"]);
    expect(exempt.trim()).to.equal("tswarm-agent.service dbus.service");
  });

  it("replaces the proxy without losing a request", async () => {
    const node = cluster.node("node1");
    const [, library] = /libssl\S* => (\S+)/.exec(run("ldd", ["/usr/sbin/haproxy"]));
    const [copy, end] = ["libssl.so.3", "end"].map((name) => join(node.dir, name));
    const inAgentMounts = (...words) =>
      cluster.onHost("node1", "nsenter", "-t", `${cluster.agentPid("node1")}`, "-m", ...words);
    expect(inAgentMounts("readlink", "/proc/self/ns/mnt")).not.to.equal(run("readlink", ["/proc/self/ns/mnt"]));
    cpSync(library, copy, { dereference: true });
    inAgentMounts("mount", "--bind", copy, library);
    tsctl(
      node,
      ..."service create --name web -p shop.localhost:80/https localhost/busybox:1 httpd -f -h /etc".split(" "),
    );
    const curl = `curl -sk --noproxy '*' -m 20 --connect-to ::${node.ipv4}: -o /dev/null -w '%{http_code}\\n'`;
    const url = "https://shop.localhost/passwd";
    await eventually(
      "the route is served",
      10_000,
      () => cluster.onHost("node1", "sh", "-c", `${curl} ${url}`).trim() === "200",
    );
    const proxies = () =>
      [...readFileSync(join(node.dir, "agent.log"), "utf8").matchAll(/proxy started.*"pid":(\d+)/g)].map(
        ([, pid]) => pid,
      );
    const former = proxies();
    const clients = ["--http2", "--http1.1", "--http1.1 -H Connection:close"].map((flags) => {
      const script = `until [ -e ${end} ]; do ${curl} ${flags} --rate 30/s '${url}?[1-100]'; done`;
      const [program, ...args] = cluster.command("node1", "timeout", "200", "sh", "-c", script);
      return promisify(execFile)(program, args);
    });
    inAgentMounts("umount", "--lazy", library);
    rmSync(copy);
    await eventually("the former proxy has ended", 45_000, () => !existsSync(`/proc/${former.at(-1)}`));
    writeFileSync(end, "");
    for (const { stdout } of await Promise.all(clients))
      expect([...new Set(stdout.trim().split("\n"))]).to.eql(["200"]);
    expect(proxies()).to.have.length(former.length + 1);
    expect(readFileSync(`/proc/${proxies().at(-1)}/maps`, "utf8"))
      .to.contain("libssl")
      .and.not.match(/libssl.*deleted/);
  });
});
