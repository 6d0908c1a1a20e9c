// Follows the IPv6 address of a container's interface. The kernel configures it from router advertisements (RFC 4862) and
// removes it when its lifetime ends.
import type { Clock } from "#base/clock.ts";
import type { ReportedAddress } from "#net/codec/address-message.ts";
import { watchNetns } from "#net/kernel/events.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";

/** When the namespace does not exist yet, or others have removed it and it will be restored. */
const RETRY_MS = 1_000;

export type Ipv6Watch = {
  /** As in "2001:db8::7/64"; "" while the interface has none. */
  address(): string;
  stop(): void;
};

const UNIQUE_LOCAL = /^f[cd]/;

/**
 * The address that others should use. Unique local addresses come first (RFC 4193), because they stay the same when the
 * provider changes its prefix.
 */
const chosen = (addresses: readonly string[]): string =>
  addresses.toSorted().find((address) => UNIQUE_LOCAL.test(address)) ?? addresses.toSorted()[0] ?? "";

/** The IPv6 addresses that an interface can use. */
export const readAddresses = (netnsPath: string, ifname: string): ReportedAddress[] => {
  using rtnl = Rtnl.open(netnsPath);
  const index = rtnl.linkGet(ifname)?.index;
  return rtnl.addrDump().filter((a) => a.linkIndex === index && a.family === "inet6" && !a.tentative && !a.dadFailed);
};

export type Ipv6WatchOptions = {
  readonly netnsPath: string;
  readonly ifname: string;
  /** The address that an earlier process of the agent has seen, or "". */
  readonly address: string;
  readonly clock: Clock;
  readonly onChange: () => void;
};

export const watchIpv6 = (options: Ipv6WatchOptions): Ipv6Watch => {
  const { netnsPath, ifname, clock, onChange } = options;
  let { address } = options;
  let events: { close(): void } | undefined;
  let cancelRetry = (): void => {};

  const read = (): void => {
    const before = address;
    const usable = readAddresses(netnsPath, ifname).filter(({ scope }) => scope === "global");
    address = chosen(usable.map(({ cidr }) => cidr));
    if (address !== before) onChange();
  };
  const stop = (): void => {
    cancelRetry();
    events?.close();
    events = undefined;
  };
  const start = (): void => {
    try {
      events ??= watchNetns(netnsPath, ["addr"], update);
      read();
    } catch {
      stop();
      cancelRetry = clock.after(RETRY_MS, start);
    }
  };
  const update = (): void => {
    if (events !== undefined) start();
  };
  // Not at once: `onChange` may need the result of this function.
  cancelRetry = clock.after(0, start);

  return { address: () => address, stop };
};
