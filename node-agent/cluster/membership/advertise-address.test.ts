import { expect } from "chai";
import type { TswarmError } from "#base/errors.ts";
import { withPort } from "#base/text/host-port.ts";
import {
  advertiseAddress,
  hostAddresses,
  listenAddress,
  withAdvertiseAddress,
} from "#node-agent/cluster/membership/advertise-address.ts";

describe("advertised address", () => {
  const one = new Map([["eth0", ["192.0.2.1", "2001:db8::1"]]]);
  const two = new Map([...one, ["eth1", ["198.51.100.1"]]]);
  const none = new Map<string, string[]>();

  for (const [given, own, host, port] of [
    ["", one, "192.0.2.1", 2377],
    ["", new Map([["eth0", ["2001:db8::1"]]]), "2001:db8::1", 2377],
    ["192.0.2.1", two, "192.0.2.1", 2377],
    ["192.0.2.1:3000", two, "192.0.2.1", 3000],
    ["eth1", two, "198.51.100.1", 2377],
    ["eth1:3000", two, "198.51.100.1", 3000],
    ["2001:db8::1", two, "2001:db8::1", 2377],
    ["[2001:db8::1]:3000", two, "2001:db8::1", 3000],
    ["[2001:db8::1]", two, "2001:db8::1", 2377],
    ["2001:DB8:0:0::1", two, "2001:db8::1", 2377],
  ] as const)
    it(`"${given}" of ${[...own.keys()].join(" ")}`, () =>
      expect(advertiseAddress(given, own, "")).to.deep.equal({ host, port }));

  it("has the port on which the manager listens, unless the user has chosen another one", () => {
    expect(advertiseAddress("", one, "0.0.0.0:3000")).to.deep.equal({ host: "192.0.2.1", port: 3000 });
    expect(advertiseAddress("192.0.2.1:4000", one, "0.0.0.0:3000")).to.have.property("port", 4000);
  });

  it("belongs to a NAT gateway if the host's own address is the one on which managers listen", () => {
    const nat = { host: "203.0.113.9", port: 3000, translated: "198.51.100.1" };
    expect(advertiseAddress("203.0.113.9", two, "198.51.100.1:3000")).to.deep.equal(nat);
    expect(advertiseAddress("203.0.113.9", two, "eth1:3000")).to.deep.equal(nat);
    for (const listen of ["", "0.0.0.0", "2001:db8::1"])
      expect(() => advertiseAddress("203.0.113.9", two, listen)).to.throw("use that one as --listen-addr");
    for (const given of ["0.0.0.0", "224.0.0.5", "127.0.0.1"])
      expect(() => advertiseAddress(given, two, "192.0.2.1")).to.throw("other nodes can't reach this one there");
  });

  it("of a node behind NAT can be replaced by another one, and by one of its own", () => {
    const addresses = {
      advertise: "203.0.113.9:2377",
      listen: "192.0.2.1:2377",
      managers: [],
      translated: "192.0.2.1",
    };
    const moved = withAdvertiseAddress(addresses, "203.0.113.10", one);
    expect(moved).to.deep.equal({ ...addresses, advertise: "203.0.113.10:2377" });
    expect(withAdvertiseAddress(moved, "192.0.2.1", one).translated).to.equal(undefined);
  });

  it("stays the same if DHCP has given a host behind NAT another address", () => {
    const before = { advertise: "203.0.113.9:2377", listen: "192.0.2.7:2377", managers: [], translated: "192.0.2.7" };
    const own = { listen: "192.0.2.1:2377", translated: "192.0.2.1" };
    expect(withAdvertiseAddress(before, "203.0.113.9", one)).to.deep.equal({ ...before, ...own });
    expect(withAdvertiseAddress(before, "192.0.2.1", one)).to.include({ advertise: own.listen, listen: own.listen });
    expect(() => withAdvertiseAddress(before, "203.0.113.9", two)).to.throw("join again with --listen-addr");
  });

  for (const [given, own, reason] of [
    ["", none, /no address except loopback/],
    ["", two, /several addresses \(192.0.2.1, 198.51.100.1\)/],
    ["203.0.113.9", two, /not an address of this host/],
    ["eth9", two, /neither an address nor an interface/],
    ["192.0.2.1:0", two, /0 is not a port/],
    ["192.0.2.1:65536", two, /65536 is not a port/],
    ["not:a:thing", two, /neither an address nor an interface/],
  ] as const)
    it(`refuses "${given}": ${reason.source}`, () => {
      let thrown: unknown;
      try {
        advertiseAddress(given, own, "203.0.113.9");
      } catch (error) {
        thrown = error;
      }
      expect(thrown).to.have.property("code", "invalid");
      const [issue] = (thrown as TswarmError).issues;
      expect(issue!.field).to.equal("advertise-addr");
      expect(issue!.reason).to.match(reason);
    });

  for (const [given, advertised, listen] of [
    ["", "192.0.2.1", "192.0.2.1:3000"],
    ["", "2001:db8::1", "[2001:db8::1]:3000"],
    ["0.0.0.0", "192.0.2.1", "0.0.0.0:3000"],
    ["::", "192.0.2.1", "[::]:3000"],
    ["198.51.100.1", "192.0.2.1", "198.51.100.1:3000"],
    ["198.51.100.1:4000", "192.0.2.1", "198.51.100.1:4000"],
    ["eth1:4000", "192.0.2.1", "198.51.100.1:4000"],
    ["[2001:db8::1]:4000", "192.0.2.1", "[2001:db8::1]:4000"],
  ] as const)
    it(`gives the listen address ${listen} for "${given}" and the advertised address ${advertised}`, () =>
      expect(listenAddress(given, { host: advertised, port: 3000 }, two)).to.equal(listen));

  for (const [given, reason] of [
    ["203.0.113.7", "203.0.113.7 is not an address of this host"],
    ["eth9", "eth9 is neither an address nor an interface"],
    ["0.0.0.0:99999", "99999 is not a port"],
  ] as const)
    it(`refuses to listen on "${given}"`, () =>
      expect(() => listenAddress(given, { host: "192.0.2.1", port: 3000 }, two)).to.throw(`listen-addr: ${reason}`));

  it("is never an address of a container network", () => {
    const info = (address: string, internal = false) => ({
      address,
      internal,
      netmask: "",
      mac: "",
      cidr: null,
      family: "IPv4" as const,
    });
    const own = hostAddresses({
      lo: [info("127.0.0.1", true)],
      eth0: [info("192.0.2.1"), info("fe80::1")],
      ts0: [info("172.30.0.1")],
      tse4096: [info("100.64.32.0")],
      tailscale0: [info("100.100.1.2")],
    });
    expect([...own]).to.deep.equal([
      ["eth0", ["192.0.2.1"]],
      ["tailscale0", ["100.100.1.2"]],
    ]);
  });

  it("writes IPv6 addresses in brackets", () => {
    expect(withPort("2001:db8::1", 80)).to.equal("[2001:db8::1]:80");
    expect(withPort("192.0.2.1", 80)).to.equal("192.0.2.1:80");
  });
});
