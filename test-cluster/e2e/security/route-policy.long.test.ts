// Network policies at both ends of the proxy, and at a floating address. The servers are on node2.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { eventually, exec, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const NUMBER = 24;
const FLOATING = `192.168.${NUMBER}.50`;
const SERVE = "mkdir /w; echo ok >/w/index.html; busybox httpd -p 8001 -h /w; exec busybox httpd -f -p 8000 -h /w";

const service = (node: string, more: object) => ({
  image: "localhost/tools:1",
  command: ["sh", "-c", SERVE],
  stop_grace_period: "1s",
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  ...more,
});

const SERVICES = {
  web: service("node2", { "x-ports": ["web.test:8000/http"], "x-policy": { allow_from: [{ from: "outside" }] } }),
  open: service("node2", { "x-ports": ["open.test:8000/http"] }),
  db: service("node2", { ports: ["8080:8000"], "x-policy": { allow_from: [{ from: "nodes" }] } }),
  neighbour: service("node1", { ports: ["8081:8000"], networks: ["apart"] }),
  client: service("node1", { networks: ["apart"], "x-policy": { allow_to: [] } }),
};

describe("routes under network policies", () => {
  let cluster: TestCluster;
  let nodes: string[];
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const allow = (name: string, list: string, rule: string): string =>
    at("service", "update", "-d", `--policy-rm=allow-${list}`, `--allow-${list}-add=${rule}`, `shop_${name}`);
  /** The HTTP status, or "000" without an answer. */
  const status = (from: string, target: string, host: string): string => {
    const curl = `curl -sg -m 10 --noproxy '*' -o /dev/null -w '%{http_code}' -H 'Host: ${host}' http://${target}/; true`;
    const command = ["sh", "-c", curl] as const;
    return (from === "node1" ? cluster.onHost(from, ...command) : exec(cluster, `shop_${from}.1`, ...command)).trim();
  };
  const gets = async (wanted: string, from: string, targets: readonly string[], host = "web.test"): Promise<void> => {
    for (const target of targets)
      await eventually(`${from} at ${target}`, 5_000, () => !!expect(status(from, target, host)).to.equal(wanted));
  };
  const reports = (text: string): Promise<boolean> =>
    eventually(text, 10_000, () => at("events", "--filter", "type=policy", "--no-trunc").includes(text));
  const onIngress = (name: string): string => {
    const [{ attachments }] = JSON.parse(at("inspect", `shop_${name}.1`));
    return attachments.at(-1).ipv4.split("/")[0];
  };

  before(async () => {
    cluster = await startCluster("tswroutepol", NUMBER, 2, 1);
    nodes = cluster.layout.nodes.flatMap(({ ipv4, ipv6 }) => [ipv4, `[${ipv6}]`]);
    const file = join(cluster.layout.dir, "stack.json");
    const networks = { apart: { enable_ipv6: true } };
    writeFileSync(file, JSON.stringify({ services: SERVICES, networks }));
    at("stack", "deploy", "-c", file, "shop");
    await gets("200", "node1", nodes, "open.test");
  });
  after(() => cluster?.down());

  it("closes a route whose service does not allow the proxy, and names the line to add", async () => {
    await gets("503", "node1", nodes);
    await reports("system:proxy to shop_web on port 8000/tcp is denied");
    await reports('{ from: "system:proxy", ports: [8000] }');
    expect(() => at("policy", "check", "system:proxy", "shop_web:8000"))
      .to.throw()
      .with.property("status", 1);
  });

  it("opens and closes it with each change of the rule", async () => {
    for (const [rule, wanted] of [
      ["nodes", "200"],
      ["system:proxy,port=8001", "503"],
      ["system:proxy,port=8000", "200"],
    ] as const) {
      allow("web", "from", rule);
      await gets(wanted, "node1", nodes);
    }
    expect(at("policy", "check", "system:proxy", "shop_web:8000")).to.include("allowed: system:proxy -> shop_web");
  });

  it("suggests the rule for a route without requests", () => {
    expect(at("policy", "suggest", "--stack=shop", "--observe=2s")).to.match(
      /open:\s+x-policy:\s+allow_from:\s+- \{ from: "system:proxy", ports: \[8000\] \}/,
    );
  });

  it("lets a neighbour on the ingress network past the proxy only to a service without a policy", async () => {
    await gets("200", "neighbour", [`${onIngress("open")}:8000`, `${onIngress("open")}:8001`, ...nodes]);
    await gets("000", "neighbour", [`${onIngress("web")}:8000`]);
    await reports("shop_neighbour to shop_web on port 8000/tcp is denied");
  });

  it("gives a container with allow_to all routes or none", async () => {
    await gets("000", "client", nodes);
    await reports("shop_client to system:proxy on port 80/tcp is denied");
    for (const [rule, wanted] of [
      ["nodes", "200"],
      ["outside", "000"],
      ["system:proxy", "200"],
      ["shop_web", "000"],
    ] as const) {
      allow("client", "to", rule);
      await gets(wanted, "client", nodes);
      await gets(wanted, "client", nodes.slice(0, 1), "open.test");
    }
    allow("client", "to", "system:proxy");
    expect(at("policy", "check", "shop_client", "system:proxy:80")).to.include("allowed: shop_client -> system:proxy");
  });

  it("treats a floating address as that of a node", async () => {
    at("cluster", "update", "--floating-address", FLOATING);
    const db = [`${FLOATING}:8080`];
    await gets("200", "node1", db);
    await gets("200", "client", [FLOATING]);
    allow("client", "to", "outside");
    await gets("000", "client", [FLOATING]);
    for (const from of ["neighbour", "open"]) await gets("000", from, db);
    allow("db", "from", "stack:shop");
    for (const from of ["neighbour", "open"]) await gets("200", from, db);
  });
});
