// A real cluster gets a wildcard from pebble through lexicon and Knot, which run on the switch. The tests tell one story.
import { X509Certificate } from "node:crypto";
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { splitCertificates } from "#base/node/pki.ts";
import { type Knot, startKnot } from "#control-plane/controllers/certificates/testing/knot.ts";
import { type Pebble, startPebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import { eventually, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const HOSTS = Array.from({ length: 80 }, (_, i) => `h${i}.example.com`);
const SAMPLES = [HOSTS[0]!, HOSTS[79]!, "any.example.com"];

describe("a wildcard certificate", function () {
  this.timeout(400_000);
  let cluster: TestCluster;
  let visitor: Visitor;
  let pebble: Pebble;
  let knot: Knot;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);

  /** The public keys with which all nodes serve the hosts. Throws unless curl trusts them. */
  const keysOf = (...hosts: string[]): string[] => {
    const chains = cluster.layout.nodes.flatMap(({ ipv4 }) =>
      hosts.map((host) => visitor.curl(ipv4, `https://${host}/`, "-w", "%{certs}")),
    );
    const keys = chains.map((chain) => new X509Certificate(splitCertificates(chain)[0]!).publicKey);
    return [...new Set(keys.map((key) => String(key.export({ type: "spki", format: "pem" }))))];
  };
  const untilNoRecords = (): Promise<unknown> =>
    eventually("the record is removed", 60_000, async () => (await knot.records()).length === 0);

  before(async () => {
    cluster = await startCluster("tswwild", 100, 2, 1);
    at("service", "create", "--name=shop", "-p", "shop.localhost:8000/https", ...APP);
    visitor = await visit(cluster);
    const [address, netns] = [visitor.ipv4, cluster.layout.switchNetns];
    run("ip", ["-n", netns, "link", "set", "lo", "up"]);
    knot = await startKnot({ address, netns, zones: { "example.com": "" } });
    pebble = await startPebble({ address, netns, httpPort: 80, longestDelaySeconds: 1, resolver: address });
    appendFileSync(visitor.ca, `\n${await pebble.rootPem()}`);
  });
  after(async () => {
    await pebble?.remove();
    await knot?.stop();
    await cluster?.down();
  });

  it("serves 80 hosts on all nodes with one order", async () => {
    const file = join(cluster.node("node1").dir, "dns.env");
    writeFileSync(file, knot.secretFor("ddns"));
    at("secret", "create", "dns", file);
    const { email, directory } = pebble.acme;
    const authority = ["--acme-email", email, "--acme-directory", directory, "--acme-ca", pebble.caFile];
    at("cluster", "update", ...authority, "--acme-dns", "ddns", "--acme-dns-secret", "dns");
    const routes = [...HOSTS, "*.example.com"].flatMap((host) => ["--publish-add", `${host}:8000/https`]);
    at("service", "update", ...routes, "shop");
    await eventually("all nodes serve one key", 120_000, () => keysOf(...SAMPLES).length === 1);
    await untilNoRecords();
    expect(pebble.count("orders")).to.equal(1);
  });

  it("has a new key on all nodes when `route renew` ends", async () => {
    const before = keysOf(...SAMPLES, "shop.localhost");
    expect(at("route", "renew", "--all")).to.contain("h79.example.com has a new key");
    const after = keysOf(...SAMPLES, "shop.localhost");
    expect(new Set([...before, ...after]).size).to.equal(4);
    await untilNoRecords();
    expect(pebble.count("orders")).to.equal(2);
  });

  it("stays in use if the renewal fails, and the command fails too", async () => {
    const before = keysOf(...SAMPLES);
    await pebble.stop();
    expect(() => at("route", "renew", HOSTS[0]!)).to.throw(/h0.example.com: the authority is down/);
    expect(keysOf(...SAMPLES)).to.deep.equal(before);
  });
});
