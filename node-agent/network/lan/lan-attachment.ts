// The addresses of one container on one network with the IPAM driver dhcp. They come from the LAN: the IPv4 address from
// its DHCP servers, the IPv6 address from them or from the advertisements of its routers.
import type { Clock } from "#base/clock.ts";
import { TswarmError } from "#base/errors.ts";
import type { Logger } from "#base/log.ts";
import type { Random } from "#base/random.ts";
import { macBytes } from "#net/codec/address.ts";
import { dhcpClient } from "#net/dhcp/client.ts";
import { dhcp6Client } from "#net/dhcp/client6.ts";
import { DHCP_FILTER } from "#net/dhcp/frame.ts";
import type { Lease } from "#net/dhcp/lease.ts";
import { DHCP6_FILTER } from "#net/dhcp/message6.ts";
import { splitPrefix } from "#net/model/cidr.ts";
import { driverProperties } from "#net/model/drivers.ts";
import type { LanSettings } from "#net/model/host-networks.ts";
import { readAddresses, watchIpv6 } from "#node-agent/network/lan/ipv6-watch.ts";
import type { LeaseRecord } from "#node-agent/network/lan/lease-files.ts";
import { type LeaseKeeper, type LeaseProtocol, startLeaseKeeper } from "#node-agent/network/lan/lease-keeper.ts";
import type { Network, NetworkAttachment, Task } from "#proto/gen/types.ts";
import { specName } from "#proto/model/object-names.ts";

const MOST_LOST = 8;
/** The hardware type of Ethernet, which comes before a MAC in client identifiers (RFC 2132 section 9.14). */
const ETHERNET = 1;

/** What the planner needs to know of an attachment. */
export type LanPlan = {
  readonly settings: Omit<LanSettings, "hasIpv6">;
  /** The IPv6 address that a DHCP server has leased, or "". The kernel configures all others. */
  readonly ipv6: string;
};

export type LanAttachment = {
  readonly networkName: string;
  /** With their prefix lengths; "" while there is none of that family. */
  addresses(): { readonly ipv4: string; readonly ipv6: string };
  /** Whether the container can start. */
  isReady(): boolean;
  /** Why an address is missing, or may be lost. "" if all is well. */
  problem(): string;
  plan(): LanPlan;
  /** What the next process of the agent needs to continue. */
  record(): LeaseRecord;
  /** Gives the address back, and stops. */
  release(): void;
  /** Stops. The address remains valid. */
  stop(): void;
};

export type LanAttachmentOptions = {
  readonly task: Task;
  readonly attachment: NetworkAttachment;
  readonly network: Network;
  readonly netnsPath: string;
  readonly record: LeaseRecord | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  /** Called when an address or what belongs to it has changed. */
  readonly onChange: () => void;
};

/** The name under which the LAN knows a container: its hostname, or the name of the task with "-" for dots. */
const hostnameFor = ({ name, spec }: Task): string =>
  (spec?.container?.hostname || name.replace(/[^a-zA-Z0-9]+/g, "-")).slice(0, 63);

/** The link-local address of an interface, which every interface with IPv6 gets some moments after it is up. */
const linkLocalOf = (netnsPath: string, ifname: string): string => {
  const address = readAddresses(netnsPath, ifname).find(({ scope }) => scope === "link");
  if (address === undefined) throw new TswarmError("unavailable", `${ifname} has no link-local address`);
  return splitPrefix(address.cidr).address;
};

/** The addresses that an attachment had before, and must not use any more. */
const lostAfter = (lost: readonly string[], before: string, now: string): readonly string[] =>
  [...new Set([...lost, before])].filter((other) => other !== "" && other !== now).slice(-MOST_LOST);

/** Begins to ask for the addresses. The interface need not exist yet. */
export const startLanAttachment = (options: LanAttachmentOptions): LanAttachment => {
  const { task, attachment, network, netnsPath, record, clock, random, onChange } = options;
  const { interfaceName: ifname, clientId } = attachment;
  const networkName = specName(network.spec);
  const logger = options.logger.with({ task: task.id, network: networkName });
  const hostname = hostnameFor(task);
  let lost = record?.lost ?? [];

  const keep = (protocol: LeaseProtocol, lease: Lease | undefined): LeaseKeeper => {
    let address = lease?.address ?? "";
    const keeper = startLeaseKeeper({
      ...{ netnsPath, ifname, protocol, lease, clock, random, logger },
      onChange() {
        const before = address;
        address = keeper.lease()?.address ?? "";
        if (address !== before) {
          lost = lostAfter(lost, before, address);
          if (address !== "") logger.info("got an address from the LAN", { address });
          else logger.warn("lost an address of the LAN", { address: before, reason: keeper.problem() });
        }
        onChange();
      },
    });
    return keeper;
  };
  const dhcp: LeaseProtocol = {
    filter: DHCP_FILTER,
    client: (mac) =>
      dhcpClient({
        mac,
        clientId: Uint8Array.of(ETHERNET, ...macBytes(clientId)),
        hostname,
        sharesMac: !driverProperties(network.spec?.driver).hasOwnMac,
      }),
  };
  const dhcp6: LeaseProtocol = {
    filter: DHCP6_FILTER,
    client: (mac) => dhcp6Client({ mac, linkLocal: linkLocalOf(netnsPath, ifname), clientId, hostname }),
  };
  const keeper = network.spec?.ipv4 ? keep(dhcp, record?.lease) : undefined;
  const keeper6 = network.spec?.ipv6 ? keep(dhcp6, record?.lease6) : undefined;
  const watch = network.spec?.ipv6
    ? watchIpv6({ netnsPath, ifname, address: record?.ipv6 ?? "", clock, onChange })
    : undefined;
  const ipv4 = (): string => keeper?.lease()?.address ?? "";
  const leased6 = (): string => keeper6?.lease()?.address ?? "";
  const ipv6 = (): string => leased6() || (watch?.address() ?? "");

  return {
    networkName,
    addresses: () => ({ ipv4: ipv4(), ipv6: ipv6() }),
    // With both families, the container does not wait for an IPv6 address. There may be no router.
    isReady: () => (keeper === undefined ? ipv6() : ipv4()) !== "",
    problem() {
      if (keeper !== undefined) return keeper.problem();
      return ipv6() === "" ? "no router advertises an IPv6 prefix, and no DHCP server answers" : "";
    },
    plan() {
      const { routes = [], mtuBytes = 0 }: Partial<Lease> = keeper?.lease() ?? {};
      return { settings: { routes, mtuBytes, lost }, ipv6: leased6() };
    },
    record: () => ({ lease: keeper?.lease(), lease6: keeper6?.lease(), ipv6: ipv6(), lost }),
    release() {
      keeper?.release();
      keeper6?.release();
      watch?.stop();
    },
    stop() {
      keeper?.stop();
      keeper6?.stop();
      watch?.stop();
    },
  };
};
