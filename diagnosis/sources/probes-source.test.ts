import { expect } from "chai";
import { NOW, sampleNetwork, sampleNode, sampleTask } from "#dashboard/testing/sample-cluster.ts";
import type { TaskRecord } from "#diagnosis/records/records.ts";
import { createFeed } from "#diagnosis/sources/feed.ts";
import { createPingMeter } from "#diagnosis/sources/pings.ts";
import { probesSource } from "#diagnosis/sources/probes-source.ts";
import type { Cluster } from "#diagnosis/sources/sources.ts";
import { ProbeKind, type ProbeRequest, ProbeResult } from "#proto/gen/control.ts";

describe("probes of the dashboard", () => {
  /** web and db have a network in common, and two tasks on two nodes. The first answer of each round is for web > db. */
  const setup = (...answers: readonly (readonly string[])[]) => {
    const feed = createFeed("");
    feed.put("network", "back", sampleNetwork());
    for (const id of ["n1", "n2"]) {
      feed.put("node", id, sampleNode({ name: id }));
      for (const service of ["web", "db"]) {
        const address = `${service}-${id}`;
        feed.put("task", address, sampleTask({ service, node: id, addresses: { back: address } }));
      }
    }
    const asked: string[] = [];
    let now = NOW;
    let calls = 0;
    const control = {
      async *probe({ probes }: ProbeRequest) {
        if (probes[0]!.kind !== ProbeKind.PROBE_PING) return;
        const outcomes = answers[calls++]!;
        now += 1_000;
        for (const [index, { taskId, target }] of probes.entries()) {
          asked.push(`${taskId}>${target}`);
          yield ProbeResult.fromPartial({ index, outcome: outcomes[index]!, rttUs: 300 });
        }
      },
    };
    const cluster = { control: async () => control, now: () => now } as unknown as Cluster;
    const meter = createPingMeter({ cluster, feed, signal: new AbortController().signal });
    const probes = { ...meter, measure: () => meter.measure(Math.floor(now / 30_000)) };
    const since = () => Object.fromEntries([...feed.all("probe")].map(([key, probe]) => [key, probe.since]));
    const change = (id: string, more: Partial<TaskRecord>) =>
      feed.put("task", id, sampleTask({ service: "db", ...more }));
    const passHalfAMinute = (): void => void (now += 30_000);
    return { cluster, feed, probes, since, asked, change, passHalfAMinute };
  };
  const RIGHT = { "web>db": 0, "db>web": 0 };

  it("are not repeated if all results are right", async () => {
    const { probes, since, asked } = setup(["answered", "answered"]);
    await probes.measure();
    await probes.measureWrong();
    expect(since()).to.deep.equal(RIGHT);
    expect(asked).to.have.length(2);
  });

  it("are repeated before a result is wrong, and then with the same tasks until it is right", async () => {
    const missing = ["timeout"];
    const { probes, since, asked, passHalfAMinute } = setup(
      ["timeout", "answered"],
      ...[missing, missing, missing],
      ["timeout", "answered"],
      ...[missing, ["answered"]],
    );
    await probes.measure();
    const wrong = { ...RIGHT, "web>db": NOW + 2_000 };
    expect(since()).to.deep.equal(wrong);
    await probes.measureWrong();
    expect(since()).to.deep.equal(wrong);
    passHalfAMinute();
    await probes.measure();
    expect(since()).to.deep.equal(wrong);
    expect(new Set(asked.filter((ping) => ping.startsWith("web"))).size).to.equal(1);
    await probes.measureWrong();
    expect(since()).to.deep.equal(RIGHT);
  });

  for (const [kind, wrong] of Object.entries({ wireguard: [], tun: [], veth: ["web>db"] }))
    it(`find ${wrong.length} broken isolations if a ping into another network leaves by a ${kind} link`, async () => {
      const { cluster, feed, probes, change } = setup();
      feed.put("network", "apart", sampleNetwork());
      for (const node of ["n1", "n2"]) change(`db-${node}`, { node, addresses: { apart: "10.1.0.2" } });
      const station = {
        route: { link: "out" },
        links: [
          { name: "other", kind: "tun" },
          { name: "out", kind },
        ],
      };
      (await cluster.control()).probe = async function* (request) {
        for (const [index, { taskId }] of request.probes.entries())
          yield ProbeResult.fromPartial({ index, outcome: taskId.startsWith("web") ? "answered" : "timeout", station });
      };
      await probes.measure();
      expect([...feed.all("probe")].flatMap(([key, probe]) => (probe.wrong ? key : []))).to.deep.equal(wrong);
    });

  it("wait for the current state when the page is opened again", async () => {
    const { cluster, feed, asked } = setup(["answered", "answered"]);
    feed.put("source", "state", { at: 1, error: "reading the cluster again" });
    const controller = new AbortController();
    const sleep = async (): Promise<void> => {
      for (const service of ["web", "db"]) feed.put("task", `${service}-n1`, null);
      feed.put("source", "state", { at: NOW, error: "" });
    };
    const context = { cluster: { ...cluster, sleep }, feed, signal: controller.signal };
    await probesSource.read({ ...context, isCurrent: () => controller.abort() });
    expect(asked).to.deep.equal(["web-n2>db-n2", "db-n2>web-n2"]);
  });

  it("say nothing about a task that ends meanwhile", async () => {
    const { probes, since, change } = setup(["timeout", "answered"], ["timeout"]);
    await probes.measure();
    expect(since()).to.include({ "web>db": NOW + 2_000 });
    for (const id of ["db-n1", "db-n2"]) change(id, { state: "stopped" });
    await probes.measureWrong();
    expect(since()).to.deep.equal({ "db>web": 0 });
  });
});
