// `make host` in a copy of this machine's system.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "chai";
import { createCluster, findCluster, ROOT, type TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { makeDebianHost, makeLaptop } from "./debian-host.ts";

const NAME = "install-host";
const NUMBER = 148;

describe("make host", () => {
  let dir: string;
  let cluster: TestCluster;

  before(async () => {
    dir = mkdtempSync(join(tmpdir(), "tswarm-host-"));
    await findCluster(NAME)?.down();
    cluster = await createCluster({ name: NAME, number: NUMBER, nodes: 1, kind: "namespaces" });
    makeLaptop(cluster, `192.168.${NUMBER}.250`, dir);
  });
  after(async () => {
    await cluster?.down();
    rmSync(dir, { recursive: true, force: true });
  });

  it("creates a cluster once, names what the kernel lacks, and keeps a newer version", () => {
    const { sh, imitateSystemd } = makeDebianHost(cluster, "node1", join(dir, "key.pub"));
    imitateSystemd();
    const address = cluster.node("node1").ipv4;
    const makeHost = `make -s -C ${ROOT} host ADVERTISE_ADDR=${address} 2>&1`;
    const printed = sh(makeHost);
    const { state, advertiseAddr, description } = JSON.parse(sh("tsctl info --format '{{json .}}'"));
    expect([state, advertiseAddr]).to.deep.equal(["active", `${address}:2377`]);
    const lacking = Object.keys(description.capabilities).filter(
      (name) => name !== "wireguard" && description.capabilities[name] !== "",
    );
    expect(/this host lacks: (.*?)\./.exec(printed)?.[1]?.split(" ") ?? []).to.have.members(lacking);
    expect(sh(makeHost)).to.contain("already in a cluster");

    const fields = "Package: tswarm\\nVersion: 0.1.0\\nArchitecture: $(dpkg --print-architecture)\\n";
    sh(`cd /run; mkdir -p old/DEBIAN; printf "${fields}" >old/DEBIAN/control; dpkg-deb --build old`);
    expect(sh("cd /run; tsctl host init --package old.deb 2>&1 || echo failed")).to.match(
      /newer than 0\.1\.0.*--allow-downgrade.*\nfailed/,
    );
  });
});
