import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { createQueue } from "#base/queue.ts";
import { createManualClock } from "#base/testing/manual-clock.ts";
import { addressKey, type FlowCount } from "#net/flows/counts.ts";
import { applyAssignments, emptyView } from "#node-agent/cluster/session/view.ts";
import { createFailedLookups, type FailedLookup } from "#node-agent/network/flows/failed-lookups.ts";
import { createFlowMeter } from "#node-agent/network/flows/flow-meter.ts";
import { MAX_HOSTS } from "#node-agent/network/flows/many-hosts.ts";
import type { Flow } from "#proto/gen/control.ts";
import { type AgentFrame, Assignments, Assignments_Kind } from "#proto/gen/dispatcher.ts";
import { TaskState } from "#proto/gen/types.ts";

const task = (id: string, ipv4: string, more = {}) => ({
  key: `task/${id}`,
  item: {
    $case: "task" as const,
    value: { id, serviceId: `of-${id}`, attachments: [{ networkId: "net", ipv4, ipv6: "" }], ...more },
  },
});
const endpoint = (taskId: string, ipv4: string, more = {}) => ({
  key: `endpoint/net/${taskId}`,
  item: {
    $case: "endpoint" as const,
    value: { networkId: "net", taskId, ipv4, vtep: "192.0.2.2", serviceId: `of-${taskId}`, ...more },
  },
});

/** This node has the tasks web and box, another one has db. */
const view = applyAssignments(
  emptyView,
  Assignments.fromPartial({
    kind: Assignments_Kind.COMPLETE,
    put: [
      {
        key: "network/net",
        item: { $case: "network", value: { id: "net", subnets: [{ subnet: "10.1.0.0/22", gateway: "10.1.0.1" }] } },
      },
      {
        key: "service/net/of-db",
        item: { $case: "service", value: { networkId: "net", serviceId: "of-db", vip4: "10.1.0.2" } },
      },
      task("web", "10.1.0.10/22"),
      task("box", "10.1.0.11/22", { serviceId: "" }),
      task("old", "10.1.0.20/22", { status: { state: TaskState.TASK_FAILED } }),
      endpoint("web", "10.1.0.10", { vtep: "192.0.2.1" }),
      endpoint("db", "10.1.0.20"),
      endpoint("", "10.1.3.9", { nodeId: "n2", serviceId: "" }),
    ],
  }),
);

const NOTHING = { packets: 0, bytes: 0 };
const count = (local: string, remote: string, more: Partial<FlowCount> = {}): FlowCount => ({
  ...{ local: addressKey(local), remote: addressKey(remote), port: 80, protocol: 6, serves: false },
  ...{ connections: 0, refused: 0, unanswered: 0, in: NOTHING, out: NOTHING, rttUs: 0 },
  ...more,
});
const traffic = { connections: 1, in: { packets: 2, bytes: 20 }, out: { packets: 3, bytes: 30 } };
const text = (flow: Flow): string => {
  const { from, to, port, connections, refused, unanswered, unresolved, sentBytes, receivedBytes } = flow;
  const lookups = unresolved > 0 ? `, ${unresolved} not resolved` : "";
  const age = flow.failingMs > 0 ? `, for ${flow.failingMs} ms` : "";
  const ends = [from, to].map((end) => `${end?.kind} ${end?.host ?? end?.id}`.trim()).join(" > ");
  return `${ends}:${port} ${connections}+${refused}+${unanswered} ${sentBytes}/${receivedBytes}${lookups}${age}`;
};

describe("the meter of flows", () => {
  const setup = (readings: (readonly FlowCount[])[], failedLookups: () => FailedLookup[] = () => []) => {
    const clock = createManualClock();
    const log: string[] = [];
    const unanswered: FlowCount[] = [];
    const open = () => {
      log.push("open");
      return {
        take: () => [...(readings.shift() ?? [])],
        takeUnanswered: () => unanswered.splice(0),
        close: () => void log.push("close"),
      };
    };
    const resolvedName = (taskId: string) => (taskId === "box" ? "pay.test" : undefined);
    const meter = createFlowMeter({
      open,
      failedLookups,
      resolvedName,
      view: () => view,
      nodeAddress: () => "192.0.2.1",
      clock,
    });
    const follow = () => {
      const controller = new AbortController();
      const out = createQueue<AgentFrame>();
      const answers: string[][] = [];
      const times: string[] = [];
      const serving = meter.serve(out, controller.signal).finally(out.end);
      const reading = (async () => {
        for await (const { frame } of out) {
          if (frame?.$case !== "flows") continue;
          answers.push(frame.value.flows.map(text));
          times.push(`${clock.now() % 10_000}${frame.value.early ? " early" : ""}`);
        }
      })();
      const end = async () => {
        controller.abort();
        await serving;
        await reading;
      };
      return { answers, times, end };
    };
    return { clock, log, unanswered, follow };
  };
  const flowsOf = async (...counts: FlowCount[]): Promise<string[] | undefined> => {
    const { clock, follow } = setup([counts]);
    const { answers, end } = follow();
    await clock.pass(1_000);
    await end();
    return answers[1];
  };

  it("reports a connection between containers at the server's end", async () => {
    expect(await flowsOf(count("10.1.0.10", "10.1.0.20", { ...traffic, serves: true }))).to.deep.equal([
      "service of-db > service of-web:80 1+0+0 20/30",
    ]);
    expect(await flowsOf(count("10.1.0.10", "10.1.0.20", traffic))).to.equal(undefined);
  });

  it("remembers for some minutes when attempts first failed, also while nobody asks", async () => {
    const failed = [count("10.1.0.10", "10.1.0.20", { refused: 1 })];
    const { clock, follow } = setup([failed, failed, failed]);
    const lookAfter = async (ms: number): Promise<string | undefined> => {
      await clock.pass(ms);
      const { answers, end } = follow();
      await clock.pass(1_000);
      await end();
      return answers[1]?.[0];
    };
    const first = await lookAfter(0);
    expect(await lookAfter(59_000)).to.equal(`${first}, for 60000 ms`);
    expect(await lookAfter(600_000)).to.equal(first);
  });

  it("knows since when a lookup fails before anybody asks", async () => {
    let now = 0;
    const lookups = createFailedLookups(() => now);
    lookups.add("web", "dbx");
    const { clock, follow } = setup([], lookups.take);
    const { answers, end } = follow();
    now = 90_000;
    lookups.add("web", "dbx");
    await clock.pass(1_000);
    await end();
    expect(answers[1]?.[0]).to.contain("1 not resolved, for 90000 ms");
  });

  it("reports failed attempts at the client's end, without the traffic", async () => {
    const failed = [
      count("10.1.0.10", "10.1.0.2", { ...traffic, refused: 2 }),
      count("10.1.0.10", "10.1.0.20", { ...traffic, unanswered: 1 }),
    ];
    expect(await flowsOf(...failed)).to.deep.equal(["service of-web > service of-db:80 0+2+1 0/0"]);
  });

  it("sends the first unanswered attempt of a flow early, instead of the answer of that second", async () => {
    const { clock, unanswered, follow } = setup([]);
    const { answers, times, end } = follow();
    for (const pause of [100, 400, 1_000, 1_000, 4_000]) {
      await clock.pass(pause);
      unanswered.push(count("10.1.0.10", "10.1.0.20", { unanswered: 1 }));
    }
    await clock.pass(1_000);
    await end();
    expect(times).to.deep.equal(["0", "250 early", "2000", "3000", "6750 early"]);
    expect(answers.flat().map((answer) => answer.split(" ")[5])).to.deep.equal(["0+0+1", "0+0+2", "0+0+1", "0+0+1"]);
  });

  it("has the addresses of servers outside that were not looked up, and one sum for too many", async () => {
    const many = Array.from({ length: MAX_HOSTS + 2 }, (_, i) => count("10.1.0.10", `2001:db8::${i + 1}`, traffic));
    const flows = await flowsOf(count("10.1.0.10", "198.51.100.7", traffic), ...many);
    expect(flows)
      .to.have.length(MAX_HOSTS + 1)
      .and.to.include.members([
        "service of-web > outside 198.51.100.7:80 1+0+0 30/20",
        "service of-web > outside 2001:db8::1:80 1+0+0 30/20",
        "service of-web > outside:80 3+0+0 90/60",
      ]);
  });

  it("reports everything if the other end is no container", async () => {
    const counts = [
      count("10.1.0.11", "198.51.100.7", traffic),
      count("10.1.0.11", "198.51.100.8", traffic),
      count("10.1.0.10", "10.1.3.9", { ...traffic, serves: true }),
      count("10.1.0.10", "10.1.0.1", { ...traffic, serves: true }),
    ];
    expect(await flowsOf(...counts)).to.deep.equal([
      "service box > outside pay.test:80 2+0+0 60/40",
      "node 192.0.2.2 > service of-web:80 1+0+0 20/30",
      "node 192.0.2.1 > service of-web:80 1+0+0 20/30",
    ]);
  });

  it("reports lookups that have failed since somebody looks", async () => {
    const lookups = createFailedLookups(() => 0);
    const { clock, follow } = setup([[]], lookups.take);
    lookups.add("web", "before");
    const { answers, end } = follow();
    for (const name of ["dbx", "dbx", "www.example"]) lookups.add("web", name);
    lookups.add("removed", "dbx");
    for (let i = 0; i < 60; i++) lookups.add("box", `name${i}`);
    await clock.pass(1_000);
    await end();
    expect(answers[1]!.slice(0, 3)).to.deep.equal([
      "service of-web > name dbx:53 0+0+0 0/0, 2 not resolved",
      "service of-web > name www.example:53 0+0+0 0/0, 1 not resolved",
      "service box > name name0:53 0+0+0 0/0, 1 not resolved",
    ]);
    expect(answers[1]!.slice(-1)).to.deep.equal(["service box > name:53 0+0+0 0/0, 10 not resolved"]);
  });

  it("combines the ports of a port scan", async () => {
    const scan = Array.from({ length: 1_000 }, (_, i) => count("10.1.0.10", "10.1.0.20", { port: i + 1, refused: 1 }));
    const ports = [80, 81].map((port) => count("10.1.0.11", "10.1.0.20", { port, refused: 1 }));
    expect(await flowsOf(...scan, ...ports)).to.deep.equal([
      "service of-web > service of-db:0 0+1000+0 0/0",
      "service box > service of-db:80 0+1+0 0/0",
      "service box > service of-db:81 0+1+0 0/0",
    ]);
  });

  it("leaves out packets of other programs, and of addresses that nobody has any more", async () => {
    expect(await flowsOf(count("127.0.0.1", "127.0.0.1", traffic), count("192.0.2.1", "10.1.0.10", traffic))).to.equal(
      undefined,
    );
    expect(await flowsOf(count("10.1.0.10", "10.1.3.77", { ...traffic, serves: true }))).to.equal(undefined);
  });

  it("counts only while somebody follows, and sends the same to all", async () => {
    const first = [count("10.1.0.10", "198.51.100.7", traffic)];
    const { clock, log, follow } = setup([first, [], first]);
    const a = follow();
    await clock.pass(1_000);
    const b = follow();
    await clock.pass(2_000);
    await a.end();
    expect(log).to.deep.equal(["open"]);
    await b.end();
    await clock.pass(5_000);
    expect(log).to.deep.equal(["open", "close"]);
    expect(a.answers.map(({ length }) => length)).to.deep.equal([0, 1, 1]);
    expect(b.answers.map(({ length }) => length)).to.deep.equal([0, 1]);
  });

  it("says why it can't count", async () => {
    const open = () => {
      throw new TswarmError("forbidden", "create a BPF map: EPERM, operation not permitted");
    };
    const clock = createManualClock();
    const meter = createFlowMeter({ open, failedLookups: () => [], view: () => view, nodeAddress: () => "", clock });
    const error = await meter.serve(createQueue(), new AbortController().signal).catch((thrown) => thrown);
    expect(error).to.include({ code: "unsupported" });
    expect(error.message).to.equal(
      "the kernel does not allow the agent to count packets: create a BPF map: EPERM, operation not permitted",
    );
  });

  it("leaves out probes, but not other clients with high ports", async () => {
    const from = (address: string, hasProbePort: boolean) =>
      count("10.1.0.10", address, { ...traffic, serves: true, hasProbePort });
    const wideRange = [from("10.1.0.11", true), from("10.1.0.11", false)];
    expect(await flowsOf(from("10.1.0.20", true), from("198.51.100.7", true), ...wideRange)).to.deep.equal([
      "outside > service of-web:80 1+0+0 20/30",
      "service box > service of-web:80 2+0+0 40/60",
    ]);
  });
});
