// For tests: a LAN with a router that can run a DHCP server. It is a namespace with a bridge.
import { type ScratchNetns, scratchNetns } from "#net/kernel/testing/scratch-netns.ts";
import { createDnsmasq, type Dnsmasq } from "#node-agent/network/reconciler/testing/dnsmasq.ts";

export const ROUTER = "192.168.77.1";

export type Lan = Dnsmasq & {
  readonly netns: ScratchNetns;
  /** Connects an interface of a host to the LAN. */
  connect(host: ScratchNetns, ifname: string): void;
  /** Asks the router's DNS server for the address of a name. */
  lookUp(name: string, type?: "A" | "AAAA"): string;
};

export const createLan = (): Lan => {
  const netns = scratchNetns();
  const dnsmasq = createDnsmasq(netns.name);
  const ip = (command: string): void => void netns.exec("ip", ...command.split(" "));
  ip("link add lan type bridge forward_delay 0 mcast_snooping 0");
  ip("link set lan up");
  ip("link set lo up");
  ip(`addr add ${ROUTER}/24 dev lan`);
  ip("addr add fd77::1/64 dev lan nodad");
  let count = 0;
  return {
    ...dnsmasq,
    netns,
    connect(host, ifname) {
      ip(`link add p${++count} master lan type veth peer name ${ifname} netns ${host.name}`);
      ip(`link set p${count} up`);
      host.exec("ip", "link", "set", ifname, "up");
    },
    lookUp: (name, type = "A") => netns.exec("dig", "+short", "+tries=1", "+time=2", `@${ROUTER}`, name, type).trim(),
    async remove() {
      await dnsmasq.remove();
      netns.remove();
    },
  };
};
