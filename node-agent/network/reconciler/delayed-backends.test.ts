import { expect } from "chai";
import { backendDelayMs, withoutNewBackends } from "#node-agent/network/reconciler/delayed-backends.ts";
import { ServiceEndpoint } from "#proto/gen/dispatcher.ts";

const service = (vip4: string, ...backends: readonly string[]) =>
  ServiceEndpoint.fromPartial({ vip4, backends: backends.map((ipv4) => ({ taskId: `t${ipv4}`, ipv4 })) });
const of = (...services: readonly ServiceEndpoint[]) => new Map(services.map((s, i) => [`s${i}`, s]));
const addresses = (services: ReadonlyMap<string, ServiceEndpoint>) =>
  [...services].map(([key, s]) => `${key}:${s.backends.map((b) => b.ipv4)}`);

describe("delayed backends", () => {
  it("are those of a service that has only gained backends", () => {
    const applied = of(service("v", "a"));
    expect(addresses(withoutNewBackends(of(service("v", "a", "b")), applied))).to.deep.equal(["s0:a"]);
  });

  it("don't include the first backends of a service, new services, and services with a new virtual IP", () => {
    const applied = of(service("v"), service("w", "a"));
    const wanted = of(service("v", "a"), service("x", "a", "b"), service("y", "c"));
    expect(addresses(withoutNewBackends(wanted, applied))).to.deep.equal(["s0:a", "s1:a,b", "s2:c"]);
  });

  it("don't include those of a service that has lost a backend, or whose backend has another address", () => {
    expect(addresses(withoutNewBackends(of(service("v", "b")), of(service("v", "a", "b"))))).to.deep.equal(["s0:b"]);
    expect(addresses(withoutNewBackends(of(service("v", "b", "c")), of(service("v", "a", "b"))))).to.deep.equal([
      "s0:b,c",
    ]);
    const moved = ServiceEndpoint.fromPartial({ vip4: "v", backends: [{ taskId: "ta", ipv4: "z" }] });
    expect(addresses(withoutNewBackends(of(moved), of(service("v", "a"))))).to.deep.equal(["s0:z"]);
  });

  it("don't keep removed services", () => {
    expect(addresses(withoutNewBackends(of(), of(service("v", "a"))))).to.deep.equal([]);
  });

  it("are delayed in proportion to the duration of the last apply, up to a limit", () => {
    expect(backendDelayMs(1_000)).to.equal(9);
    expect(backendDelayMs(5_000_000)).to.equal(1_000);
  });
});
