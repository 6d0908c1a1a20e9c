// Plants faults in a cluster, and reads their causes from the dashboard in Chromium.
import { type ChildProcess, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "chai";
import { type Dashboard, openDashboard } from "#test-cluster/e2e/browser.ts";
import { startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const NUMBER = 245;
const LIMIT_MS = 60_000;
/** A further address of node2, which the cluster does not know. */
const OUTSIDE = `192.168.${NUMBER}.200`;

const service = (node: string, script: string, more: object = {}) => ({
  image: "localhost/tools:1",
  command: ["sh", "-c", script],
  stop_grace_period: "1s",
  deploy: { placement: { constraints: [`node.hostname==${node}`] }, update_config: { monitor: "1s" } },
  ...more,
});

const connectingTo = (...targets: string[]): string =>
  `while sleep 0.5; do ${targets.map((target) => `socat -u /dev/null TCP:${target},connect-timeout=2;`).join(" ")} done`;

const STACK = JSON.stringify({
  services: {
    web: service("node1", connectingTo("db:5432", "pay.test:8443"), { dns: [OUTSIDE] }),
    worker: service("node1", connectingTo("cache:6379")),
    db: service("node2", "socat TCP-LISTEN:5432,bind=127.0.0.1,fork PIPE", { volumes: ["data:/data"] }),
    cache: service("node2", "socat TCP-LISTEN:6379,fork PIPE", { secrets: ["key"] }),
  },
  volumes: { data: {} },
  secrets: { key: { file: "./stack.json" } },
});

/** A resolver that has one address for all names, and a server there. */
const SERVERS = `
  const { decode, encode } = require("dns-packet");
  const dns = require("node:dgram").createSocket("udp4", (query, from) => {
    const { id, questions } = decode(query);
    const answers = questions.filter(({ type }) => type === "A").map((asked) => ({ ...asked, data: "${OUTSIDE}" }));
    dns.send(encode({ type: "response", id, questions, answers }), from.port, from.address);
  }).bind(53, "${OUTSIDE}");
  require("node:net").createServer((socket) => socket.destroy()).listen(8443, "${OUTSIDE}");`;

describe("the dashboard of a cluster with faults", () => {
  let cluster: TestCluster;
  let dashboard: Dashboard;
  let servers: ChildProcess;
  const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
  const go = (view: string, { page, url } = dashboard) => page.goto(`${url}#/${view}`);
  const shows = (selector: string, hasText: string | RegExp, { page } = dashboard) =>
    page.locator(selector, { hasText }).first().waitFor({ timeout: LIMIT_MS });
  const isGone = (selector: string) =>
    dashboard.page.locator(selector).first().waitFor({ state: "detached", timeout: LIMIT_MS });

  before(async () => {
    cluster = await startCluster("tswdash", NUMBER, 2, 1);
    cluster.onHost("node2", "ip", "addr", "add", `${OUTSIDE}/32`, "dev", "lo");
    servers = spawn("ip", ["netns", "exec", cluster.node("node2").netns, process.execPath, "-e", SERVERS], {
      stdio: "inherit",
    });
    const file = join(cluster.layout.dir, "stack.json");
    writeFileSync(file, STACK);
    at("stack", "deploy", "-c", file, "shop");
    at("service", "update", "--env-add", "PASSWORD=hunter2", "shop_cache");
    dashboard = await openDashboard(cluster, "node1");
  });
  afterEach(() => expect(dashboard.problems).to.deep.equal([]));
  after(async () => {
    servers?.kill();
    await dashboard?.close();
    await cluster?.down();
  });

  it("has the cross at a server that listens on the wrong address, and says so after a click", async () => {
    await shows(".flow.bad .place", "node2");
    await shows("aside", /Now.*127\.0\.0\.1.*Advice.*only manager/s);
    await dashboard.page.locator(".flow.bad .place").click();
    await shows("aside", /The cause is in shop_db\.1 on node2.*127\.0\.0\.1/s);
    await shows(".hops .bad", "shop_db.1 on node2");
    await go("services/shop_db");
    await shows(".finding", "127.0.0.1");
  });

  it("names servers outside, and has the MTU of the kernel", async () => {
    await go("flows?show=outside");
    await shows("tr", /shop_web.*pay\.test.*8443\/tcp.*connected/);
    await go("networks");
    const mtu = at("exec", "shop_web.1", "cat", "/sys/class/net/eth0/mtu").trim();
    await shows("td", new RegExp(`^${mtu}$`));
  });

  it("lists stacks and images, compares versions, and searches logs", async () => {
    await go("stacks");
    await shows("tr", /shop.*4 \/ 4/);
    await go("volumes?list=images");
    await shows("tr", /tools:1.*node2.*shop_db/);
    await go("services/shop_cache");
    await dashboard.page.getByText("Show values").click();
    await shows("ins", "PASSWORD=hunter2");
    await go("logs/shop_web");
    await dashboard.page.getByLabel("Search").fill("REFUSED");
    await shows(".log mark", "refused");
  });

  it("shows viewers the lists but no passwords, and says why they get no cause", async () => {
    const team = await openDashboard(cluster, "node1", "--listen", "127.0.0.1:0");
    try {
      await team.page.fill("#token", at("user", "create", "alice", "--role", "viewer").trim());
      await team.page.keyboard.press("Enter");
      await go("map?pick=shop_web>shop_db", team);
      await shows("aside", /The cause is unknown.*viewer.*tsctl net why shop_web shop_db:5432/is, team);
      await go("volumes", team);
      await shows("tr", /shop_data.*node2.*shop_db\.1/, team);
      await go("volumes?list=secrets", team);
      await shows("tr", /shop_key.*shop_cache/, team);
      await go("services/shop_cache", team);
      await team.page.getByText("Show values").click();
      await shows("main", /PASSWORD=\(hidden\).*Viewers can't see/s, team);
    } finally {
      await team.close();
    }
  });

  it("shows an injected fault until it is removed", async () => {
    const id = at(
      "net",
      "fault",
      "add",
      "--from",
      "shop_worker",
      "--to",
      "shop_cache",
      "--rate",
      "1mbit",
      "--for",
      "2m",
    );
    await go("map");
    await shows(".flow.injected", ":6379");
    at("net", "fault", "rm", id.trim());
    await isGone(".flow.injected");
  });

  it("draws a blocked path between nodes as dead, and names the rule", async () => {
    const chain = "chain input { type filter hook input priority 0; udp dport 4789 drop; }";
    cluster.onHost("node2", "nft", `table ip planted { ${chain}; }`);
    await go("map?by=node");
    await shows(".flow.bad", "dead");
    await go("map?pick=shop_worker>shop_cache");
    await shows(".verdict.cause", /node2.*planted/s);
    await shows(".hops .bad", "node2");
    await go("map?by=node");
    await shows(".flow.bad", "dead");
    cluster.onHost("node2", "nft", "delete table ip planted");
    await isGone(".flow.bad");
  });
});
