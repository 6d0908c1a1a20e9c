// The `host` commands with tunnels, on hosts that have neither tswarm nor WireGuard. The second one is behind NAT.
import { spawnSync } from "node:child_process";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, ROOT } from "#test-cluster/e2e/fixture.ts";
import { createCluster, findCluster, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { placeHosts } from "#test-cluster/release/hosts/homes.ts";
import { routerOf, runAt } from "#test-cluster/release/hosts/outside.ts";
import { type DebianHost, makeDebianHost, makeLaptop } from "./debian-host.ts";

const NAME = "tswsshtunnels";
const NUMBER = 219;
const [SERVER, HOME, SPARE] = ["192.0.2.1", "192.0.2.201", "192.0.2.3"];
const TSCTL = join(ROOT, "bin/tsctl");
const ADD_LAPTOP = "vpn add laptop --network back --allow-to network:back";

const PACKAGES = "wireguard-tools wireguard-go";
const DOWNLOAD = `apt-get -q download ${PACKAGES}
for file in *.deb; do
  dpkg-deb --field $file; echo Filename: $file; echo Size: $(stat -c %s $file); echo SHA256: $(sha256sum <$file | cut -c-64); echo
done >Packages`;
/** The hosts have no internet, so their only source is a folder. */
const WITHOUT_WIREGUARD = `rm -rf /usr/sbin/policy-rc.d /var/lib/apt/lists/*_* /etc/apt/apt.conf.d/* /etc/apt/sources.list*
dpkg --purge ${PACKAGES}
echo 'deb [trusted=yes] file:/srv/packages ./' >/etc/apt/sources.list`;

describe("tsctl host with tunnels", function () {
  this.timeout(600_000);
  this.bail(true);
  let cluster: TestCluster;
  let server: DebianHost;
  let home: DebianHost;
  const pathOf = (name: string): string => join(cluster.layout.dir, name);
  const srvOf = (node: string): string => join(cluster.node(node).dir, "root/srv");
  const onLaptop = (line: string): string => {
    const env = { PATH: `${pathOf("bin")}:${process.env.PATH}`, TSWARM_CONFIG: pathOf("config.json") };
    const [program, ...args] = routerOf(cluster).enter(TSCTL, ...line.split(" "));
    const { status, stdout, stderr } = spawnSync(program!, args, { env, encoding: "utf8", timeout: 400_000 });
    expect(status, stdout + stderr).to.equal(0);
    return stdout + stderr;
  };
  const untilConnected = async (): Promise<void> => {
    await eventually("both nodes answer in the tunnel", 30_000, () =>
      expect(onLaptop("net tunnels --format {{.Path}}")).to.equal("direct\ndirect\n"),
    );
    await eventually("nothing is wrong", 30_000, () => onLaptop("status"));
  };

  before(async () => {
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 3 });
    const hosts = await placeHosts(cluster, ["server", { site: "home" }, "server"]);
    const forwardSsh = `add chain ip home in { type nat hook prerouting priority -100; }
      add rule ip home in iifname wan tcp dport 22 dnat to ${hosts[1]!.ipv4}; insert rule ip home pass tcp dport 22 accept`;
    await runAt(hosts[1]!.home!, "nft", forwardSsh);
    makeLaptop(cluster, "192.0.2.250", cluster.layout.dir);
    mkdirSync(pathOf("packages"));
    run("sh", ["-ec", DOWNLOAD], { cwd: pathOf("packages") });
    [server, home] = hosts.map(({ name }) => {
      const host = makeDebianHost(cluster, name, pathOf("key.pub"));
      host.imitateSystemd();
      cluster.onHost(name, "cp", "-r", pathOf("packages"), srvOf(name));
      host.sh(WITHOUT_WIREGUARD);
      return host;
    });
  });
  after(() => findCluster(NAME)?.down());

  it("init installs WireGuard, which the first node does not use yet", () => {
    server.sh(`${TSCTL} host init`);
    expect(server.sh("wg show interfaces").trim()).to.equal("");
    expect(server.sh("cat /etc/default/tswarm-firewall")).to.contain("TUNNELS=yes");
    expect(onLaptop(`host add --tunnel ${SERVER}`)).to.contain("already in a cluster");
  });

  it("add warns of NAT, with a command that gives the node a tunnel", async () => {
    onLaptop("cluster update --trusted-network");
    const text = onLaptop(`host add ${HOME}`);
    expect(text).to.contain(`Warning: NAT translates 192.168.1.10 to ${HOME}`);
    onLaptop(/`tsctl (host add --tunnel .*)`/.exec(text)![1]!);
    await untilConnected();
  });

  it("add joins a host behind NAT with a tunnel, and keeps it when it is repeated", async () => {
    home.sh("tsctl cluster leave");
    onLaptop("node rm node2");
    for (const flags of ["--tunnel --site home ", "--tunnel ", ""])
      expect(onLaptop(`host add ${flags}${HOME}`)).not.to.match(/Warning: .*(NAT|UDP|tunnel)/);
    expect(JSON.parse(onLaptop("node inspect node2"))[0].spec).to.include({ tunnel: true, site: "home" });
    await untilConnected();
  });

  it("restore brings the tunnels back, and names the VPN client that needs a new file", async () => {
    writeFileSync(pathOf("restic.env"), "RESTIC_PASSWORD=correct horse\n");
    onLaptop(`secret create restic ${pathOf("restic.env")}`);
    onLaptop("cluster update --tunnel --backup-repository /srv/backups --backup-secret restic");
    onLaptop("network create back");
    onLaptop(ADD_LAPTOP);
    onLaptop("backup now");
    cluster.onHost("node1", "cp", "-r", `${srvOf("node1")}/backups`, pathOf("backups"));
    for (const node of ["node2", "node3"]) cluster.onHost(node, "cp", "-r", pathOf("backups"), srvOf(node));
    home.sh("tsctl cluster leave");
    cluster.setLink("node1", false);
    await cluster.kill("node1");

    const text = onLaptop(
      `host restore --repository /srv/backups --secret-file ${pathOf("restic.env")} ${SPARE} ${HOME}`,
    );
    expect(text).to.contain("tsctl vpn rm laptop");
    onLaptop("vpn rm laptop");
    expect(onLaptop(ADD_LAPTOP)).to.contain(`Endpoint = ${SPARE}:4794`);
    await untilConnected();
  });
});
