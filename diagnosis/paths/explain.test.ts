import { once } from "node:events";
import { expect } from "chai";
import { TswarmError } from "#base/errors.ts";
import { fakeControl } from "#client/testing/fake-control.ts";
import { explain } from "#diagnosis/paths/explain.ts";
import { carriedRate } from "#diagnosis/paths/gather/speed.ts";
import { pathsBetween } from "#diagnosis/paths/model/paths-between.ts";
import { smallCluster } from "#diagnosis/paths/testing/small-cluster.ts";
import { type Probe, ProbeKind, ProbeResult } from "#proto/gen/control.ts";

const unknownMethod = (): never => {
  throw new TswarmError("unsupported", "unknown method");
};

/** Asks managers that can't trace. Probes work unless `change` says otherwise. For undefined, they hang. */
const diagnosisWith = async (change: (probe: Probe) => Partial<ProbeResult> | undefined, deadlineMs = 60_000) => {
  const control = fakeControl({
    listFaults: () => ({ faults: [] }),
    trace: unknownMethod,
    doctor: () => [],
    async *probe({ probes }, { signal }) {
      const changes = probes.map(change);
      for (const [index, { target }] of probes.entries()) {
        const works = {
          index,
          outcome: "answered",
          rttUs: 300,
          addresses: [target === "web" ? "10.0.1.100" : target],
          sockets: [{ port: 5432 }],
        };
        if (changes[index]) yield ProbeResult.fromPartial({ ...works, ...changes[index] });
      }
      if (changes.includes(undefined)) await once(signal!, "abort");
    },
  });
  return (await explain(control, pathsBetween(smallCluster, "client", "web:5432"), { thorough: true, deadlineMs }))[0]!
    .diagnosis;
};

const losing =
  (isLost: (index: number, intervalMs: number) => boolean) =>
  ({ series }: Probe) =>
    series
      ? {
          series: {
            refused: [],
            rttUs: Array.from({ length: series.count }, (_, i) => (isLost(i, series.intervalMs) ? 0 : 300)),
          },
        }
      : {};

describe("the examination of a path", () => {
  it("says what was not measured, and guesses no cause", async () => {
    const works = await diagnosisWith(() => ({}));
    expect(works.reached).to.equal(true);
    expect(works.advice.join()).to.contain("Loss was not measured").and.contain("not traced");
    const fails = await diagnosisWith(({ kind }) => (kind === ProbeKind.PROBE_TCP ? { outcome: "timeout" } : {}));
    expect(fails).to.include({ reached: false, summary: "shop_web.1 does not answer" }).and.not.have.property("cause");
  });

  it("ends although an agent hangs", async () => {
    const { advice } = await diagnosisWith(({ taskId }) => (taskId === "t-web" ? undefined : {}), 300);
    expect(advice.join()).to.contain("shop_web.1 on node2 was not examined");
  });

  it("reports a loss of 5 %", async () => {
    expect((await diagnosisWith(losing((i) => i % 20 === 7))).summary).to.match(/^5% of the packets/);
  });

  it("raises no alarm for a rate limit that only its own series exceeds", async () => {
    const { reached, advice } = await diagnosisWith(losing((i, intervalMs) => i > 20 && intervalMs < 50));
    expect(reached).to.equal(true);
    expect(advice.join()).to.contain("at 10 per second");
  });

  it("tells a growing queue from a busy agent", () => {
    const load = (rttUs: (index: number) => number) =>
      carriedRate(
        Array.from({ length: 36 }, (_, i) => rttUs(i)),
        300,
        false,
      );
    expect(load((i) => 300 + i * 104_000)).to.equal(64_000);
    expect(load((i) => 900_000 - i * 16_000)).to.equal(undefined);
  });
});

describe("the paths between two ends", () => {
  it("spread a sample over a large service", () => {
    const copies = (of: number) =>
      Array.from({ length: 90 }, (_, i) => ({ ...smallCluster.tasks[of]!, id: `${of}-${i}`, slot: i }));
    const paths = pathsBetween({ ...smallCluster, tasks: [...copies(0), ...copies(1)] }, "client", "web:80");
    expect([paths.length, paths[0]!.otherClients]).to.deep.equal([24, 66]);
    expect(new Set(paths.flatMap((path) => path.backends)).size).to.equal(90);
  });

  it("take a URL", () => {
    expect(pathsBetween(smallCluster, "client", "http://web/a?b")[0]).to.deep.include({
      httpPath: "/a?b",
      to: { host: "web", port: 80, protocol: "tcp" },
    });
  });

  it("refuse what no client outside can do", () => {
    for (const [from, to, error] of [
      ["outside", "web:80", "NODE:PORT"],
      ["outside", "node1", "NODE:PORT"],
      ["outside:me", "node1:80", "no address of a client"],
      ["outside:192.0.2.1", "node1:80", "no address of a client"],
      ["outside:[2001:db8::1]", "node1:80", "IPv6"],
    ] as const)
      expect(() => pathsBetween(smallCluster, from, to)).to.throw(error);
  });
});
