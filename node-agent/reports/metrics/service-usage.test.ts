import { expect } from "chai";
import type { Counters } from "#node-agent/containers/usage/counters.ts";
import { createServiceUsage } from "./service-usage.ts";

const counters = (cpuUsageUs: number, memoryBytes = 100) =>
  ({ cpuUsageUs, memoryBytes, receivedBytes: 0, sentBytes: 0, readBytes: 0, writtenBytes: 0, pids: 2 }) as Counters;

describe("the usage of services", () => {
  it("only grows while containers come and go, and begins at 0", () => {
    const read = createServiceUsage();
    const usage = (containers: Record<string, number>) => {
      const readings = new Map(Object.entries(containers).map(([id, cpu]) => [id, counters(cpu)]));
      const all = read(readings, (id) => (id in containers ? id.slice(0, -1) : undefined));
      return Object.fromEntries(
        [...all].map(([name, { cpuUsageUs, memoryBytes }]) => [name, [cpuUsageUs, memoryBytes]]),
      );
    };
    expect(usage({ web1: 5_000, web2: 7_000, db1: 100 })).to.deep.equal({ web: [0, 200], db: [0, 100] });
    expect(usage({ web1: 5_010, web2: 7_005, db1: 100 })).to.deep.equal({ web: [15, 200], db: [0, 100] });
    expect(usage({ web1: 5_010, web3: 20 })).to.deep.equal({ web: [35, 200] });
    expect(usage({ web3: 25, db2: 3 })).to.deep.equal({ web: [40, 100], db: [3, 100] });
  });

  it("has all that a service has used, while its only container is restarted again and again", () => {
    const read = createServiceUsage();
    const remembered = new Set<string>(["a", "b"]);
    const cpu = (containers: Record<string, number>): number | undefined => {
      const readings = new Map(Object.entries(containers).map(([id, used]) => [id, counters(used, 0)]));
      return read(readings, (id) => (remembered.has(id) ? "web" : undefined)).get("web")?.cpuUsageUs;
    };
    expect(cpu({})).to.equal(undefined);
    expect(cpu({ a: 100 })).to.equal(100);
    // It has ended, and its last counters are not known yet.
    expect(cpu({})).to.equal(100);
    expect(cpu({ a: 150 })).to.equal(150);
    expect(cpu({ a: 150, b: 20 })).to.equal(170);
    remembered.clear();
    expect(cpu({})).to.equal(undefined);
  });

  it("of a task that was removed while it was measured does not count for standalone containers", () => {
    const read = createServiceUsage();
    const serviceOf = (id: string): string | undefined => (id === "box" ? "" : undefined);
    read(new Map(), serviceOf);
    const usage = read(new Map(Object.entries({ box: counters(5), removed: counters(70) })), serviceOf);
    expect(usage.get("")).to.include({ cpuUsageUs: 5, memoryBytes: 100, pids: 2 });
  });
});
