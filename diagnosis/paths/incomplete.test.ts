// Slow and absent agents, and traces that have missed a part of the path.
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "chai";
import { fakeControl } from "#client/testing/fake-control.ts";
import { explain } from "#diagnosis/paths/explain.ts";
import { startTrace } from "#diagnosis/paths/gather/trace.ts";
import { pathsBetween } from "#diagnosis/paths/model/paths-between.ts";
import { smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { watchPaths } from "#diagnosis/paths/watch.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";
import { type DeepPartial, TraceOutput } from "#proto/gen/trace.ts";
import { TRACE_LIMITS } from "#proto/model/trace-limits.ts";

type Output = DeepPartial<TraceOutput>;
type Behaviour = {
  probe?(probe: Probe): object | Promise<object>;
  start?(): Iterable<Output> | AsyncIterable<Output>;
  finish?(): Output[];
};

const FLOW = 62_000;
const CLIENT = { nodeId: "id-node1", place: { kind: "task", id: "t-client" } };
const SERVER = { nodeId: "id-node2", place: { kind: "task", id: "t-web" } };
const ENTRY = { nodeId: "id-node1", place: { kind: "host", id: "" } };
const SYN = { protocol: "tcp", source: "10.0.1.2", destination: "10.0.1.3", destinationPort: 80, tcpFlags: ["syn"] };
const SENT = { $case: "sighting", value: { link: "eth0", outgoing: true } };
const FREED = { $case: "drop", value: { reason: "NETFILTER_DROP" } };
const ENTERED = { $case: "hook", value: { hook: "input" } };
const RULE = {
  $case: "rule",
  value: { action: "drop", family: "inet", table: "f", chain: "i", text: "tcp dport 80 drop" },
};
const AWAY = { outcome: "failed", error: "node node1 is not connected" };

const ready = ({ nodeId, place }: typeof CLIENT): Output => ({
  nodeId,
  ready: { timeUs: 1e6, namespaces: [{ place, hasRules: true }] },
});
const seen = (site: typeof CLIENT, events: object[], flow = FLOW, timeUs = 60e6): Output => ({
  nodeId: site.nodeId,
  observations: events.map((event) => ({ ...site, event, timeUs, packet: { ...SYN, flow, sourcePort: flow } })),
});
const DROPPED = [seen(CLIENT, [SENT]), seen(SERVER, [ENTERED, RULE])];

const managers = ({ probe, start = () => [CLIENT, SERVER].map(ready), finish = () => [] }: Behaviour) =>
  fakeControl({
    listFaults: async () => ({ faults: [] }),
    doctor: () => [],
    async *trace(inputs) {
      const nodeIds = [CLIENT.nodeId, SERVER.nodeId];
      yield TraceOutput.fromPartial({ plan: { firstPort: FLOW, nodeIds } });
      const end = () => [...finish(), ...nodeIds.map((nodeId) => ({ nodeId, end: {} }))];
      for await (const { input } of inputs)
        for await (const output of input?.$case === "start" ? start() : end()) yield TraceOutput.fromPartial(output);
    },
    async *probe({ probes }) {
      yield* probes.map(async (each, index) =>
        ProbeResult.fromPartial({
          ...{ index, outcome: "answered", rttUs: 300, bytes: 1450, mtu: 1450, addresses: ["10.0.1.100"] },
          sockets: each.taskId === "" ? [] : [{ port: 80 }],
          series: each.series && { rttUs: Array(each.series.count).fill(300) },
          arrival: each.arrival && { source: "203.0.113.1", link: "eth0" },
          ...(await probe?.(each)),
        }),
      );
    },
  });

const why = async (behaviour: Behaviour, deadlineMs = 60_000, from = "client", to = "web:80") =>
  (await explain(managers(behaviour), pathsBetween(smallCluster, from, to), { thorough: true, deadlineMs }))[0]!
    .diagnosis;

describe("an examination with incomplete evidence", function () {
  this.timeout(20_000);

  it("waits for the client's node to connect to a new leader", async () => {
    let isAway = true;
    const probe = () => {
      setTimeout(() => (isAway = false), 20);
      return isAway ? AWAY : {};
    };
    expect((await why({ probe })).summary).to.match(/^shop_client.1 reaches web:80/);
  });

  it("does not say `reaches` if loss could not be measured", async () => {
    const { summary } = await why({ probe: ({ series }) => (series ? { ...AWAY, series: undefined } : {}) });
    expect(summary).to.contain("but not all was examined");
  });

  it("is no success if its time runs out", async () => {
    const found = await why({ probe: ({ series }) => (series ? sleep(400, {}) : {}) }, 300);
    expect(found).to.include({ reached: false, remedy: "Raise --timeout" }).and.not.have.property("cause");
  });

  it("repeats a trace that a node has refused", async () => {
    let traces = 0;
    const { summary } = await why({
      probe: ({ kind }) => (kind === ProbeKind.PROBE_TCP ? { outcome: "timeout" } : {}),
      start: () => [
        ready(CLIENT),
        traces++ === 0 ? { nodeId: SERVER.nodeId, error: "too many traces" } : ready(SERVER),
      ],
      finish: () => DROPPED,
    });
    expect(summary).to.contain("tcp dport 80 drop");
  });

  it("marks no station as the end before a node that was not traced", async () => {
    const { stations } = await why({
      probe: ({ kind }) => (kind === ProbeKind.PROBE_TCP ? { outcome: "timeout" } : {}),
      start: () => [ready(CLIENT), { nodeId: SERVER.nodeId, error: "its kernel lacks tracing" }],
      finish: () => DROPPED,
    });
    expect(stations.map(({ ok }) => ok)).to.deep.equal([true]);
  });

  it("uses its time for a slow node that a client outside enters", async () => {
    async function* start() {
      yield ready(SERVER);
      yield sleep(850, ready(ENTRY));
    }
    const { summary } = await why(
      { start, finish: () => [seen(ENTRY, [ENTERED, RULE])] },
      2_000,
      "outside",
      "node1:8080",
    );
    expect(summary).not.to.contain("reaches");
  });

  it("does not take the lost trace of that node for a closed port", async () => {
    const finish = () => [{ nodeId: ENTRY.nodeId, error: AWAY.error }];
    expect(await why({ finish }, 300, "outside", "node1:8080").catch(String)).to.match(
      /can't be probed.*not connected/,
    );
  });

  it("does not rely on a trace whose time was over before it was finished", async () => {
    const start = () => [ready(CLIENT), { nodeId: CLIENT.nodeId, end: {} }, ready(SERVER)];
    const trace = await startTrace(managers({ start }), { flows: 1 });
    expect(trace.current().nodes.get(CLIENT.nodeId)?.truncated).to.equal(true);
    await trace.finish();
  });

  const watch = async (...outputs: Output[]) => {
    const control = managers({ start: () => [ready(CLIENT), ready(SERVER), ...outputs] });
    return (await watchPaths(control, pathsBetween(smallCluster, "client", "web:80"), 10_000, () => {})).diagnosis;
  };

  it("watches no connection that has begun before all nodes were ready, unless no other can follow", async () => {
    const early = (flow: number) => [seen(CLIENT, [SENT], flow, 5), seen(SERVER, [FREED], flow, 5)];
    const [quiet, busy] = await Promise.all([
      watch(...early(1), ...DROPPED),
      watch(...Array.from({ length: TRACE_LIMITS.watchedConnections }, (_, i) => early(i + 1)).flat()),
    ]);
    expect(quiet.summary).to.contain("tcp dport 80 drop");
    expect(busy).to.include({ reached: false }).and.not.have.property("cause");
    expect(busy.advice.join()).to.contain("is incomplete");
  });
});
