// Source address validation. A container may send only with its own MAC and from its own addresses, also in ARP and
// neighbour discovery. Otherwise it could impersonate its neighbours and receive their traffic.
//
// The rules are in a table of the family `bridge`, which sees the frames that come in by the ports of containers, and
// are the same for all ports. The permitted combinations of port, MAC and address are elements of two sets. A packet
// therefore costs one look-up however many containers there are, and starting or stopping a container changes only its
// own elements.

import { familyOf, parseAddress } from "#net/model/cidr.ts";
import type { Attachment } from "#net/model/host-networks.ts";
import type { Senders } from "#net/model/host-state.ts";
import { HOST_END_PREFIX } from "#net/model/ifname.ts";

const PORT = "iifname . ether saddr";
/** `@nh,64,128` is the sender of an IPv6 packet, `@th,64,128` the target of an advertisement: one set serves both. */
export const SENDER_SETS = [
  { name: "senders4", family: 4, type: `${PORT} . ip saddr` },
  { name: "senders6", family: 6, type: `${PORT} . @nh,64,128` },
] as const;

/**
 * Every rule matches `ether type`, the type of the frame itself, so that frames with a VLAN tag are dropped. The tag
 * would hide their content from these rules, but not from a receiver that ignores it (VLAN 0). Router advertisements
 * and redirects are dropped too, because containers are no routers.
 */
export const senderRules = (first: readonly string[]): string[] => [
  `iifname != "${HOST_END_PREFIX}*" accept`,
  ...first,
  `ether type ip ${PORT} . ip saddr @senders4 accept`,
  `ether type arp ${PORT} . arp saddr ip @senders4 accept`,
  "ether type ip6 icmpv6 type { nd-router-advert, nd-redirect } drop",
  // Type 136 is a neighbour advertisement. After the protocol, nft 1.1 would list the bytes as `icmpv6 taddr`, and not read that.
  `ether type ip6 @th,0,8 136 ${PORT} . @th,64,128 != @senders6 meta l4proto 58 drop`,
  // After the type, nft would list the bytes as `ip6 saddr`, and then refuse a file with the saved ruleset.
  `${PORT} . @nh,64,128 @senders6 ether type ip6 accept`,
  "drop",
];

/** The kernel lists elements in any order, so senders have their own. */
const inOrder = (addresses: readonly string[]): string[] =>
  addresses.toSorted().sort((a, b) => familyOf(a) - familyOf(b));

/** What may be sent through the port of an attachment, as "port MAC address…". */
export const senderOf = (port: string, { mac, ipv4, ipv6, linkLocal = [] }: Attachment): string => {
  const prefixes = [ipv4, ipv6, ...linkLocal].filter((prefix) => prefix !== "");
  return [port, mac, ...inOrder(prefixes.map((prefix) => prefix.split("/", 1)[0]!))].join(" ");
};

/**
 * The elements of a sender in the sets, each as "port MAC address". Includes the addresses that an interface uses
 * without having been given them: the unspecified and the link-local one.
 */
export const elementsOf = (sender: string): string[] => {
  const [port, mac, ...addresses] = sender.split(" ") as [string, string, ...string[]];
  // Duplicate address detection sends from the unspecified address (RFC 5227, RFC 4862).
  const all = addresses.flatMap((ip) => (familyOf(ip) === 4 ? [ip, "0.0.0.0"] : [ip, "::", linkLocalOf(mac)]));
  return [...new Set(all)].map((address) => `${port} ${mac} ${address}`);
};

/** The inverse of `elementsOf`, for all senders. Undefined when elements are missing or there are additional ones. */
export const sendersWith = (elements: readonly string[]): Senders | undefined => {
  const given = elements.filter((element) => !/ (0\.0\.0\.0|::|fe80:\S+)$/.test(element));
  const portOf = (element: string): string => element.slice(0, element.lastIndexOf(" "));
  const senders = new Set<string>();
  for (const [port, own] of Map.groupBy(given, portOf))
    senders.add([port, ...inOrder(own.map((element) => element.slice(port.length + 1)))].join(" "));
  const expected = [...senders].flatMap(elementsOf);
  const present = new Set(elements);
  return expected.length === present.size && expected.every((element) => present.has(element)) ? senders : undefined;
};

/** The link-local address that the kernel derives from a MAC (RFC 4291, appendix A), in canonical form. */
const linkLocalOf = (mac: string): string => {
  const [a, b, c, d, e, f] = mac.split(":").map((octet) => Number.parseInt(octet, 16)) as [
    ...[number, number, number],
    ...[number, number, number],
  ];
  const first = ((a ^ 2) << 8) | b;
  const rest = [(c << 8) | 0xff, 0xfe00 | d, (e << 8) | f];
  return `fe80::${(first === 0 ? rest : [first, ...rest]).map((group) => group.toString(16)).join(":")}`;
};

/** The two sets in nft's syntax, without elements. */
export const renderSenderSets = (): string =>
  SENDER_SETS.map(({ name, type }) => `  set ${name} {\n    typeof ${type}\n  }\n`).join("");

/** The elements of one of the sets in nft's syntax. */
export const interimSenders = (senders: Senders, family: 4 | 6): string[] =>
  [...senders]
    .flatMap(elementsOf)
    .filter((element) => familyOf(element.split(" ")[2]!) === family)
    .map(renderElement);

/** IPv6 addresses are written as numbers: nft accepts nothing else where raw bytes (`@nh`) are compared. */
const renderElement = (element: string): string => {
  const [port, mac, ip] = element.split(" ") as [string, string, string];
  return `"${port}" . ${mac} . ${familyOf(ip) === 4 ? ip : `0x${parseAddress(ip).toString(16)}`}`;
};

export type SenderChange = { readonly added: readonly string[]; readonly removed: readonly string[] };

export const senderChange = (have: Senders, want: Senders): SenderChange => {
  const added: string[] = [];
  const removed: string[] = [];
  for (const sender of want) if (!have.has(sender)) added.push(sender);
  for (const sender of have) if (!want.has(sender)) removed.push(sender);
  return { added, removed };
};
