import { expect } from "chai";
import { type HostReading, nextOverloads, type Overloads, overloaded } from "#node-agent/reports/usage/pressure.ts";

const GIB = 2 ** 30;
const IDLE: HostReading = {
  at: 0,
  stalledUs: { cpu: 0, memory: 0, io: 0 },
  busyUs: 0,
  cpus: 4,
  diskBusyMs: new Map([["sda", 1e6]]),
  availableBytes: 4 * GIB,
  totalBytes: 8 * GIB,
  loggedBytes: new Map([["a", 9e9]]),
  connections: 0.1,
};
const foundWith = (changes: Partial<HostReading>, stalls = {}) =>
  overloaded(IDLE, { ...IDLE, at: 5_000, ...changes, stalledUs: { ...IDLE.stalledUs, ...stalls } });

describe("overloads", () => {
  it("are found for each resource", () => {
    expect(foundWith({})).to.deep.equal([]);
    expect(foundWith({ busyUs: 20e6 }, { cpu: 5e6 })).to.deep.equal(["cpu"]);
    expect(foundWith({ availableBytes: GIB / 2 }, { memory: 1e6 })).to.deep.equal(["memory"]);
    expect(foundWith({ diskBusyMs: new Map([["sda", 1_004_000]]) }, { io: 4e6 })).to.deep.equal(["disk"]);
    expect(foundWith({ loggedBytes: new Map([["b", 30e6]]) })).to.deep.equal(["logs"]);
    expect(foundWith({ connections: 0.95 })).to.deep.equal(["connections"]);
  });

  it("are not a container at its own limit, or CPUs that nobody waits for", () => {
    expect(foundWith({ busyUs: 2e6 }, { cpu: 5e6, memory: 5e6, io: 5e6 })).to.deep.equal([]);
    expect(foundWith({ busyUs: 20e6 }, { cpu: 1e6 })).to.deep.equal([]);
  });

  it("last through a short pause, and begin anew after a long one", () => {
    const firstAt = (seconds: number[]) => {
      let overloads: Overloads = new Map();
      for (let at = 0; at <= 30; at += 5)
        overloads = nextOverloads(overloads, seconds.includes(at) ? ["cpu"] : [], at * 1_000);
      return overloads.get("cpu")?.firstAt;
    };
    expect(firstAt([0, 10, 20, 30])).to.equal(0);
    expect(firstAt([0, 25, 30])).to.equal(25_000);
    expect(firstAt([0, 5, 10])).to.equal(undefined);
  });
});
