// Runs the commands behind `make up`, `make node-kill` and `make down`, and uses the cluster from this machine.
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { expect } from "chai";
import { readManagerAddress } from "#base/node/manager-address.ts";
import { launchChromium } from "#test-cluster/e2e/browser.ts";
import { eventually } from "#test-cluster/e2e/fixture.ts";
import { findCluster, ROOT, type TestCluster, tsctl } from "#test-cluster/harness/namespaces/cluster.ts";
import { type Footprint, footprint } from "#test-cluster/harness/namespaces/footprint.ts";
import { USUAL_PORTS } from "#test-cluster/harness/namespaces/loopback.ts";
import { run } from "#test-cluster/harness/namespaces/system.ts";

const NAME = "tswfirsthour";
const SECOND = "tswsecond";
const ANSWER = /^\w+ 1 /;
const HTTP_URL = /http:\/\/plain\.demo\.localhost:\d+\//;
const HTTPS_URL = /https:\/\/demo\.localhost:\d+\//;
const MANAGERS = /(?<=TSWARM_HOST=)127\.0\.0\.1:\d+/;

const makeFor = (name: string, ...args: string[]): string =>
  run(process.execPath, [join(ROOT, "test-cluster/harness/namespaces/main.ts"), "--name", name, ...args]);
const make = (...args: string[]): string => makeFor(NAME, ...args);
const tsctlOf = (name: string): string => join(ROOT, `build/cluster-${name}/tsctl`);

const curl = (...args: string[]): string => run("curl", ["-fsS", "--max-time", "30", "--noproxy", "*", ...args]);

const routesAndRules = (): string[] => [
  run("ip", ["-4", "route", "show", "table", "all"]),
  run("nft", ["--stateless", "list", "ruleset"]),
];

describe("the example cluster", () => {
  const otherProgram = createServer();
  let cluster: TestCluster;
  let output: string;
  let token: string;
  let footprintBefore: Footprint;
  let networkBefore: string[];

  const printed = (pattern: RegExp, text = output): string =>
    pattern.exec(text)?.[0] ?? expect.fail(`no ${pattern} in ${text}`);

  const listeningAddresses = (pattern: RegExp): string[] => {
    const [port] = /\d+(?=\/?$)/.exec(printed(pattern))!;
    return run("ss", ["-Hltn", `sport = :${port}`]).match(/\S+(?=:\d+\s)/g) ?? [];
  };

  const servicesWithToken = (host: string, enter: readonly string[] = []): string =>
    run("env", [...enter, join(ROOT, "bin/tsctl"), "service", "ls"], {
      env: { ...process.env, TSWARM_HOST: host, TSWARM_TOKEN: token },
    });

  /** Fails before a token could be sent to a node's address, which means another host outside of the cluster. */
  const socketOf = (node: string): string => {
    const { socket } = cluster.node(node);
    expect(readManagerAddress(socket)).to.equal(printed(MANAGERS));
    return `unix:${socket}`;
  };

  before(async () => {
    await once(otherProgram.listen(USUAL_PORTS.http, "127.0.0.1"), "listening").catch(
      (error: NodeJS.ErrnoException) => {
        // The cluster of `make up` may have taken it.
        if (error.code !== "EADDRINUSE") throw error;
      },
    );
    footprintBefore = footprint([NAME]);
    networkBefore = routesAndRules();
    output = make("up");
    cluster = findCluster(NAME)!;
    token = tsctl(cluster.node("node1"), "user", "create", "sam", "--role", "viewer").trim();
  });
  after(async () => {
    otherProgram.close();
    for (const name of [NAME, SECOND]) makeFor(name, "down");
  });

  it("prints a URL that Chromium opens, although the usual port is taken", async () => {
    expect(printed(HTTP_URL)).not.to.contain(`:${USUAL_PORTS.http}/`);
    await using browser = await launchChromium();
    const page = await browser.newPage();
    await page.goto(printed(HTTP_URL));
    expect(await page.innerText("body")).to.match(ANSWER);
  });

  it("serves HTTPS with a certificate of the local CA", async () => {
    const ca = join(cluster.layout.dir, "ca.pem");
    writeFileSync(ca, tsctl(cluster.node("node1"), "route", "ca"));
    expect(await eventually("an answer", 10_000, () => curl("--cacert", ca, printed(HTTPS_URL)))).to.match(ANSWER);
  });

  it("listens only on loopback, and changes no route or firewall rule", () => {
    for (const pattern of [HTTP_URL, HTTPS_URL, MANAGERS])
      expect(listeningAddresses(pattern).filter((address) => address !== "[::1]")).to.deep.equal(["127.0.0.1"]);
    expect(routesAndRules()).to.deep.equal(networkBefore);
  });

  it("prints no address of a node", () => {
    expect(output).not.to.match(/192\.168\.|fd77:/);
  });

  it("runs beside a second cluster, with other addresses, ports, users and tsctl", () => {
    const ofSecond = makeFor(SECOND, "up", "--nodes", "1", "--managers", "1");
    const node = findCluster(SECOND)!.node("node1");
    expect(node.ipv4).not.to.equal(cluster.node("node1").ipv4);
    for (const pattern of [HTTP_URL, HTTPS_URL, MANAGERS])
      expect(printed(pattern, ofSecond)).not.to.equal(printed(pattern));
    expect(ofSecond).to.contain(`./build/cluster-${SECOND}/tsctl service ps`).and.contain(`make down NAME=${SECOND}`);
    expect(curl(printed(HTTP_URL, ofSecond))).to.match(ANSWER);

    expect(readManagerAddress(node.socket)).to.equal(printed(MANAGERS, ofSecond));
    const TSWARM_TOKEN = run(tsctlOf(SECOND), ["user", "create", "kim", "--role", "viewer"]).trim();
    expect(run(tsctlOf(SECOND), ["whoami"], { env: { ...process.env, TSWARM_TOKEN } })).to.contain("kim");
    expect(run(tsctlOf(NAME), ["user", "ls"]))
      .to.contain("sam")
      .and.not.contain("kim");

    expect(makeFor(SECOND, "node-cut", "1")).to.contain(`make node-heal NAME=${SECOND} NODE=1`);
    makeFor(SECOND, "down");
    expect(
      Object.values(footprint([SECOND]))
        .flat()
        .filter((item) => item.includes(SECOND)),
    ).to.deep.equal([]);
    expect(curl(printed(HTTP_URL))).to.match(ANSWER);
  });

  it("refuses a name that is a path", () => {
    expect(() => makeFor("a/b", "down")).to.throw(/invalid NAME=a\/b/);
  });

  it("accepts a token at the printed address, at a node's socket, and inside a node", () => {
    expect(servicesWithToken(printed(MANAGERS))).to.contain("demo_web");
    expect(servicesWithToken(socketOf("node1"))).to.contain("demo_web");
    const enter = ["ip", "netns", "exec", cluster.node("node1").netns];
    expect(servicesWithToken(socketOf("node1"), enter)).to.contain("demo_web");
  });

  it("serves routes and tokens without its first node, and after its return", async () => {
    for (const command of ["node-kill", "node-start"]) {
      make(command, "1");
      await eventually(`answers in a row after ${command}`, 30_000, () => {
        for (const _ of cluster.layout.nodes) {
          expect(curl(printed(HTTP_URL))).to.match(ANSWER);
          expect(servicesWithToken(socketOf("node1"))).to.contain("demo_web");
        }
        return true;
      });
    }
  });

  it("leaves nothing behind", () => {
    make("down");
    expect([HTTP_URL, HTTPS_URL, MANAGERS].flatMap(listeningAddresses)).to.deep.equal([]);
    expect(footprint([NAME])).to.deep.equal(footprintBefore);
  });
});
