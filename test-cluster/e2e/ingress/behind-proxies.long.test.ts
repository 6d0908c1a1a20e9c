// Routes behind a real HAProxy, which plays a CDN and then a cloud's load balancer. It runs on the cluster's switch.
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { selfSigned } from "#base/testing/openssl-certificate.ts";
import { eventually, exec, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import { endAgent, type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const NUMBER = 130;
const [FRONT, OFFICE, STRANGER] = [210, 211, 212].map((last) => `192.168.${NUMBER}.${last}`);

describe("routes behind a CDN and a load balancer", () => {
  let cluster: TestCluster;
  let visitor: Visitor;
  let front: ChildProcess | undefined;
  const at = (...args) => tsctl(cluster.node("node1"), ...args);
  const write = (name, text) => {
    writeFileSync(join(cluster.layout.dir, name), text);
    return join(cluster.layout.dir, name);
  };
  const flags = (from, ...more) => ["-k", "--interface", from, ...more];
  const statusOf = (address, url, from, ...more) =>
    visitor.curl(address, url, ...flags(from, "--no-fail", "-o/dev/null", "-w%{http_code}", ...more));
  const headersOf = (address, url, from, ...more) =>
    JSON.parse(visitor.curl(address, url, ...flags(from, ...more))).headers;
  const servers = (port, options = "") =>
    cluster.layout.nodes
      .map(({ name, ipv4 }) => `  server ${name} ${ipv4}:${port} source ${FRONT} ${options}`)
      .join("\n");
  const startFront = (sections) => {
    front?.kill("SIGKILL");
    const timeouts = ["connect", "client", "server"].map((name) => `  timeout ${name} 30s`).join("\n");
    const config = write("front.cfg", `defaults\n${timeouts}\n${sections}\n`);
    front = spawn("nsenter", [visitor.enter, "haproxy", "-db", "-f", config], { stdio: "ignore" });
  };
  const expectRealClients = async () => {
    await eventually("the front serves", 10_000, () => statusOf(FRONT, "https://a.test/office", OFFICE) === "200");
    const lies = ["-H", `X-Forwarded-For: ${OFFICE}`, "-H", "X-Forwarded-Proto: https"];
    for (const { ipv4 } of cluster.layout.nodes) {
      await eventually("each node serves", 10_000, () => statusOf(FRONT, "https://a.test/office", OFFICE) === "200");
      expect(headersOf(FRONT, "https://a.test", STRANGER, ...lies)).to.include({
        "x-forwarded-for": STRANGER,
        "x-forwarded-proto": "https",
      });
      expect(statusOf(FRONT, "https://a.test/office", STRANGER, ...lies)).to.equal("403");
      expect(statusOf(ipv4, "https://a.test/office", STRANGER, ...lies)).to.equal("403");
    }
  };

  before(async () => {
    cluster = await startCluster("tswbehind", NUMBER, 2, 1);
    const routes = ["a.test:8000", `host=a.test,path=/office,port=8000,allow-from=${OFFICE}`];
    const created = at(
      "service",
      "create",
      "--name=web",
      "--replicas=2",
      ...routes.map((route) => `--publish=${route}`),
      ...APP,
    );
    expect(created).not.to.contain("warning");
    visitor = await visit(cluster);
    run("ip", ["-n", cluster.layout.switchNetns, "link", "set", "lo", "up"]);
    for (const address of [FRONT, OFFICE, STRANGER])
      run("ip", ["-n", cluster.layout.switchNetns, "addr", "add", `${address}/24`, "dev", "br0"]);
    await visitor.untilServed("https://a.test");
  });
  after(async () => {
    front?.kill("SIGKILL");
    await cluster?.down();
  });

  it("gives a container one verdict through all nodes, over IPv4 and IPv6", async () => {
    const [one, two] = cluster.layout.nodes;
    at("network", "create", "--driver=overlay", "--ipv6", "apart");
    const placed = ["--network=apart", "--constraint=node.hostname==node1"];
    at("service", "create", "--name=client", ...placed, "localhost/tools:1", "sleep", "1d");
    const verdicts = () =>
      [one.ipv4, two.ipv4, `[${one.ipv6}]`, `[${two.ipv6}]`].map((address) =>
        exec(
          cluster,
          "client.1",
          "curl",
          "-sg",
          "--noproxy",
          "*",
          "-o/dev/null",
          "-w%{http_code}",
          "-HHost: inner.test",
          `http://${address}/`,
        ),
      );
    for (const [source, expected] of [
      [one.ipv4, "200,200,403,403"],
      [one.ipv6, "403,403,200,200"],
      [two.ipv4, "403,403,403,403"],
    ]) {
      at("service", "update", `--publish-add=host=inner.test,port=8000,protocol=http,allow-from=${source}`, "web");
      expect(verdicts().join(), source).to.equal(expected);
    }
  });

  it("serves redirects, users, stripped paths, HTTP/2 and passed TLS, and keeps them without the agent", async () => {
    const users = (password) => write("users", execFileSync("htpasswd", ["-nb", "ann", password]));
    at("secret", "create", "users", users("one"));
    const pem = write("own.pem", selfSigned(["mail.test"]));
    const listen = `OPENSSL-LISTEN:8443,fork,cert=${pem},verify=0`;
    const answer = write("answer", "HTTP/1.0 200 OK\r\n\r\nfrom the task");
    const mounts = [pem, answer].map((path) => `--mount=type=bind,src=${path},dst=${path},readonly`);
    const secured = ["--publish=mail.test:8443/tls", "--publish=host=tls.test,port=8443,backend=https"];
    at(
      "service",
      "create",
      "--name=mail",
      ...secured,
      ...mounts,
      "localhost/tools:1",
      "socat",
      listen,
      `SYSTEM:read line; cat ${answer}; sleep 1`,
    );
    const routes = [
      "host=www.a.test,redirect=a.test",
      "host=a.test,path=/stats,port=8000,strip-path=true,basic-auth=users",
      "host=h2.test,port=9000,backend=h2c",
    ];
    at("service", "update", ...routes.map((route) => `--publish-add=${route}`), "web");
    at("secret", "rotate", "users", users("two"));
    const expectAll = () => {
      for (const { ipv4 } of cluster.layout.nodes) {
        const { url, headers } = JSON.parse(
          visitor.curl(ipv4, "http://www.a.test/stats/x?y", "--location-trusted", "-u", "ann:two"),
        );
        expect([url, headers["x-forwarded-prefix"]]).to.deep.equal(["/x?y", "/stats"]);
        expect(statusOf(ipv4, "https://a.test/stats", OFFICE, "-u", "ann:one")).to.equal("401");
        expect(visitor.curl(ipv4, "https://mail.test", "--cacert", pem)).to.equal("from the task");
        expect(visitor.curl(ipv4, "https://tls.test")).to.equal("from the task");
        expect(visitor.curl(ipv4, "https://h2.test", "--http1.1", "-d", "echo")).to.equal("echo");
      }
    };
    expectAll();
    await endAgent(cluster, "node2", "KILL");
    expectAll();
    await cluster.startAgent("node2");
    expectAll();
  });

  it("loops behind a CDN that ends TLS, until that is trusted", async () => {
    const pem = write("cdn.pem", selfSigned(["a.test"]));
    startFront(`listen cdn
  mode http
  bind ${FRONT}:443 ssl crt ${pem}
  balance roundrobin
  option forwardfor
  http-request set-header x-forwarded-proto https
${servers(80)}`);
    await eventually("the CDN gets a redirect", 5_000, () => statusOf(FRONT, "https://a.test", OFFICE) === "308");
    at("cluster", "update", "--trusted-proxy", FRONT);
    await expectRealClients();
  });

  it("knows the clients of a load balancer with the PROXY protocol, and loses no request to a drained node", async () => {
    at("cluster", "update", "--proxy-protocol");
    startFront(`listen balancer
  bind ${FRONT}:443
  balance roundrobin
  option httpchk GET /.tswarm/ready
${servers(443, "send-proxy-v2 check port 80 check-send-proxy inter 300ms fall 2 rise 1")}
listen stats
  mode http
  bind ${FRONT}:8404
  stats uri /`);
    const stateOf = (node) =>
      new RegExp(`^balancer,${node},.*,(UP|DOWN),`, "m").exec(visitor.curl(FRONT, `http://${FRONT}:8404/;csv`))?.[1];
    await expectRealClients();
    await eventually("both nodes are up", 5_000, () => stateOf("node1") === "UP" && stateOf("node2") === "UP");
    await withoutLoss(visitor, { host: "a.test", kinds: ["fresh"], addresses: [FRONT, FRONT] }, async () => {
      at("node", "update", "--availability=drain", "node2");
      await eventually("the balancer leaves node2", 5_000, () => stateOf("node2") === "DOWN");
      const open = () =>
        run("nsenter", [
          visitor.enter,
          "ss",
          "-Htn",
          "state",
          "established",
          "dst",
          `${cluster.node("node2").ipv4}:443`,
        ]);
      await eventually("its connections have ended", 5_000, () => open() === "");
      at("node", "update", "--availability=drain", "--wait", "node2");
      await cluster.kill("node2");
      for (let i = 0; i < 10; i++) expect(statusOf(FRONT, "https://a.test", OFFICE)).to.equal("200");
    });
    await cluster.startAgent("node2");
    at("node", "update", "--availability=active", "node2");
    await eventually("the balancer uses node2 again", 20_000, () => stateOf("node2") === "UP");
  });
});
