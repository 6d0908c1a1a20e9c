// The life of a route, from the start of the proxies to their end. routes.long.test.ts has protocols and failures.
import { expect } from "chai";
import type { Finding } from "#diagnosis/findings/findings.ts";
import { eventually, tsctl } from "#test-cluster/e2e/fixture.ts";
import { sharedCluster } from "#test-cluster/e2e/shared-cluster.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { inNetworkOf, liveContainers } from "#test-cluster/harness/namespaces/containers.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { type Load, withoutLoss } from "#test-cluster/harness/routes/load/without-loss.ts";
import {
  curlArgs,
  endAgent,
  hasProxyRemains,
  proxyError,
  proxyPids,
  type Visitor,
  visit,
} from "#test-cluster/harness/routes/visitor.ts";

const URL = "https://shop.test/";
const METRICS = "127.0.0.1:9323";
const NODES = ["node1", "node2"];

describe("a route", () => {
  let cluster: TestCluster;
  let visitor: Visitor;
  let load: Load;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const proxiesWork = (): Promise<boolean> =>
    eventually("both proxies work", 10_000, () => NODES.every((node) => proxyError(cluster, node) === ""));

  before(async () => {
    cluster = await sharedCluster(2);
    // An update that waits for the clients' connections would exceed the time of the test.
    const flags = ["--constraint=node.hostname==node2", "--update-order=start-first", "--drain-timeout=1h"];
    at("service", "create", "--name=shop", "-p", "shop.test:8000/https", ...flags, ...APP);
    visitor = await visit(cluster);
    await proxiesWork();
    await visitor.untilServed(URL);
    load = {
      host: "shop.test",
      kinds: ["fresh", "kept", "http2"],
      addresses: cluster.layout.nodes.map(({ ipv4 }) => ipv4),
    };
  });

  it("is served by each node in both families, with the client's address", () => {
    for (const node of cluster.layout.nodes)
      for (const family of ["ipv4", "ipv6"] as const) {
        const { headers } = JSON.parse(visitor.curl(node[family], URL, "-H", "X-Forwarded-For: 192.0.2.1"));
        expect(headers).to.include({ "x-forwarded-for": visitor[family], "x-forwarded-proto": "https" });
        expect(visitor.curl(node[family], "http://shop.test/a?b", "-w", "%{redirect_url}")).to.equal(`${URL}a?b`);
      }
  });

  it("is reached from nodes, and from its own task", () => {
    const args = (address: string): string[] => ["--cacert", visitor.ca, ...curlArgs(address, URL)];
    const addresses = cluster.layout.nodes.flatMap(({ ipv4, ipv6 }) => [ipv4, ipv6]);
    for (const address of ["127.0.0.1", ...addresses])
      expect(cluster.onHost("node1", "curl", ...args(address))).to.contain("shop.test");
    for (const address of addresses)
      expect(inNetworkOf(liveContainers(cluster)[0]!, "curl", ...args(address))).to.contain("shop.test");
  });

  it("is explained by net why", () => {
    expect(at("net", "why", "--timeout=30s", "node1", URL)).to.match(/proxies reach port 8000.*HTTP status 200/s);
  });

  it("loses no request and no connection in an update, nor when an agent is killed", async () => {
    const pids = proxyPids(cluster, "node2");
    const { keptConnections } = await withoutLoss(visitor, load, async () => {
      await endAgent(cluster, "node2", "KILL");
      await cluster.startAgent("node2", `--metrics-addr=${METRICS}`);
      at("service", "update", "--force", "shop");
      await eventually("the old task has ended", 10_000, () => liveContainers(cluster).length === 1);
    });
    expect(keptConnections).to.equal(4);
    expect(pids).to.include.members(proxyPids(cluster, "node2"));
  });

  it("has metrics", () => {
    expect(cluster.onHost("node2", "curl", "-s", "--noproxy", "*", `http://${METRICS}/metrics`))
      .to.match(/^tswarm_proxy_requests_total{service="shop"} [1-9]/m)
      .and.contain('tswarm_proxy_server_errors_total{service="shop"} 0')
      .and.contain("tswarm_proxy_up 1");
  });

  it("is reported by status while its requests fail", async () => {
    const request = (code: number, times: number): string =>
      visitor.curl(cluster.layout.nodes[0]!.ipv4, `${URL}[1-${times}]?status=${code}`, "--no-fail");
    const status = (): string => {
      try {
        return at("status", "--format=json");
      } catch (error) {
        const { stdout } = error as { stdout?: string };
        if (!stdout) throw error;
        return stdout;
      }
    };
    const findings = (): Finding[] =>
      status()
        .split("\n")
        .flatMap((line): Finding[] => (line ? JSON.parse(line) : []))
        .filter(({ code }) => code === "route_requests_failing");
    // New tasks have no good answers from the other tests. The proxies notice them at the latest when they are asked.
    at("service", "update", "--force", "shop");
    await eventually("the old task has ended", 10_000, () => liveContainers(cluster).length === 1);
    expect(findings()).to.eql([]);

    request(400, 20);
    // An agent whose proxy is slow to answer reports its previous reading.
    const rejected = await eventually("a finding counts all requests", 20_000, () =>
      findings().find(({ args }) => args.requests === 20),
    );
    expect(rejected).to.include({ kind: "wrong", command: "tsctl net why outside https://shop.test" });
    expect(rejected!.args).to.deep.include({ statusClass: "4xx", percent: 100, requests: 20, nodes: ["node1"] });
    request(200, 1);
    await eventually("the finding has ended", 20_000, () => findings().length === 0);

    request(404, 20);
    expect(findings()).to.eql([]);
    request(502, 20);
    await eventually("a finding counts all requests", 20_000, () => findings()[0]?.args.percent === 50);
    expect(findings().map(({ args }) => [args.statusClass, args.percent])).to.eql([["5xx", 50]]);
    request(200, 20);
    await eventually("the finding has ended", 20_000, () => findings().length === 0);
  });

  it("is served again after the proxies were killed", async () => {
    const pids = NODES.flatMap((node) => proxyPids(cluster, node));
    cluster.onHost("node1", "kill", "-KILL", ...pids.map(String));
    await visitor.untilServed(URL);
    await proxiesWork();
  });

  it("takes the proxies, their keys and their ports with it", async () => {
    expect(hasProxyRemains(cluster, "node1")).to.equal(true);
    at("service", "rm", "shop");
    for (const node of NODES) {
      await eventually(
        "the proxy is gone",
        10_000,
        () => !hasProxyRemains(cluster, node) && proxyError(cluster, node) === undefined,
      );
      cluster.onHost(
        node,
        process.execPath,
        "-e",
        "for (const port of [80, 443]) net.createServer().listen(port).unref()",
      );
    }
  });
});
