// The addresses of this host on which ports can be published. They come and go, such as floating addresses that keepalived
// moves between hosts.
import { isDeepStrictEqual } from "node:util";
import type { Clock } from "#base/clock.ts";
import type { Logger } from "#base/log.ts";
import { type KernelEvent, watchNetns } from "#net/kernel/events.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import { familyOf, isLinkLocal6, splitPrefix } from "#net/model/cidr.ts";
import { isOurHostName, isWireGuardName } from "#net/model/ifname.ts";

/** Notifications within this time are handled together. */
const COLLECT_MS = 20;
const RETRY_MS = 1_000;

const hostLength = (address: string): number => (familyOf(address) === 4 ? 32 : 128);

/**
 * Returns the prefixes that the host accepts as its own, sorted: each address of a link, and ranges of local routes, such as
 * 127.0.0.0/8. Those of our veths are left out, because they change with the containers, and so are those in tunnels.
 * @param netnsPath null for the namespace of this process
 */
export const readHostAddresses = (netnsPath: string | null): string[] => {
  using rtnl = Rtnl.open(netnsPath);
  const ours = rtnl
    .linkDump()
    .filter(({ name, kind }) => isWireGuardName(name) || (kind === "veth" && isOurHostName(name)));
  const ignored = new Set(ours.map(({ index }) => index));
  const found = new Set<string>();
  for (const { cidr, linkIndex, tentative } of rtnl.addrDump({ withFloating: true })) {
    const { address } = splitPrefix(cidr);
    if (!ignored.has(linkIndex) && !tentative && !isLinkLocal6(address)) found.add(`${address}/${hostLength(address)}`);
  }
  for (const { type, destination } of rtnl.routeDump()) {
    if (type !== "local" || destination === "default") continue;
    const { address, length } = splitPrefix(destination);
    if (length > 0 && length < hostLength(address)) found.add(destination);
  }
  return [...found].sort();
};

export type HostAddressesOptions = {
  readonly netnsPath: string | null;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onChange: () => void;
};

/** Each veth of a container gets a link-local address, and the cluster's floating addresses are refreshed all the time. */
const isRelevant = (event: KernelEvent, known: readonly string[]): boolean => {
  if (event.topic !== "addr") return true;
  const { cidr, isFloating } = event.address;
  return isFloating ? !known.includes(cidr) : !isLinkLocal6(cidr);
};

export const watchHostAddresses = ({ netnsPath, clock, logger, onChange }: HostAddressesOptions) => {
  let cancel: (() => void) | undefined;
  const read = (): void => {
    cancel = undefined;
    const before = addresses;
    try {
      addresses = readHostAddresses(netnsPath);
    } catch (error) {
      logger.warn("failed to read the addresses of the host, retrying", { error });
      cancel = clock.after(RETRY_MS, read);
    }
    if (!isDeepStrictEqual(addresses, before)) onChange();
  };
  const events = watchNetns(netnsPath, ["addr"], (event) => {
    if (event.topic === "addr" && event.address.isFloating && event.gone) {
      // The node is about to report that it has released the address. That description must not list it as the host's own.
      cancel?.();
      read();
    } else if (isRelevant(event, addresses)) cancel ??= clock.after(COLLECT_MS, read);
  });
  let addresses = readHostAddresses(netnsPath);
  return {
    /** As `readHostAddresses` returned them after the last notification. */
    current: (): readonly string[] => addresses,
    stop() {
      cancel?.();
      events.close();
    },
  };
};
