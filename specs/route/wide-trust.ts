import { contains } from "#net/model/cidr.ts";
import type { TrustedProxies } from "#proto/gen/route.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

/** One warning for each range that has more than proxies. The containers of a node connect with its address. */
export const wideTrustWarnings = ({ sources, proxyProtocol }: TrustedProxies, nodes: readonly Node[]): string[] =>
  sources.flatMap((source) => {
    const inside = nodes.find(({ status }) => status?.addr && contains(source, status.addr));
    const isAll = source.endsWith("/0");
    if (!isAll && inside === undefined) return [];
    const who = isAll ? "all clients, which" : `node ${nodeName(inside!)}, whose programs and containers`;
    const effect = proxyProtocol ? ", and must use the PROXY protocol for routes" : "";
    return `the trusted range ${source} includes ${who} can claim any address${effect}. List only the proxies`;
  });
