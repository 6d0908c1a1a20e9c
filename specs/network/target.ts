// The target of a connection as users write it: "db:5432", "dns:53/udp", "node1", "[fd00::1]:80", "example.com:443".
import { isAddress } from "#net/model/cidr.ts";

export type Protocol = "tcp" | "udp" | "icmp";

/** `port` is 0 for ICMP (ping). */
export type Target = { readonly host: string; readonly port: number; readonly protocol: Protocol };

export const TARGET_EXAMPLES = 'Write it like "db", "db:5432", "dns:53/udp" or "[fd00::1]:80"';

/** A name or IPv4 address, or an IPv6 address. With a port, the latter is in brackets. */
const TARGET = /^(?:\[([^\]]+)\]|([^[\]:/\s]+|[\da-f.]*:[\da-f.]*:[\da-f:.]*))(?::(\d{1,5}))?(?:\/(tcp|udp|icmp))?$/i;

/** Parses "HOST[:PORT][/PROTOCOL]". Without a port it is a ping. Undefined if the text is invalid. */
export const parseTarget = (text: string): Target | undefined => {
  const match = TARGET.exec(text);
  if (match === null) return undefined;
  const port = Number(match[3] ?? 0);
  const protocol = (match[4]?.toLowerCase() ?? (match[3] === undefined ? "icmp" : "tcp")) as Protocol;
  const isPing = protocol === "icmp" && match[3] === undefined;
  if (!isPing && (protocol === "icmp" || port < 1 || port > 65_535)) return undefined;
  const host = match[1] ?? match[2]!;
  return host.includes(":") && !isAddress(host) ? undefined : { host, port, protocol };
};
