// Tests what operators look at, on a real cluster: `tsctl events` continues when the leader changes, and says why tasks
// move. `tsctl dashboard` shows the same in a browser.
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { join } from "node:path";
import { expect } from "chai";
import { type Dashboard, openDashboard } from "#test-cluster/e2e/browser.ts";
import { eventually, list, ROOT, startCluster, tsctl } from "#test-cluster/e2e/fixture.ts";
import type { TestCluster } from "#test-cluster/harness/namespaces/cluster.ts";

const NAME = "tswevents";
const LIMIT_MS = 60_000;

/** Makes a process of Node.js believe that it is an hour later. */
const AN_HOUR_AHEAD = "--import=data:text/javascript,const{now}=Date;Date.now=()=>now()+3600000";

describe("events", () => {
  let cluster: TestCluster;
  let follower: ChildProcess | undefined;
  const leader = (asked: string): string =>
    list(cluster, asked, "node", "ls").find((node) => node.ManagerStatus === "Leader")!.Hostname!;

  before(async () => {
    cluster = await startCluster(NAME, 93);
  });
  after(async () => {
    follower?.kill();
    await cluster?.down();
  });

  it("neither loses nor repeats events when the leader changes", async () => {
    const victim = leader("node1");
    const other = ["node1", "node2"].find((name) => name !== victim)!;
    const at = (...args: string[]): string => tsctl(cluster.node(other), ...args);
    const format = ["--filter", "type=network", "--format", "{{.Action}} {{.Actor.Attributes.name}}"];
    follower = spawn(
      join(ROOT, "bin/tsctl"),
      ["--host", `unix:${cluster.node(other).socket}`, "events", "-f", "--filter", "event=create", ...format],
      { stdio: ["ignore", "pipe", "inherit"], env: { ...process.env, NODE_OPTIONS: AN_HOUR_AHEAD } },
    );
    let output = "";
    follower.stdout!.on("data", (data: Buffer) => {
      output += data.toString();
    });
    const shows = (name: string) =>
      eventually(`the event of ${name}`, LIMIT_MS, () => output.includes(`create ${name}\n`));
    at("network", "create", "before");
    await shows("before");
    process.kill(cluster.managerPid(victim), "SIGKILL");
    // If the leader changes during the request, its outcome is unknown.
    const exists = () => at("network", "ls", "--format", "{{.Name}}").split("\n").includes("after");
    await eventually("another network", LIMIT_MS, () => exists() || at("network", "create", "after") !== "");
    await shows("after");
    const names = output.match(/(before|after)$/gm);
    expect(names).to.deep.equal(["before", "after"]);
    // Every manager has the whole history.
    const recorded = at("events", ...format).match(/(before|after)$/gm);
    expect(recorded).to.deep.equal(["before", "after"]);
  });

  describe("dashboard", () => {
    const IMAGE = "<img src=x onerror=alert(1)>";
    const VIEWS = ["map", "map?by=node", "services", "services/loop", "networks", "nodes", "events", "flows", "logs"];
    const SIZES = [
      [1_280, 800],
      [1_440, 900],
      [2_560, 1_440],
      [480, 900],
    ] as const;
    /** The elements with text that is cut off without an ellipsis. */
    const CUT_OFF = `[...document.querySelectorAll("body *")].filter((element) => {
      const { overflowX, textOverflow } = getComputedStyle(element);
      const isCut = element.scrollWidth > element.clientWidth + 1 && element.clientWidth > 0;
      return isCut && overflowX === "hidden" && textOverflow !== "ellipsis";
    }).map((element) => element.outerHTML.slice(0, 100))`;
    let dashboard: Dashboard;
    const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
    const go = (view: string) => dashboard.page.goto(`${dashboard.url}#/${view}`);
    const shows = (selector: string, text: string | RegExp) =>
      dashboard.page.locator(selector, { hasText: text }).first().waitFor({ timeout: LIMIT_MS });

    before(async () => {
      // The test before has stopped it.
      cluster.setLink("node3", true);
      await cluster.startAgent("node3");
      dashboard = await openDashboard(cluster, "node1");
    });
    after(() => dashboard?.close());

    it("shows a crash loop, its logs as text, and that it was repaired", async () => {
      const script = `echo '${IMAGE}'; head -c 1000000 /dev/zero | tr '\\0' x; echo; sleep 1; exit 3`;
      at("service", "create", "-d", "--name", "loop", "--restart-delay", "1s", "localhost/tools:1", "sh", "-c", script);
      await shows("aside", /Task loop\.1 fails.*Non-zero exit \(3\)/s);
      await shows(".score .row", /loop.*0\/1|loop.*1 fails/s);
      for (const NODE_OPTIONS of ["", AN_HOUR_AHEAD]) {
        const { stdout, status } = spawnSync(
          join(ROOT, "bin/tsctl"),
          ["--host", `unix:${cluster.node("node1").socket}`, "status"],
          { env: { ...process.env, NODE_OPTIONS } },
        );
        expect(stdout.toString()).to.match(/loop\.1 fails.*\n.*non-zero exit \(3\)/);
        expect(status).to.equal(1);
      }
      await go("services/loop");
      await shows(".log", IMAGE);
      await shows(".log", /x… \(1,000,000 bytes\)/);
      at("service", "update", "-d", "--args", "sleep infinity", "--entrypoint", "", "loop");
      await shows("header", "Nothing wrong");
      expect(at("status")).to.match(/^Nothing is wrong\. 3 nodes, /);
    });

    it("names a standalone container that its node restarts again and again", async () => {
      const loop = ["--restart", "always", "localhost/tools:1", "sh", "-c", "exit 7"];
      at("run", "-d", "--name", "box", ...loop);
      await go("map");
      await shows("aside", /box fails.*Non-zero exit \(7\)/s);
      expect(at("events", "--filter", "container=box")).to.match(/container die box on node1: non-zero exit \(7\)/);
      at("rm", "-f", "box");
      await shows("header", "Nothing wrong");
    });

    it("pages back to the first event of the cluster", async () => {
      await go("events");
      await dashboard.page.locator("main a", { hasText: "Older events" }).click();
      await shows("main", "These are the oldest events that the managers keep.");
      await dashboard.page.locator("main a", { hasText: "Newest events" }).click();
      await shows("main", /before.*was created/s);
    });

    it("shows a blocked flow and an update on the map until they are over", async () => {
      const { page } = dashboard;
      const until = (selector: string, state: "attached" | "detached") =>
        page.locator(selector).first().waitFor({ state, timeout: LIMIT_MS });
      const ask = "while :; do curl -s -m 1 http://db/; sleep 0.2; done";
      at("network", "create", "back");
      at("service", "create", "-d", "--name", "db", "--network", "back", "--replicas", "2", "localhost/web:1");
      at("service", "create", "-d", "--name", "api", "--network", "back", "localhost/tools:1", "sh", "-c", ask);
      await go("map");
      await until(".score .flow", "attached");
      at("service", "scale", "-d", "db=0");
      await until(".score .flow.bad", "attached");
      await shows("aside", /api can't connect to db.*tsctl net why api db:80/s);
      at("service", "scale", "-d", "db=2");
      await until(".score .flow.bad", "detached");
      at("service", "update", "-d", "--image", "localhost/web:2", "db");
      await shows("aside", "db goes from web:1 to web:2");
      await until(".score .t.new", "attached");
      await until(".score .t.new", "detached");
      await shows("header", "Nothing wrong");
      at("service", "rm", "api", "db");
    });

    it("shows the cluster to a team only with a token, and until that is revoked", async () => {
      const otherHost = /--listen: 192.0.2.1 is not an address of this host/;
      expect(() => at("dashboard", "--listen", "192.0.2.1")).to.throw(otherHost);
      const team = await openDashboard(cluster, "node1", "--listen", "127.0.0.1:0");
      try {
        const token = at("user", "create", "alice", "--role", "viewer").trim();
        await team.page.fill("#token", token);
        await team.page.keyboard.press("Enter");
        await team.page.locator(".score .row", { hasText: "loop" }).waitFor({ timeout: LIMIT_MS });
        // Her curves begin with what the nodes remember. Without that, the first one would have two points.
        await team.page.keyboard.press("4");
        const curve = await team.page
          .locator(".spark path:not(.area)")
          .first()
          .getAttribute("d", { timeout: LIMIT_MS });
        expect(curve!.split("L")).to.have.length.above(2);
        at("user", "rm", "alice");
        await team.page.locator("#token").waitFor({ timeout: LIMIT_MS });
        expect(team.problems).to.deep.equal([]);
      } finally {
        await team.close();
      }
    });

    it("has everything on the screen at each size, and loads nothing from other hosts", async () => {
      const { page, problems } = dashboard;
      for (const colorScheme of ["dark", "light"] as const)
        for (const [width, height] of SIZES) {
          await page.emulateMedia({ colorScheme });
          await page.setViewportSize({ width, height });
          for (const view of VIEWS) {
            await go(view);
            await shows("main h1", /./);
            const excess = await page.evaluate<number>("document.documentElement.scrollWidth - innerWidth");
            expect(excess, `${view} at ${width} px`).to.be.at.most(0);
            expect(await page.evaluate(CUT_OFF), `${view} at ${width} px, ${colorScheme}`).to.deep.equal([]);
          }
        }
      await page.setViewportSize({ width: 1_440, height: 900 });
      expect(problems).to.deep.equal([]);
    });

    it("is used with the keyboard", async () => {
      const { page } = dashboard;
      const hash = (wanted: string) =>
        page.waitForURL((url) => url.hash === wanted, { timeout: LIMIT_MS, waitUntil: "commit" });
      const focused = (selector: string) => page.locator(`${selector}:focus`).waitFor({ timeout: LIMIT_MS });
      await go("map");
      await shows(".score .row", "loop");
      for (const key of ["j", "j", "Enter"]) await page.keyboard.press(key);
      await hash("#/map?pick=loop");
      await focused(".row.picked");
      await page.keyboard.press("Enter");
      await hash("#/services/loop");
      await focused("main");
      await page.keyboard.press("Escape");
      await hash("#/services");
      await shows("main h1", "Services");
      await page.keyboard.press("/");
      await focused(".filter");
      await page.keyboard.type("nothing");
      await hash("#/services?find=nothing");
      await page.keyboard.press("Escape");
      await focused("main");
      await page.keyboard.press("Escape");
      await hash("#/services");
      await page.keyboard.press("Control+k");
      await focused("dialog input");
      await page.keyboard.type(cluster.node("node2").ipv4);
      await page.keyboard.press("Enter");
      await hash("#/nodes/node2");
      await focused("main");
    });

    it("says that its data is old while the server does not answer, and then continues", async () => {
      const { page, server } = dashboard;
      server.kill("SIGSTOP");
      // A minute passes for the browser.
      await page.evaluate("const before = Date.now; Date.now = () => before() + 60_000");
      await shows("header", /s old: /);
      at("network", "create", "later");
      server.kill("SIGCONT");
      await go("networks");
      await shows("main", "later");
      await page.locator("header", { hasText: "s old: " }).waitFor({ state: "detached", timeout: LIMIT_MS });
    });
  });

  it("says that a task was replaced because its node is down, and describes both", async () => {
    const at = (...args: string[]): string => tsctl(cluster.node("node1"), ...args);
    at("service", "create", "--name", "web", "--replicas", "3", "localhost/web:1");
    await cluster.kill("node3");
    cluster.setLink("node3", false);
    const replaced = /task replace web\.\d on node3: node3 is down/;
    await eventually("the task is replaced", LIMIT_MS, () => replaced.test(at("events", "--filter", "service=web")));
    await eventually("it runs elsewhere", LIMIT_MS, () =>
      /ok +running .*3 of 3 tasks/.test(at("describe", "service", "web")),
    );
    expect(at("describe", "service", "web")).to.match(replaced);
    expect(at("describe", "node", "node3")).to.match(/FAILED +ready .*no heartbeat/);
    expect(at("describe", "task", "web.1")).to.match(/ok +running/);
    expect(at("describe", "network", "ingress")).to.match(/ok +free addresses/);
  });
});
