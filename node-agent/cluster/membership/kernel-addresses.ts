// The addresses of the host's links as the kernel has them. `os.networkInterfaces` would leave out links without a carrier.
import { networkInterfaces } from "node:os";
import { watchNetns } from "#net/kernel/events.ts";
import { withNetns } from "#net/kernel/netns.ts";
import { Rtnl } from "#net/kernel/rtnl.ts";
import type { LinkAddress } from "#node-agent/cluster/membership/address-successor.ts";

export type AddressSource = {
  read(): readonly LinkAddress[];
  /** Calls `onChange` when the result of `read` may have changed. */
  watch(onChange: () => void): { close(): void };
};

/** @param netnsPath null for the namespace of this process */
export const kernelAddresses = (netnsPath: string | null): AddressSource => ({
  read() {
    using rtnl = Rtnl.open(netnsPath);
    const links = new Map(rtnl.linkDump().map((link) => [link.index, link]));
    return rtnl.addrDump().map(({ linkIndex, cidr, scope, tentative, dadFailed, temporary, deprecated }) => ({
      link: links.get(linkIndex)?.name ?? "",
      mac: links.get(linkIndex)?.address ?? "",
      cidr,
      isUsable: scope === "global" && !tentative && !dadFailed && !temporary,
      isDeprecated: deprecated,
    }));
  },
  watch: (onChange) =>
    watchNetns(netnsPath, ["addr"], (event) => {
      // The link of each new container gets a link-local address.
      if (event.topic !== "addr" || (event.address.scope !== "link" && !event.address.isFloating)) onChange();
    }),
});

/** Like `os.networkInterfaces`, without floating addresses. Those of a killed agent may still exist when the next one starts. */
export const ownInterfaces = (netnsPath: string | null): ReturnType<typeof networkInterfaces> => {
  using rtnl = Rtnl.open(netnsPath);
  const floating = rtnl.addrDump({ withFloating: true }).filter(({ isFloating }) => isFloating);
  return Object.fromEntries(
    Object.entries(withNetns(netnsPath, networkInterfaces)).map(([name, infos]) => [
      name,
      infos?.filter((info) => !floating.some(({ cidr }) => cidr === info.cidr)),
    ]),
  );
};
