// A real cluster gets its certificates from pebble, which runs on the switch. The tests tell one story.
import { X509Certificate } from "node:crypto";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { splitCertificates } from "#base/node/pki.ts";
import { type Pebble, startPebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import { eventually, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import { runIn } from "#test-cluster/faults/planted/site.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { type Load, withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import { type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const ADDRESSES = ["192.168.36.1", "192.168.36.2", "192.168.36.3"] as const;
const HOSTS = ["a", "b", "c", "d", "e"].map((name) => `${name}.example.com`);
const LOAD: Load = { host: "a.example.com", kinds: ["fresh", "kept", "http2", "websocket"], addresses: ADDRESSES };

describe("certificates by ACME", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  let visitor: Visitor;
  let pebble: Pebble;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const leader = (): string =>
    list(cluster, "node1", "node", "ls").find((row) => row.ManagerStatus === "Leader")!.Hostname!;
  const events = (): string => at("events", "--since", "1h", "--filter", "type=certificate");

  /** Throws unless curl trusts the certificate. */
  const served = (address: string, host: string): X509Certificate =>
    new X509Certificate(splitCertificates(visitor.curl(address, `https://${host}/`, "-w", "%{certs}"))[0]!);

  const untilAllServe = (host: string, otherThan?: X509Certificate): Promise<X509Certificate> =>
    eventually(`all nodes serve one new certificate for ${host}`, 60_000, () => {
      const [first, ...others] = ADDRESSES.map((address) => served(address, host));
      const isNew = first!.issuer.includes("Pebble") && first!.serialNumber !== otherThan?.serialNumber;
      return isNew && others.every(({ serialNumber }) => serialNumber === first!.serialNumber) && first;
    });

  const useNewPebble = async (longestDelaySeconds: number, lifetimeSeconds: number): Promise<void> => {
    await pebble?.remove();
    const netns = cluster.layout.switchNetns;
    pebble = await startPebble({ address: visitor.ipv4, netns, httpPort: 80, longestDelaySeconds, lifetimeSeconds });
    for (const [i, host] of HOSTS.entries()) await pebble.point(host, ADDRESSES[i % 3]!);
    appendFileSync(visitor.ca, `\n${await pebble.rootPem()}`);
    const { email, directory } = pebble.acme;
    at("cluster", "update", "--acme-email", email, "--acme-directory", directory, "--acme-ca", pebble.caFile);
  };

  before(async () => {
    cluster = await startCluster("tswacme", 36);
    at(
      "service",
      "create",
      "--name=shop",
      "--replicas=2",
      ...HOSTS.flatMap((host) => ["-p", `${host}:8000/https`]),
      ...APP,
    );
    visitor = await visit(cluster);
    run("ip", ["-n", cluster.layout.switchNetns, "link", "set", "lo", "up"]);
    for (const { name, dir } of cluster.layout.nodes) {
      writeFileSync(join(dir, "resolv.conf"), `nameserver ${visitor.ipv4}\n`);
      runIn(cluster, name, `mount --bind ${dir}/resolv.conf /etc/resolv.conf`);
    }
  });
  after(async () => {
    await pebble?.remove();
    await cluster?.down();
  });

  it("take five orders for five hosts on three nodes", async () => {
    await useNewPebble(4, 86_400);
    for (const host of HOSTS) await untilAllServe(host);
    expect([pebble.count("accounts"), pebble.count("orders")]).to.deep.equal([1, 5]);
    expect(events()).to.contain("Pebble").and.not.to.contain("fail");
  });

  it("take no further order when the leader is killed during one", async () => {
    const [host, former] = ["late.example.com", leader()];
    const other = cluster.layout.nodes.find(({ name }) => name !== former)!;
    await pebble.point(host, other.ipv4);
    const pid = cluster.managerPid(former);
    expect(pid).to.be.above(0);
    at("service", "update", "--detach", "--publish-add", `${host}:8000/https`, "shop");
    await eventually("the validation has begun", 20_000, () => pebble.count("validations") === 6);
    process.kill(pid, "SIGKILL");
    await untilAllServe(host);
    expect([pebble.count("orders"), pebble.count("certificates")]).to.deep.equal([6, 6]);
    at("service", "update", "--detach", "--publish-rm", host, "shop");
  });

  it("are served while the authority is down, which is reported", async () => {
    await withoutLoss(visitor, LOAD, async () => {
      await pebble.stop();
      at("cluster", "update", "--acme-directory", `${pebble.acme.directory}?again`);
      await eventually("the failure is shown", 10_000, () => at("route", "ls").includes("the authority is down"));
    });
    const socket = join(cluster.node(leader()).dir, "run/metrics/metrics.sock");
    await eventually("the metrics have it", 10_000, () =>
      run("curl", ["-s", "--unix-socket", socket, "http://node/metrics"]).includes('failing{code="authority_down"} 5'),
    );
  });

  it("are renewed under load without a lost request or connection", async () => {
    const old = served(ADDRESSES[0], LOAD.host);
    await useNewPebble(2, 75);
    const first = await untilAllServe(LOAD.host, old);
    const { keptConnections } = await withoutLoss(visitor, LOAD, () => untilAllServe(LOAD.host, first));
    expect(keptConnections).to.equal(2 * ADDRESSES.length);
  });
});
