// Canaries, autoscaling and request logs on a real cluster, with the stack and the commands of docs/guides/releases.md.

import { spawn } from "node:child_process";
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { expect } from "chai";
import { parse } from "yaml";
import { attempt } from "#base/attempt.ts";
import { killBackground, startTsctl } from "#test-cluster/e2e/background-tsctl.ts";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";
import { cgroupProcesses } from "#test-cluster/harness/namespaces/system.ts";
import { APP } from "#test-cluster/harness/routes/app/container.ts";
import { type Visitor, visit } from "#test-cluster/harness/routes/visitor.ts";

const GUIDE = readFileSync(join(ROOT, "docs/guides/releases.md"), "utf8");
const blocksOf = (language) =>
  [...GUIDE.matchAll(new RegExp(`\`\`\`${language}\\n(.*?)\`\`\``, "gs"))].map(([, text]) => text.trim());
const [CANARY, PREVIEW, AUTOSCALE] = blocksOf("yaml").map((text) => parse(text).services.web);
const [[DEPLOY], WATCH, [DETACH, CURL, PROMOTE]] = blocksOf("sh").map((text) => text.split("\n"));
const [EVENTS] = /^tsctl events .*/m.exec(GUIDE);
const PROGRAM = join(ROOT, "test-cluster/harness/routes/releases/main.ts");
const HOST = "shop.example.com";

describe("releases and replicas that follow the traffic", function () {
  this.timeout(600_000);
  let cluster: TestCluster;
  let visitor: Visitor;
  const senders = [];
  const file = () => join(cluster.layout.dir, "compose.yaml");
  const backend = () => join(cluster.layout.dir, "backend");
  const wordsOf = (line) => line.replace("tsctl ", "").replace("compose.yaml", file()).split(" ");
  const at = (line) => tsctl(cluster.node("node1"), ...wordsOf(line));
  const start = (line) => startTsctl(cluster.node("node1").socket, wordsOf(line));
  const web = () => JSON.parse(at("service inspect shop_web"))[0];
  const observed = () =>
    eventually("the canary is observed", 60_000, () => /gets \d+%/.test(web().updateStatus.message));

  const write = (release, keys = {}) => {
    const program = {
      image: "localhost/busybox:1",
      volumes: APP.flatMap((flag) => /src=(.*),dst=(.*),/.exec(flag)?.slice(1).concat("ro").join(":") ?? []).concat(
        `${backend()}:/backend:ro`,
      ),
      command: ["/ld.so", "/node", PROGRAM, "serve"],
      healthcheck: { test: "nc 127.0.0.1 8000 -e true", interval: "1m", start_period: "1m", start_interval: "300ms" },
      environment: { RELEASE: release },
      ports: ["8080:8000"],
      "x-ports": [{ host: HOST, port: 8000, issuer: "local" }, "plain.test:8000/http"],
    };
    const client = { image: "localhost/tools:1", command: "sleep 7654", stop_grace_period: "0s" };
    writeFileSync(file(), JSON.stringify({ services: { web: { ...CANARY, ...program, ...keys }, client } }));
  };
  const deploy = async (...args) => {
    write(...args);
    const command = start(DEPLOY);
    return { code: await command.exit, text: command.text() };
  };
  const withCanary = (options) => ({ "x-canary": { ...CANARY["x-canary"], ...options } });

  const WAYS = {
    route: () => [visitor.enter, `http://${cluster.node("node2").ipv4}/`],
    port: () => [visitor.enter, `http://${cluster.node("node1").ipv4}:8080/`],
    vip() {
      const pids = cluster.layout.nodes.flatMap(({ cgroup }) => cgroupProcesses(cgroup));
      const client = pids.find((pid) =>
        attempt(() => readFileSync(`/proc/${pid}/cmdline`, "utf8"))?.endsWith("\u00007654\u0000"),
      );
      return [`--net=/proc/${client}/ns/net`, `http://${at("exec shop_client.1 dig +short web").trim()}:8000/`];
    },
  };
  const send = (way, ...amounts) => {
    const [enter, url] = WAYS[way]();
    const child = spawn("nsenter", [enter, process.execPath, PROGRAM, "send", url, "plain.test", ...amounts], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    const answers = json(child.stdout);
    senders.push(child);
    return { answers, stop: () => child.kill() && answers };
  };

  before(async () => {
    cluster = await startCluster("tswtraffic", 183, 2, 1);
    mkdirSync(backend());
    expect(await deploy("a")).to.include({ code: 0 });
    visitor = await visit(cluster);
    await visitor.untilServed(`https://${HOST}/`);
  });
  afterEach(() => {
    for (const child of senders.splice(0)) child.kill();
    killBackground();
    rmSync(join(backend(), "broken"), { force: true });
  });
  after(() => cluster?.down());

  it("give a canary beside two replicas a tenth of 10,000 requests on each way", async () => {
    // With a reader of a status that they would sample, the proxies take no samples.
    start("route logs -f --status 3xx");
    write("b", withCanary({ promote: "manual" }));
    at(DETACH);
    await observed();
    for (const way of Object.keys(WAYS)) {
      const { a, b } = await send(way, 5_000, 10_000).answers;
      expect([a + b, b >= 800 && b <= 1_200], `${way}: ${b}`).to.deep.equal([10_000, true]);
      if (way !== "route") continue;
      await eventually("all are counted, or reported as missing", 20_000, () => {
        const [former, canary] = list(cluster, "node1", "route", "stats", "plain.test");
        const missing = cluster.layout.nodes
          .map(({ dir }) => {
            const warning = readFileSync(join(dir, "agent.log"), "utf8")
              .split("\n")
              .findLast((line) => line.includes("miss requests"));
            return warning ? JSON.parse(warning).total : 0;
          })
          .reduce((sum, count) => sum + count);
        expect([former.Version, canary.Version]).to.deep.equal(["former", "canary"]);
        expect(former.Requests + canary.Requests + missing).to.equal(10_000);
        return expect(canary.Requests).to.be.within(b - missing, b);
      });
    }
    expect(at("exec shop_client.1 dig +short tasks.web").trim().split("\n")).to.have.length(2);
    expect(at("service ls")).to.include("3/2 (canary)");
    at("net doctor");
    at("service rollback shop_web");
  });

  it("lose no request at the start, the promotion and the end of a good canary", async () => {
    const loads = Object.keys(WAYS).map((way) => send(way, 60));
    const { code, text } = await deploy("c", withCanary({ for: "5s" }));
    expect(code, text).to.equal(0);
    await eventually("the canary has ended", 60_000, () => !/Shutdown +Running/.test(at("service ps shop_web")));
    for (const { stop } of loads) expect(await stop()).to.have.keys("a", "c");
  });

  for (const [release, way, what] of [
    ["errors", "route", "requests"],
    ["closed", "route", "(requests|connections)"],
    ["closed", "port", "connections"],
    ["closed", "vip", "connections"],
  ])
    it(`roll the release "${release}" back that gets traffic by ${way}`, async () => {
      send(way, 100);
      const { code, text } = await deploy(release);
      expect(code, text).to.equal(1);
      expect(text).to.match(
        new RegExp(`rolled back: the canary failed [1-9]\\d* of \\d+ ${what} .* former version 0 of`),
      );
      await eventually("only the former version answers", 10_000, async () =>
        expect(await send(way, 1_000, 100).answers).to.deep.equal({ c: 100 }),
      );
    });

  it("show the requests of all nodes", async () => {
    const follower = start(`route logs -f ${HOST}`);
    await follower.printed(/GET/);
    await visitor.untilServed(`https://${HOST}/cart?token=1`);
    for (const node of ["node1", "node2"])
      await follower.printed(new RegExp(`${node} ${visitor.ipv4} GET ${HOST}/cart 200 \\d+ms \\d+B shop_web.\\d\n`));
    const [stats, errors] = WATCH.map(at);
    expect(stats).to.match(/https:\/\/shop.example.com +shop_web +0\.\d+ +0% +<?\d+ms/);
    expect(errors)
      .to.match(/GET plain.test\/ 500 .* canary\n/)
      .and.not.to.include(" 200 ");
    expect(at("route logs --query --tail 1")).to.include("/cart?token=1");
  });

  it("show a preview only to requests with the header", async () => {
    write("d", PREVIEW);
    at(DETACH);
    await observed();
    const [, header, url] = /^curl -H '(.*)' (\S+)$/.exec(CURL);
    await eventually(
      "the preview answers",
      10_000,
      () => visitor.curl(cluster.node("node1").ipv4, url, "-H", header) === "d",
    );
    for (const way of Object.keys(WAYS)) expect(await send(way, 1_000, 200).answers).to.deep.equal({ c: 200 });
    at(PROMOTE);
    expect(await send("route", 1_000, 50).answers).to.deep.equal({ d: 50 });
  });

  it("roll a release back whose deployment has broken the former version too", async () => {
    await send("route", 100, 300).answers;
    write("e");
    at(DETACH);
    writeFileSync(join(backend(), "broken"), "");
    send("route", 100);
    const waiting = start("service wait shop_web");
    expect(await waiting.exit).to.equal(1);
    expect(waiting.text()).to.match(/rolled back: .* before the update the service failed 0 of/);
  });

  it("follow a fourfold load up and down without a failed request", async () => {
    const keys = { "x-autoscale": { ...AUTOSCALE["x-autoscale"], requests: 15 } };
    const base = send("route", 20);
    expect(await deploy("d", keys)).to.include({ code: 0 });
    const peak = send("route", 60);
    await eventually("it has grown", 120_000, () => /shop_web .* ([5-9])\/\1/.test(at("service ls")));
    await deploy("d", keys);
    expect(web().spec.replicas).to.be.at.least(5);
    expect(await peak.stop()).to.have.keys("d");
    const events = start(`${EVENTS} -f`);
    await eventually("it has shrunk", 400_000, () => events.text().includes("for five minutes the load was at most"));
    await eventually("it has shrunk to the base load", 30_000, () => web().spec.replicas <= 3);
    await eventually("the tasks have ended", 60_000, () => !/Remove +Running/.test(at("service ps shop_web")));
    expect(await base.stop()).to.have.keys("d");
  });
});
