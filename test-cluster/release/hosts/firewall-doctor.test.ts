// The doctor's remedies and the guide's rules work as they are printed, with the real ufw and firewalld.
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { expect } from "chai";
import type { DoctorResponse } from "#proto/gen/control.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { usualArchives } from "#test-cluster/harness/images/images.ts";
import { createCluster, findCluster, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { formCluster } from "#test-cluster/harness/namespaces/form.ts";
import { type Host, hostOf } from "#test-cluster/release/hosts/host.ts";
import { startFirewalld, startUfw } from "#test-cluster/release/hosts/programs.ts";
import { tswarmFirewall } from "#test-cluster/release/hosts/site.ts";

const NAME = "tswfwdoctor";
const GUIDE = readFileSync(resolve(import.meta.dirname, "../../../docs/guides/firewalls.md"), "utf8");

/** The block of code in the guide that begins with this line. */
const example = (start: string): string =>
  GUIDE.slice(GUIDE.indexOf(`    ${start}`))
    .split("\n\n")[0]!
    .replaceAll(/^ {4}/gm, "");

describe("the doctor beside ufw and firewalld", function () {
  this.timeout(240_000);
  let cluster: TestCluster;
  let hosts: [Host, Host];
  /** Returns the output also if the exit code is 1. */
  const run = (...args: string[]): string => {
    try {
      return tsctl(cluster.node("node1"), ...args);
    } catch (error) {
      const { stdout } = error as { stdout?: string };
      if (!stdout) throw error;
      return stdout;
    }
  };
  const doctor = ({ name }: Host): DoctorResponse =>
    JSON.parse(run("net", "doctor", "--node", name, "--format", "json"));
  const blocks = (host: Host) => doctor(host).findings.filter(({ kind }) => kind === "firewall");
  const isOpen = async (): Promise<boolean> => {
    const get = 'curl --silent --noproxy "*" --max-time 2 "http://$1:8080" >/dev/null && echo open || true';
    return (await hosts[1].sh(get, hosts[0].ipv4)) !== "";
  };

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: 166, nodes: 2, images: await usualArchives() });
    hosts = [hostOf(cluster, "node1"), hostOf(cluster, "node2")];
    await Promise.all([startUfw(hosts[0]), startFirewalld(hosts[1])]);
    await hosts[0].sh("ufw allow 2377/tcp");
    // The node stays in the cluster.
    const joining = await formCluster(cluster, 1).then(() => "", String);
    expect(joining).to.match(
      /has joined, but the firewall of node\d.*node\d drops the packets of overlays.*--trusted-network/s,
    );
    run("network", "create", "--driver", "overlay", "app");
    const service = (name: string, node: string, ...flags: string[]): string =>
      run(
        "service",
        "create",
        "--name",
        name,
        "--network",
        "app",
        "--constraint",
        `node.hostname==${node}`,
        ...flags,
        "localhost/web:1",
      );
    service("web", "node1", "--publish", "8080:80");
    service("client", "node2");
  });
  after(() => findCluster(NAME)?.down());

  it("names each firewall with a remedy, and then reports the port that ufw does not close", async () => {
    expect(await isOpen()).to.equal(false);
    expect(run("net", "why", "client", "web:80")).to.match(/\((ufw|firewalld)\) on node\d.*tswarm-firewall add/);
    for (const [host, name] of [
      [hosts[0], "(ufw)"],
      [hosts[1], "(firewalld)"],
    ] as const) {
      const found = blocks(host);
      expect(found.map(({ traffic }) => traffic)).to.include.members(["outgoing", "overlay"]);
      for (const { object } of found) expect(object).to.include(name);
      await host.sh(found[0]!.action.split("`")[1]!);
      expect(blocks(host)).to.deep.equal([]);
    }
    expect(await isOpen()).to.equal(true);
    expect(run("net", "why", "client", "web:80")).to.include("client.1 reaches web:80");
    const output = await eventually("the doctor exits with 0", 30_000, () =>
      tsctl(cluster.node("node1"), "net", "doctor"),
    );
    expect(output.match(/notice: port 8080\/tcp: open/g)).to.have.length(2);
  });

  it("the guide's rules restrict a published port", async () => {
    const [host] = hosts;
    await tswarmFirewall(host, "add");
    await host.sh('printf "%s\\n" "$1" | nft -f -', example("table inet restrict"));
    expect(await isOpen()).to.equal(false);
    await host.sh("nft delete table inet restrict");
    expect(await isOpen()).to.equal(true);
    await host.sh('printf "%s\\n" "$1" >>/etc/ufw/before.rules; ufw reload', example("*raw"));
    expect(await isOpen()).to.equal(false);
    expect(blocks(host)).to.deep.equal([]);
    expect(
      doctor(host)
        .notices.map(({ found }) => found)
        .join(),
    ).to.include("closed for");
  });
});
