import { expect } from "chai";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { entryFor } from "./arrival.ts";

describe("the client that stands for the outside", () => {
  it("is a neighbour on a host without a default route, also for an address without a subnet", () => {
    const host = scratchNetns();
    try {
      host.ip("link", "add", "eth0", "up", "type", "veth", "peer", "name", "peer");
      for (const cidr of ["192.0.2.50/32", "192.0.2.1/24"]) host.ip("addr", "add", cidr, "dev", "eth0");
      for (const address of ["192.0.2.1", "192.0.2.50"])
        expect(entryFor(host.path, address, "")).to.include({ source: "192.0.2.254", noDefaultRoute: true });
      host.ip("addr", "add", "192.0.2.254/32", "dev", "eth0");
      expect(entryFor(host.path, "192.0.2.254", "").source).to.equal("192.0.2.253");
      host.ip("addr", "add", "198.51.100.7/31", "dev", "eth0");
      expect(entryFor(host.path, "198.51.100.7", "").source).to.equal("198.51.100.6");
    } finally {
      host.remove();
    }
  });
});
