// What the commands and the dashboard say about network policies: first while nothing is denied, then with denials.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { openDashboard } from "#test-cluster/e2e/browser.ts";
import { eventually, exec, list, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const NUMBER = 237;
const PARTNER = `192.168.${NUMBER}.200`;
const METRICS_PORT = 9_323;

/** Each serves the ports 80 and 81, and keeps connecting to the targets in a file. */
const SCRIPT = `touch /targets; for port in 80 81; do socat TCP-LISTEN:$$port,fork,reuseaddr PIPE & done
  while sleep 0.5; do for target in $$(cat /targets); do socat -u /dev/null TCP:$$target,connect-timeout=2; done; done`;

const service = (node: string, more: object = {}) => ({
  image: "localhost/tools:1",
  command: ["sh", "-c", SCRIPT],
  stop_grace_period: "1s",
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  ...more,
});

const SERVICES = {
  web: service("node1"),
  api: service("node1", { "x-policy": { allow_to: [{ to: "db", ports: [80] }] } }),
  db: service("node2", {
    ports: ["8080:80"],
    "x-policy": { allow_from: [{ from: "api", ports: [80] }, { from: PARTNER }] },
  }),
  admin: service("node2", { "x-policy": { mode: "audit", allow_from: [] } }),
  cache: service("node2"),
};
const REASON = "shop_web to shop_db on port 80/tcp is denied by the policy of shop_db (allow_from)";
const LINE = "Add `- { from: web, ports: [80] }` to services.db.x-policy.allow_from of stack shop";

describe("a cluster with network policies", () => {
  let cluster: TestCluster;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  /** The output, whatever the exit code. */
  const output = (...args: string[]): string => {
    try {
      return at(...args);
    } catch (error) {
      const { stdout } = error as { stdout?: string };
      if (!stdout) throw error;
      return stdout;
    }
  };
  const why = (from: string, to: string) =>
    JSON.parse(output("net", "why", from, to, "--timeout", "30s", "--format", "json"));
  const fileWith = (content: object): string => {
    const file = join(cluster.layout.dir, "stack.json");
    writeFileSync(file, JSON.stringify({ name: "shop", ...content }));
    return file;
  };
  const test = (...pairs: [string, string][]): string =>
    output("net", "test", "-f", fileWith({ "x-tests": pairs.map(([from, to]) => ({ from, to, expect: "denied" })) }));
  const events = (): string[] => at("events", "--filter", "type=policy", "--no-trunc").split("\n").filter(Boolean);
  const metrics = (node: string): string =>
    cluster.onHost(node, "curl", "-sS", "--noproxy", "*", `127.0.0.1:${METRICS_PORT}/metrics`);
  const connect = (from: string, targets: string) =>
    exec(cluster, `shop_${from}.1`, "sh", "-c", `echo ${targets} >/targets`);

  before(async () => {
    cluster = await startCluster("tswdeny", NUMBER, 2, 1);
    for (const node of ["node1", "node2"]) {
      process.kill(cluster.agentPid(node), "SIGTERM");
      await eventually("the agent has ended", 20_000, () => cluster.agentPid(node) === 0);
      await cluster.startAgent(node, `--metrics-addr=127.0.0.1:${METRICS_PORT}`);
      await eventually(node, 10_000, () => metrics(node).includes("\ntswarm_node_connected 1"));
    }
    at("stack", "deploy", "-c", fileWith({ services: SERVICES }), "shop");
    connect("api", "db:80");
  });
  after(() => cluster?.down());

  it("net why names the policy and the line to add", () => {
    for (const to of ["db:80", "node1:8080"]) {
      const found = why("web", to);
      expect(found).to.include({ reached: false, summary: REASON, remedy: LINE });
      expect(found.cause.code).to.equal("policy_denied");
    }
    expect(why("api", "db:53/udp").summary).to.contain("shop_api (allow_to) and by the policy of shop_db");
    expect(why("api", "pay.test:443").summary).to.contain("(allow_to), so the resolver refuses the name");
    expect(why("node1", "db:80").remedy).to.contain("from: nodes");
    expect(why("outside", "node1:8080").remedy).to.contain("{ from: CIDR, ports: [80] }");
  });

  it("net why finds no fault in what is allowed or audited", () => {
    const allowed = at("net", "why", "api", "db:80", "--timeout", "30s");
    expect(allowed).to.contain("allowed by allow_to shop_db,port=80").and.to.contain("shop_api.1 reaches db:80");
    expect(at("net", "why", `outside:${PARTNER}`, "node1:8080")).to.contain(`allowed by allow_from ${PARTNER}`);
    expect(at("net", "why", "web", "admin:80", "--timeout", "30s")).to.match(
      /Note: .*would be denied.*services\.admin\.x-policy/,
    );
  });

  it("x-tests pass only for what a policy denies", () => {
    expect(
      test(
        ["web", "db:80"],
        ["web", "db"],
        ["api", "db:53/udp"],
        ["api", "pay.test:443"],
        ["node1", "node1:8080"],
        ["web", "node2:8080"],
      ),
    ).to.contain("6 passed");
    const wrong = test(["web", "cache:82"], ["api", "db:80"], ["web", "admin:80"], ["web", "cache:53/udp"]);
    expect(wrong).to.contain("4 failed").and.to.contain("no policy denies it: it refuses the connection");
  });

  it("net matrix shows the policies, and nothing wrong", () => {
    const matrix = at("net", "matrix");
    expect(matrix).to.match(/shop_api +denied +yes +denied +ports +denied/);
    expect(matrix).to.match(/shop_web +audit +yes +yes +denied +yes/);
  });

  it("has no alarm, event or count after all these probes and the nodes' own", async () => {
    await eventually("pings", 30_000, () => /pings_total\{outcome="answered"\} \d\d/.test(metrics("node1")));
    expect(at("status")).not.to.contain("policy");
    at("net", "doctor");
    expect(events()).to.eql([]);
    for (const node of ["node1", "node2"])
      expect(metrics(node)).not.to.match(/^tswarm_(policy_(denied|audited)_total\S*|\S*"unanswered"\}) [1-9]/m);
  });

  it("reports the denials of programs, and no outage", async () => {
    connect("web", "db:80 admin:81 cache:80");
    connect("api", "db:80 pay.test:443");
    await eventually("events", 5_000, () => events().length >= 3);
    const flows = list(cluster, "node1", "net", "flows", "--failed");
    expect(flows.map(({ To, Failed }) => `${To} ${Failed!.replace(/^\d+ /, "")}`)).to.have.members([
      "shop_db denied by policy",
      "pay.test denied by policy",
      "shop_admin would be denied (audit)",
    ]);
    expect(flows.find(({ To }) => To === "shop_db")).to.include({ Policy: REASON, Remedy: LINE });
    expect(at("status")).to.contain("A network policy denies connections of shop_web");
    expect(metrics("node1")).to.match(/^tswarm_policy_denied_total\{service="shop_web"\} [1-9]/m);
    expect(events()).to.have.length(3);
    expect(events().join()).to.contain(`${REASON}. ${LINE}`);
  });

  it("shows them on the map and in the table of flows", async () => {
    const { page, url, problems, close } = await openDashboard(cluster, "node1");
    try {
      await page.goto(`${url}#/map`);
      for (const kind of ["denied", "audited"]) await page.locator(`.flow.${kind}`).first().waitFor();
      expect(await page.locator(".flow.bad").count()).to.equal(0);
      await page.goto(`${url}#/flows?show=policy`);
      await page.getByText(REASON).first().waitFor();
      expect(problems).to.eql([]);
    } finally {
      await close();
    }
  });

  it("has no outage for denials at a published port", async () => {
    const address = `192.168.${NUMBER}.1:8080`;
    connect("cache", address);
    expect(() => cluster.onHost("node1", "socat", "-u", "/dev/null", `TCP:${address},connect-timeout=2`)).to.throw(
      /Connection (refused|timed out)/,
    );
    for (const client of ["shop_cache", "a node"])
      await eventually(client, 5_000, () => events().join().includes(`${client} to shop_db on port 80/tcp is denied`));
    expect(at("status")).not.to.contain("can't connect");
    expect(at("net", "flows", "--from", "cache"))
      .to.contain("denied by policy")
      .and.not.to.contain("refused");
  });

  it("net why takes a bandwidth limit for a setting", () => {
    at("service", "update", "--limit-ingress", "100kbit", "--limit-egress", "100kbit", "shop_cache");
    expect(at("net", "why", "web", "cache:80"))
      .to.contain("--limit-ingress")
      .and.not.to.contain("qdisc");
    at("service", "update", "--limit-ingress", "10mbit", "--limit-egress", "6mbit", "shop_cache");
    exec(
      cluster,
      "shop_web.1",
      "sh",
      "-c",
      "for i in 1 2 3 4; do timeout 30 socat - TCP:cache:81 </dev/zero >/dev/null 2>&1 & done",
    );
    const { reached, cause, summary } = why("web", "cache:80");
    expect(reached || cause?.code === "bandwidth_limit", summary).to.equal(true);
  });
});
