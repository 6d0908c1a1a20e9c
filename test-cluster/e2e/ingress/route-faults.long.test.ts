// Plants faults in routes, checks with curl that requests fail, and then what `net why`, `status` and `route ls` say.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { attempt } from "#base/attempt.ts";
import { createServerCertificate } from "#base/node/x509.ts";
import { startPebble } from "#control-plane/controllers/certificates/testing/pebble.ts";
import type { Finding } from "#diagnosis/findings/findings.ts";
import type { Diagnosis } from "#diagnosis/paths/model/diagnosis.ts";
import { eventually, list, refused, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { proxyError, proxyPids, type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const [NODE1, NODE2, ROUTER] = ["192.168.51.1", "192.168.51.2", "192.168.51.200"];
const SHOP = "https://shop.test/";
const STACK = `
name: s
services:
  web:
    image: localhost/tools:1
    command: [sh, -c, "echo hi >/tmp/index.html; httpd -h /tmp -p 127.0.0.1:8002; exec httpd -f -h /tmp -p 8000"]
    stop_signal: SIGKILL
    deploy: { placement: { constraints: [node.role == worker] }, update_config: { monitor: 100ms } }
    x-ports:
      - shop.test:8000/https
      - shop.example.com:8000/https
      - { host: admin.test, port: 8000, allow_from: [${ROUTER}] }
  client:
    image: localhost/tools:1
    command: [sleep, infinity]
    stop_signal: SIGKILL
    deploy: { update_config: { monitor: 100ms } }
`;

describe("faults of routes", function () {
  this.timeout(120_000);
  let cluster: TestCluster;
  let visitor: Visitor;
  let deployed: string;
  const at = (line: string): string => tsctl(cluster.node("node1"), ...line.split(" "));
  /** Also with exit code 1. */
  const output = (line: string): string => {
    try {
      return at(line);
    } catch (error) {
      const { stdout } = error as { stdout?: string };
      if (!stdout) throw error;
      return stdout;
    }
  };
  const objects = <T>(line: string): T[] =>
    output(`${line} --format json`)
      .split("\n")
      .flatMap((text) => (text ? JSON.parse(text) : []));
  const file = (name: string, text: string): string => {
    writeFileSync(join(cluster.layout.dir, name), text);
    return join(cluster.layout.dir, name);
  };
  /** `code` is that of the cause, or "works". */
  const why = (from: string, url: string, code: string, text: RegExp): Diagnosis => {
    const [found] = objects<Diagnosis>(`net why --timeout 30s ${from} ${url}`);
    const all = JSON.stringify(found);
    expect(found!.reached ? "works" : found!.cause?.code, all).to.equal(code);
    expect(all).to.match(text);
    return found!;
  };
  const finding = (code: string): Promise<Finding> =>
    eventually(`status finds ${code}`, 30_000, () => objects<Finding>("status").find((each) => each.code === code));
  const fails = (address: string, url: string): Promise<boolean> =>
    eventually(
      `${url} fails`,
      20_000,
      () => attempt(() => visitor.curl(address, url, "--max-time", "2")) === undefined,
    );
  const routeOf = (host: string) => list(cluster, "node1", "route", "ls", "-f", `host=${host}`)[0]!;
  const pointTo = (address: string): string =>
    file("hosts", `127.0.0.1 localhost\n${address && `${address} shop.example.com\n`}`);
  const withRule = async (node: string, hook: string, rule: string, check: () => Promise<void>): Promise<void> => {
    cluster.onHost(
      node,
      "nft",
      `table inet planted { chain wall { type filter hook ${hook} priority -300; ${rule}; }; }`,
    );
    await check().finally(() => cluster.onHost(node, "nft", "delete table inet planted"));
  };

  before(async () => {
    cluster = await startCluster("tswroutewhy", 51, 2, 1);
    for (const { name } of cluster.layout.nodes) {
      // Each node has a mount namespace of its own.
      cluster.onHost(name, "mount", "--bind", pointTo(""), "/etc/hosts");
      cluster.onHost(name, "mount", "--bind", file("resolv.conf", `nameserver ${ROUTER}\n`), "/etc/resolv.conf");
    }
    expect(refused(cluster, "node1", "route", "ca")).to.include("no local CA");
    deployed = at(`stack deploy -c ${file("stack.yaml", STACK)}`);
    visitor = await visit(cluster);
    await visitor.untilServed(SHOP);
  });
  after(() => cluster?.down());

  it("are none at first, also without DNS", async () => {
    expect(deployed).to.include("s_web is at https://shop.test (local CA");
    expect(routeOf("shop.test")).to.include({ Service: "s_web", Backends: 1, Source: "local", Error: "" });
    // The nodes' resolver does not exist, which is a finding after the first lookup.
    expect(output("status")).to.match(/Nothing is wrong.*certificate for shop\.example\.com.*--acme-email/s);
    for (const from of ["outside", `outside:${visitor.ipv6}`, "client", "node2"])
      why(from, SHOP, "works", /HTTP status 200/);
    why("outside", "http://shop.test/", "works", /HTTP status 308/);
    why("outside", "node2:443", "works", /system:proxy/);
  });

  it("a host without a route", () => {
    why("outside", "https://shpo.test/", "no_http_route", /nearest is https:\/\/shop\.test/);
    expect(output("net why client https://shpo.test/")).to.include("nearest is https://shop.test");
  });

  it("a name that is missing, points elsewhere, or to a router that forwards it", () => {
    const url = "https://shop.example.com/";
    why("outside", url, "name_not_found", /record/);
    pointTo(ROUTER);
    why("outside", url, "name_points_elsewhere", /51\.200, which no node has/);
    const chains = `chain a { type nat hook prerouting priority -100; ip daddr ${ROUTER} tcp dport 443 dnat to ${NODE2}; };
      chain b { type nat hook postrouting priority 100; ct status dnat masquerade; };`;
    run("nsenter", [visitor.enter, "sysctl", "-w", "net.ipv4.ip_forward=1"]);
    run("nsenter", [visitor.enter, "nft", `table ip router { ${chains} }`]);
    why("outside", url, "works", /has the certificate of the proxies/);
    run("nsenter", [visitor.enter, "nft", "delete table ip router"]);
    pointTo(NODE2);
    why("outside", url, "works", /51\.2 \(node2\)/);
  });

  it("a source that is not allowed", () => {
    visitor.curl(NODE1, "https://admin.test/");
    expect(() => visitor.curl(cluster.node("node1").ipv6, "https://admin.test/")).to.throw("403");
    why(`outside:${visitor.ipv4}`, "https://admin.test/", "works", /HTTP status 200/);
    for (const from of [`outside:${visitor.ipv6}`, "client"]) why(from, "https://admin.test/", "source_denied", /403/);
  });

  it("in x-tests", () => {
    const tests = [
      [true, `client, to: "${SHOP}", http_status: 200`],
      [true, `client, to: "web:8000"`],
      [true, `outside, to: "http://shop.test", http_status: 308`],
      [true, `outside, to: "https://shop.example.com/missing", http_status: 404`],
      [true, `client, to: "https://admin.test", expect: denied`],
      [true, `outside, to: "https://admin.test", expect: denied`],
      [false, `"outside:${ROUTER}", to: "https://admin.test", expect: denied`],
      [false, `client, to: "${SHOP}", expect: denied`],
      [false, `client, to: "${SHOP}missing", http_status: 200`],
      [false, `client, to: "https://admin.test"`],
      [false, `client, to: "https://none.test", expect: denied`],
      [false, `nobody, to: "${SHOP}"`],
    ] as const;
    const path = file("tests.yaml", `name: s\nx-tests: [${tests.map(([, test]) => `{ from: ${test} }`)}]`);
    const results = objects<{ ok: boolean }>(`net test -f ${path}`);
    expect(
      results.map(({ ok }) => ok),
      JSON.stringify(results),
    ).to.eql(tests.map(([ok]) => ok));
  });

  it("a firewall before one proxy", () =>
    withRule("node2", "prerouting", 'iifname "eth0" tcp dport 443 drop', async () => {
      await fails(NODE2, SHOP);
      for (const from of ["outside", "node1"])
        expect(why(from, SHOP, "firewall_rule", /planted/).cause!.place.node).to.equal("node2");
    }));

  it("a firewall between a proxy and the task", () =>
    withRule("node2", "input", "udp dport 4789 drop", async () => {
      await fails(NODE1, SHOP);
      why("outside", SHOP, "firewall_rule", /4789/);
    }));

  it("a wrong port, and a server on the loopback address", async () => {
    at("service update --publish-add shop.test/typo:8001/https --publish-add loopback.test:8002/http s_web");
    expect(output("status")).to.match(/only at 127\.0\.0\.1.*only on 8000/s);
    expect(at("describe service s_web")).to.match(/FAILED +route +https:..shop.test.typo/);
    await fails(NODE1, `${SHOP}typo`);
    why("outside", `${SHOP}typo`, "not_listening", /8001\/tcp, only on 8000/);
    await fails(NODE1, "http://loopback.test/");
    why("client", "http://loopback.test/", "wrong_address", /only at 127\.0\.0\.1/);
    at("service update --publish-rm shop.test/typo --publish-rm loopback.test s_web");
  });

  it("a policy without system:proxy", async () => {
    at("service update --allow-from-add s_client s_web");
    await fails(NODE1, SHOP);
    why("outside", SHOP, "policy_denied", /system:proxy/);
    expect((await finding("route_denied")).text).to.include("system:proxy");
    at("service update --allow-from-add system:proxy s_web");
    await visitor.untilServed(SHOP);
    at("service update --allow-to-add s_web s_client");
    why("client", SHOP, "policy_denied", /system:proxy.*allow_to/);
    const path = file("tests.yaml", `name: s\nx-tests: [{ from: client, to: "${SHOP}", expect: denied }]`);
    at(`net test -f ${path}`);
    at("service update --allow-to-add system:proxy s_client");
    why("client", SHOP, "works", /HTTP status 200/);
  });

  it("an own certificate that expires", async () => {
    const pem = async (leftMs: number): Promise<string> => {
      const { keyPem, certificatePem } = await createServerCertificate(
        ["own.test"],
        Date.now() - 86_400_000,
        86_400_000 + leftMs,
      );
      return file("own.pem", `${keyPem}\n${certificatePem}`);
    };
    at(`secret create tls ${await pem(3_600_000)}`);
    at("service update --publish-add host=own.test,port=8000,certificate=tls s_web");
    expect((await finding("certificate_expiring")).command).to.equal("tsctl secret rotate tls FILE");
    why("node1", "https://own.test/", "works", /ordinary clients reject its certificate/);
    at(`secret rotate tls ${await pem(10_000)}`);
    await finding("certificate_expired");
    why("node1", "https://own.test/", "certificate_expired", /secret rotate tls/);
    expect(at("route ls -q -f failing=true")).to.equal("https://own.test\n");
    at("service update --publish-rm own.test s_web");
  });

  it("no backends", async () => {
    at("service scale s_web=0");
    await fails(NODE1, SHOP);
    why("outside", SHOP, "no_running_task", /scaled to 0/);
    expect(at("describe service s_web")).to.match(/FAILED +route.*No task serves/s);
    at((await finding("route_without_backends")).command.replace("tsctl ", ""));
    await visitor.untilServed(SHOP);
  });

  it("port 80 closed to the authority, and an authority that is down", async () => {
    const netns = cluster.layout.switchNetns;
    run("ip", ["-n", netns, "link", "set", "lo", "up"]);
    const pebble = await startPebble({ address: ROUTER, netns, httpPort: 80, longestDelaySeconds: 0 });
    const failing = (reason: string): Promise<Finding> =>
      eventually(`status finds ${reason}`, 10_000, () =>
        objects<Finding>("status").find(({ args }) => args.reason === reason),
      );
    try {
      await pebble.point("shop.example.com", NODE2);
      await withRule("node2", "prerouting", 'iifname "eth0" tcp dport 80 reject with tcp reset', async () => {
        at(
          `cluster update --acme-email ${pebble.acme.email} --acme-directory ${pebble.acme.directory} --acme-ca ${pebble.caFile}`,
        );
        expect(output((await failing("port_80_closed")).command.replace("tsctl ", ""))).to.include(
          "table inet planted",
        );
        expect(routeOf("shop.example.com").ErrorCode).to.equal("port_80_closed");
      });
      await pebble.stop();
      await pebble.point("new.example.com", NODE2);
      at("service update --publish-add new.example.com:8000/https s_web");
      await failing("authority_down");
      why("node1", "https://new.example.com/", "no_certificate", /authority is down/);
    } finally {
      await pebble.remove();
    }
  });

  it("proxies that can't start", async () => {
    const breakProxy = async (node: string): Promise<void> => {
      cluster.onHost(node, "mount", "--bind", "/dev/null", "/usr/sbin/haproxy");
      cluster.onHost(node, "kill", "-KILL", ...proxyPids(cluster, node).map(String));
      await eventually(`${node} reports it`, 20_000, () => Boolean(proxyError(cluster, node)));
    };
    try {
      await breakProxy("node2");
      await visitor.untilServed(SHOP);
      expect((await finding("proxy_failing")).args.nodes).to.eql(["node2"]);
      expect(at("describe node node2")).to.match(/FAILED +proxy/);
      why("outside", SHOP, "works", /but the proxy of node2 fails/);
      await breakProxy("node1");
      await fails(NODE1, SHOP);
      why("outside", SHOP, "proxy_failing", /the proxy of node1 fails/);
    } finally {
      for (const node of ["node1", "node2"]) attempt(() => cluster.onHost(node, "umount", "/usr/sbin/haproxy"));
    }
  });
});
