import { expect } from "chai";
import { withNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { LINK_GROUP } from "#net/model/ifname.ts";
import { PacketCounters } from "#proto/gen/control.ts";
import { containerTraffic, hostTraffic, threadInterfaces, totalTraffic } from "./traffic.ts";

describe("network traffic", () => {
  let host: ScratchNetns;
  let inner: ScratchNetns;
  let rtnl: Rtnl;
  beforeEach(() => {
    host = scratchNetns();
    inner = scratchNetns();
    rtnl = Rtnl.open(host.path);
  });
  afterEach(() => {
    rtnl.close();
    host.remove();
    inner.remove();
  });

  /** The kernel sends packets of its own when a link is set up, such as neighbour discovery. */
  const join = (name: string, group: number): void => {
    const peer = { name: `${name}-in`, netns: inner.path, up: true };
    rtnl.linkAdd({ name, up: true, group, spec: { kind: "veth", peer } });
  };
  const packetsOf = (place: ScratchNetns, link: string) => {
    const [{ stats64 }] = place.ip("-s", "link", "show", link) as [{ stats64: Record<"rx" | "tx", object> }];
    return { received: PacketCounters.fromPartial(stats64.rx), sent: PacketCounters.fromPartial(stats64.tx) };
  };
  const bytesOf = (place: ScratchNetns, link: string) => {
    const { received, sent } = packetsOf(place, link);
    return { receivedBytes: received.bytes, sentBytes: sent.bytes };
  };
  /** Waits until the kernel has sent something on the uplink, and then sends nothing more. */
  const settled = async <T extends { uplink: { sentBytes: number } }>(read: () => T): Promise<T> => {
    for (let last = ""; ;) {
      const value = read();
      if (value.uplink.sentBytes > 0 && JSON.stringify(value) === last) return value;
      last = JSON.stringify(value);
      await new Promise((resolve) => setTimeout(resolve, 1_500));
    }
  };

  it("of a container is that of all its links, and of a host only that of its uplinks", async () => {
    join("eth0", 0);
    join("task", LINK_GROUP);
    rtnl.linkAdd({ name: "br0", up: true, spec: { kind: "bridge" } });
    const { uplink, outside, inside, ofThread, packets, both } = await settled(() => ({
      uplink: bytesOf(host, "eth0"),
      outside: hostTraffic(host.path),
      inside: containerTraffic(inner.path),
      ofThread: withNetns(inner.path, () => threadInterfaces(process.pid)),
      packets: packetsOf(inner, "eth0-in"),
      both: [bytesOf(inner, "eth0-in"), bytesOf(inner, "task-in")] as const,
    }));
    expect(outside).to.deep.equal(uplink);
    expect(totalTraffic(ofThread)).to.deep.equal(inside);
    expect(ofThread.find(({ name }) => name === "eth0-in")).to.deep.equal({ name: "eth0-in", ...packets });
    expect(inside.receivedBytes).to.equal(both[0].receivedBytes + both[1].receivedBytes);
    expect(inside.sentBytes).to.equal(both[0].sentBytes + both[1].sentBytes);
  });
});
