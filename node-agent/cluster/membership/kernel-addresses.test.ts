import { expect } from "chai";
import { scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { kernelAddresses } from "#node-agent/cluster/membership/kernel-addresses.ts";

describe("the addresses of the host", () => {
  it("are marked if they are temporary or deprecated", () => {
    const netns = scratchNetns();
    try {
      const script = `sysctl -qw net.ipv6.conf.default.accept_dad=0 net.ipv6.conf.default.use_tempaddr=2
        ip link add name eth0 up type veth peer name eth1; ip link set eth1 up
        ip addr add 192.0.2.1/24 dev eth0; ip addr add 192.0.2.2/24 dev eth0
        ip addr add 2001:db8:1::1/64 dev eth0 preferred_lft 0
        ip addr add 2001:db8:2::1/64 dev eth0 mngtmpaddr
        timeout 10 sh -c 'until ip -6 addr show temporary -tentative | grep -q inet6; do sleep 0.1; done'
        timeout 10 sh -c 'while ip -6 addr show tentative | grep -q inet6; do sleep 0.1; done'`;
      netns.exec("sh", "-ec", script);
      const all = kernelAddresses(netns.path).read();
      const lasting = all.filter(({ isUsable, isDeprecated }) => isUsable && !isDeprecated);
      expect(lasting.map(({ cidr }) => cidr)).to.have.members(["192.0.2.1/24", "192.0.2.2/24", "2001:db8:2::1/64"]);
    } finally {
      netns.remove();
    }
  });
});
