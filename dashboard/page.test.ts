// What the page shows, without a browser.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync } from "node:zlib";
import { expect } from "chai";
import { transform } from "esbuild";
import { bundlePage, renderPage } from "#dashboard/testing/render-page.ts";
import { sampleAbout, sampleCluster, sampleFlow, sampleRoute, sampleTask } from "#dashboard/testing/sample-cluster.ts";
import type { Changes } from "#diagnosis/records/changes.ts";

const current = () => ({ at: Date.now(), error: "" });
const sample = (size: { nodes: number; services: number }, more: Changes = {}): Changes => {
  const changes = sampleCluster({ ...size, tasksPerService: 2 });
  return { ...changes, source: { state: current() }, ...more };
};

describe("the page of the dashboard", () => {
  const VIEWS = [
    ["/map", "Who talks to whom"],
    ["/map?pick=service-1", "service-1"],
    ["/map?by=node&pick=node-1", "node-1"],
    ["/services", "Services"],
    ["/services/service-1", "service-1"],
    ["/networks?between=node", "Who reaches whom"],
    ["/nodes/node-1", "Nodes"],
    ["/events", "Events"],
    ["/flows?pick=service-1>service-2", "service-1 → service-2:5432"],
    ["/stacks", "Stacks"],
    ["/routes", "Routes"],
    ["/volumes?list=images", "Images"],
    ["/logs/service-2", "Logs of service-2"],
  ] as const;
  for (const size of [
    { nodes: 3, services: 6 },
    { nodes: 50, services: 70 },
  ])
    it(`has all views with ${size.nodes} nodes`, async () => {
      for (const [link, title] of VIEWS) {
        const titles = (await renderPage(sample(size), link)).querySelectorAll("h1");
        expect(titles.map((element) => element.textContent).join("\n"), link).to.include(title);
      }
    });

  it("takes less than 67 kB to load, without fonts", async () => {
    const source = readFileSync(join(import.meta.dirname, "page/page.css"));
    const styles = (await transform(source, { loader: "css", minify: true })).code;
    const [script, style] = [await bundlePage(true), styles].map((data) => brotliCompressSync(data).length);
    expect(script! + style!).to.be.within(20_000, 67_000);
  });

  it("contains no generated code, although the types of its records are derived from it", async () => {
    const files = (await bundlePage(false)).match(/(?<=^ *\/\/ )\S+\.tsx?$/gm) ?? [];
    expect(files.filter((file) => file.includes("diagnosis/records/"))).not.to.be.empty;
    expect(files.filter((file) => file.includes("proto/gen/"))).to.deep.equal([]);
  });

  it("shows routes with their certificates, and the proxy on the map", async () => {
    const route = { a: sampleRoute({}, { notAfter: Date.now() + 30.5 * 86_400_000 }) };
    const flow = { a: sampleFlow({ from: "", to: "service-2", network: "", port: 8000, proxyEnd: "from" }) };
    const textOf = async (link: string): Promise<string> =>
      (await renderPage(sample({ nodes: 3, services: 2 }, { route, flow }), link)).textContent;
    for (const link of ["/routes", "/services/service-2"])
      expect(await textOf(link), link).to.match(/https:\/\/shop.example.com.*R11.*in 30 days/);
    expect(await textOf("/map")).to.include("system:proxy → service-2:8000");
  });

  it("shows why tasks were created and stopped", async () => {
    const reasons = { createReason: "a replica was added", stopReason: "node-2 was drained" };
    const task = { old: sampleTask({ service: "service-1", name: "service-1.1", isWanted: false, ...reasons }) };
    const { textContent } = await renderPage(sample({ nodes: 3, services: 1 }, { task }), "/services/service-1");
    expect(textContent).to.include(
      "service-1.1 created because a replica was added, stopped because node-2 was drained",
    );
  });

  it("shows the whole error of a task, as text", async () => {
    const error = `<img src=x onerror=alert(1)> ${"is not an image. ".repeat(60)}`.trim();
    const task = { "service-1.1": sampleTask({ service: "service-1", name: "service-1.1", state: "failed", error }) };
    for (const link of ["/map", "/services", "/services/service-1"]) {
      const body = await renderPage(sample({ nodes: 3, services: 1 }, { task }), link);
      expect(body.textContent, link).to.include(error.replace(/\.$/, ""));
    }
  });

  it("counts tasks on the map whose squares would cover other rows", async () => {
    const changes = { ...sampleCluster({ nodes: 3, services: 2, tasksPerService: 150 }), source: { state: current() } };
    const body = await renderPage(changes, "/map");
    expect(body.textContent.match(/×50/g)).to.have.length(6);
  });

  it("draws the history of CPU, memory and traffic for nodes and services", async () => {
    const history = { cpu: [0.1, 0.5], memory: [0.2, 0.3], traffic: [10, 20] };
    const record = { cpu: 0.5, memory: 0.3, traffic: 20, disk: 0, processes: 1, history };
    const changes = sample({ nodes: 1, services: 1 }, { usage: { "node-1": record, "service-1": record } });
    for (const link of ["/nodes", "/services/service-1"]) {
      const paths = (await renderPage(changes, link)).querySelectorAll("path");
      // Each history has a line and an area.
      expect(paths, link).to.have.length(6);
    }
  });

  it("says what passes between two services, and where connections fail", async () => {
    const ends = { from: "service-1", to: "service-2", network: "app" };
    const bad = sampleFlow({ ...ends, rate: 0, failed: 3, reason: "refused", node: "node-2" });
    const flow = { good: sampleFlow({ ...ends, port: 80, packets: 340 }), bad };
    const text = (await renderPage(sample({ nodes: 3, services: 6 }, { flow }), "/map?pick=service-1>service-2"))
      .textContent;
    expect(text).to.include("340 packets").and.to.include("3 connections a second fail: refused");
    expect(text).to.include("tsctl net why service-1 service-2:5432");
  });

  describe("with a flow that fails", () => {
    const HTML = "<img src=x onerror=alert(1)>";
    const bad = sampleFlow({
      from: "service-1",
      to: "service-2",
      network: "app",
      rate: 0,
      failed: 3,
      reason: "refused",
      node: "node-1",
    });
    const client = { node: "node-1", task: "service-1.1" };
    const server = { node: "node-2", task: "service-2.1" };
    const found = {
      ...{
        at: 1,
        reached: false,
        steps: [],
        summary: `the program ${HTML} listens only at \`127.0.0.1\``,
        remedy: "Change it",
      },
      cause: { code: "loopback", key: "k", place: server },
      stations: [client, server].map((place) => ({ direction: "request", place, what: "eth0", ok: true })),
    };
    const render = (link: string, more: Changes) =>
      renderPage(sample({ nodes: 3, services: 2 }, { flow: { bad }, ...more }), link);

    it("names the cause in each view, as a sentence with code and without HTML", async () => {
      for (const link of ["/map", "/flows", "/services", "/services/service-1", "/services/service-2", "/networks"]) {
        const body = await render(link, { explanation: { bad: found } });
        expect(body.textContent, link).to.include(`The program ${HTML} listens only at 127.0.0.1.`);
        expect(body.querySelector("code.inline").textContent).to.equal("127.0.0.1");
      }
    });

    it("marks the station of the cause", async () => {
      const body = await render("/map?pick=service-1>service-2", { explanation: { bad: found } });
      expect(body.querySelectorAll(".hops .bad b").map(({ textContent }) => textContent)).to.deep.equal([
        "service-2.1 on node-2",
      ]);
    });

    it("marks only the flows on the port of an injected fault", async () => {
      const [from, to] = [client, server].map(({ task }) => ({ name: task, tasks: [task], node: "" }));
      const fault = { f: { from, to, port: 80, effects: "5% loss", since: 1, endsAt: Date.now() + 60_000 } };
      const body = await render("/map", { fault, flow: { bad, slow: { ...bad, port: 80, rate: 1, failed: 0 } } });
      expect(body.querySelectorAll(".injected text").map(({ textContent }) => textContent)).to.deep.equal([
        ":80",
        "fault",
      ]);
    });
  });

  it("marks a search in the logs, whatever its characters", async () => {
    const text = "<b>(A.*</b> (a.* end";
    const logs = { lines: [{ task: "service-1.1", at: 1, text }], found: 1, searched: 9, warnings: [] };
    const body = await renderPage(sample({ nodes: 1, services: 1 }), "/logs?find=(a.*", Date.now(), logs);
    expect(body.textContent).to.include(text).and.to.include("1 of the last 9 lines");
    expect(body.querySelectorAll("mark")).to.have.length(2);
  });

  it("shows earlier events below the many of a large service", async () => {
    const at = Date.now();
    const common = { id: "", reason: "", node: "", image: "", user: "" };
    const down = { ...common, at: at - 1_000, type: "node", action: "down", name: "node-1", service: "" };
    const pending = { ...common, at, type: "task", action: "pending", service: "big" };
    const many = Array.from({ length: 500 }, (_, i) => [`task${i}`, { ...pending, name: `big.${i}` }]);
    const event = { down, ...Object.fromEntries(many) };
    const body = await renderPage(sample({ nodes: 3, services: 1 }, { event }), "/events");
    expect(body.textContent).to.match(/500 tasks waiting for a node.*is down/s);
  });

  it("pages back to the oldest event, with the days", async () => {
    const DAY_MS = 86_400_000;
    const at = Date.now() - 3 * DAY_MS;
    const event = {
      at,
      type: "node",
      action: "down",
      id: "n",
      name: "node-1",
      reason: "",
      service: "",
      node: "node-1",
    };
    const events = [event, { ...event, at: at - DAY_MS }].map((each) => ({ ...each, image: "", user: "" }));
    const render = async (next: number): Promise<string> =>
      (
        await renderPage(sample({ nodes: 3, services: 1 }), `/events?until=${at}`, Date.now(), {
          ...{ events, next, missingBefore: at - 1 },
        })
      ).textContent;
    const last = await render(0);
    for (const time of [at, at - DAY_MS]) expect(last).to.include(new Date(time).toDateString());
    expect(last).to.match(
      /only the events are left that matter most\..*These are the oldest events that the managers keep/s,
    );
    expect(await render(at - 2 * DAY_MS))
      .to.include("Older events")
      .and.not.to.include("the oldest events");
  });

  it("says which data is old, and why", async () => {
    const at = Date.now() - 70_000;
    const source = { state: current(), usage: { at, error: "the stream ended" }, flows: { at: 0, error: "no route" } };
    const uncounted = { "node-2": { reason: "the kernel does not allow it" } };
    const text = (await renderPage(sample({ nodes: 3, services: 6 }, { source, uncounted }), "/map")).textContent;
    expect(text).to.match(/CPU, memory and traffic are 1 min \d\d s old: the stream ended/);
    expect(text).to.include("There are no arrows yet: no route.");
    expect(text).to.include("The connections of node-2 are missing: the kernel does not allow it.");
  });

  it("is right if the clock of the browser is not", async () => {
    const now = Date.now() + 300_000;
    const task = sampleTask({ service: "service-1", name: "service-1.1", state: "failed", error: "exit 1" });
    const more = {
      task: { "service-1.1": { ...task, failures: 3, failingSince: now - 120_000 } },
      source: { state: { at: now, error: "" } },
    };
    const text = (await renderPage(sample({ nodes: 3, services: 1 }, more), "/services", now)).textContent;
    expect(text).to.include("exit 1, 3 times in 2 min").and.not.to.include(" old");
  });

  it("names the command that helps if there was no leader from the start", async () => {
    const warnings = ["no quorum: 1 of 3 managers can be reached."];
    const cluster = { cluster: sampleAbout({ hasQuorum: false, warnings }) };
    const source = { state: { at: 0, error: "no manager leads" } };
    const body = await renderPage({ cluster, source }, "/services");
    expect(body.textContent).to.match(/no manager leads.*The managers have no quorum.*tsctl cluster status/s);
  });
});
