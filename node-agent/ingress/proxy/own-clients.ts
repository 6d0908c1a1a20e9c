// A node's own containers reach its proxy from the node's end of the ingress network's transit. They reach the other proxies
// from the node's address. So lists of clients that include the node get that end too, and all proxies give the same answer.
import { Rtnl } from "#net/kernel/rtnl.ts";
import { splitPrefix } from "#net/model/cidr.ts";
import { egressName } from "#net/model/ifname.ts";
import type { Alias } from "#node-agent/ingress/proxy/changes.ts";

/** @param vtep the node's address. Its link also has the node's addresses of the other family */
export const transitAliases = (vni: number, vtep: string): Alias[] => {
  using rtnl = Rtnl.open(null);
  const all = rtnl
    .addrDump()
    .filter(({ scope }) => scope !== "link")
    .map((each) => ({ ...each, address: splitPrefix(each.cidr).address }));
  const transit = rtnl.linkDump().find(({ name }) => name === egressName(vni))?.index;
  const advertised = all.find(({ address }) => address === vtep);
  const own = all.filter(
    (each) => each === advertised || (each.linkIndex === advertised?.linkIndex && each.family !== advertised.family),
  );
  return all
    .filter(({ linkIndex }) => linkIndex === transit)
    .flatMap((end) =>
      own.filter(({ family }) => family === end.family).map(({ address }) => ({ address, alias: end.address })),
    );
};
