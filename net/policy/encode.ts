// Converts rules, addresses and links to the bytes of the maps. Pure.
import { hash } from "node:crypto";
import { assert } from "#base/assert.ts";
import { addressBytes, addressText, parsePrefix } from "#net/codec/address.ts";
import { familyOf } from "#net/model/cidr.ts";
import {
  ACTION,
  ADDRESS_KEY,
  bitsBefore,
  FURTHER_SOURCES,
  LINK,
  LINK_ADDRESS,
  MOST_LINK_ADDRESSES,
  PROTOCOL,
  RULE,
  RULE_KEY,
  TUPLE,
} from "./layout.ts";
import type { GuardedLink, Identity, LinkPlace, Rule } from "./types.ts";

/** Bytes as text, which can be compared and be a key. */
export type Hex = string;
export const bytesOf = (hex: Hex): Buffer => Buffer.from(hex, "hex");
export const digestOf = (name: string): Hex => hash("sha256", name).slice(0, 16);
export const digestAt = (bytes: Buffer, at: number): Hex => bytes.toString("hex", at, at + 8);
export const placeDigest = ({ netns, name }: LinkPlace): Hex => digestOf(`${netns} ${name}`);
export const u32 = (value: number): Uint8Array => new Uint8Array(Uint32Array.of(value).buffer);

/** Small buffers come from Node's pool, unlike those of `Buffer.alloc`. */
const zeros = (bytes: number): Buffer => Buffer.allocUnsafe(bytes).fill(0);
const maskByte = (bits: number, i: number): number => (0xff00 >> Math.max(0, Math.min(8, bits - 8 * i))) & 0xff;

export const addressKey = (network: string, prefix: string): Buffer => {
  const { address, bits } = parsePrefix(prefix);
  const key = zeros(ADDRESS_KEY.bytes);
  key.writeUInt32LE(bitsBefore(ADDRESS_KEY.address) + bits);
  key[ADDRESS_KEY.family] = familyOf(address);
  key.write(digestOf(network), ADDRESS_KEY.network, "hex");
  key.set(
    addressBytes(address).map((byte, i) => byte & maskByte(bits, i)),
    ADDRESS_KEY.address,
  );
  return key;
};

export const addressIn = (tuple: Buffer, end: "local" | "remote"): string =>
  addressText(tuple.subarray(TUPLE[end], TUPLE[end] + (tuple[TUPLE.family] === 4 ? 4 : 16)));

type RuleKey = { readonly own: Hex; readonly isOut: boolean; readonly peer: Hex; readonly protocol: number };

export const ruleKey = (
  { own, isOut, peer, protocol }: RuleKey,
  port: number,
  bits: number = bitsBefore(RULE_KEY.bytes),
): Buffer => {
  const key = zeros(RULE_KEY.bytes);
  key.writeUInt32LE(bits);
  key[RULE_KEY.isOut] = Number(isOut);
  key.write(own, RULE_KEY.own, "hex");
  key.write(peer, RULE_KEY.peer, "hex");
  key[RULE_KEY.protocol] = protocol;
  key.writeUInt16BE(port, RULE_KEY.port);
  return key;
};

const prefixesOf = ({ peer, protocol, ports }: Rule): { port: number; bits: number }[] => {
  if (protocol === undefined)
    return [{ port: 0, bits: bitsBefore(peer === undefined ? RULE_KEY.peer : RULE_KEY.protocol) }];
  assert(peer !== undefined && protocol in PROTOCOL, "a rule has an unknown protocol, or a protocol without a peer");
  if (ports === undefined || protocol === "icmp") return [{ port: 0, bits: bitsBefore(RULE_KEY.port) }];
  const prefixes = [];
  for (let port = ports.first; port <= ports.last;) {
    let free = 0;
    while (port % (2 << free) === 0 && port + (2 << free) - 1 <= ports.last) free++;
    prefixes.push({ port, bits: bitsBefore(RULE_KEY.bytes) - free });
    port += 1 << free;
  }
  return prefixes;
};

export const ruleEntries = (identity: Identity, rules: readonly Rule[]): Map<Hex, Hex> => {
  const own = digestOf(identity);
  const entries = new Map<Hex, Hex>();
  for (const rule of rules) {
    const value = zeros(RULE.bytes);
    value[RULE.action] = ACTION[rule.action];
    value[RULE.isGrantable] = Number(rule.isGrantable === true);
    value[RULE.hasPeer] = Number(rule.peer !== undefined);
    const peer = rule.peer === undefined ? "" : digestOf(rule.peer);
    const protocol = PROTOCOL[rule.protocol as keyof typeof PROTOCOL] ?? 0;
    const key = { own, isOut: rule.direction === "out", peer, protocol };
    for (const { port, bits } of prefixesOf(rule))
      entries.set(ruleKey(key, port, bits).toString("hex"), value.toString("hex"));
  }
  return entries;
};

export const linkValue = (link: GuardedLink, serial: number): Buffer => {
  assert(
    link.addresses.length <= MOST_LINK_ADDRESSES,
    `link ${link.name} has more than ${MOST_LINK_ADDRESSES} addresses`,
  );
  const value = Buffer.alloc(LINK.bytes);
  value.writeUInt32LE(serial, LINK.serial);
  value[LINK.hasDhcp] = Number(link.hasDhcp === true);
  value[LINK.stamps] = Number(link.stamps === true);
  value[LINK.isInner] = Number(link.side === "inner");
  value[LINK.furtherSources] = FURTHER_SOURCES[link.furtherSources ?? "none"];
  value.write(placeDigest(link), LINK.place, "hex");
  for (const field of ["network", "identity", "container"] as const)
    value.write(digestOf(link[field]), LINK[field], "hex");
  for (const [i, { address, bits }] of link.addresses.map(parsePrefix).entries()) {
    const own = value.subarray(LINK.addresses + i * LINK_ADDRESS.bytes);
    const bytes = addressBytes(address);
    own[LINK_ADDRESS.family] = familyOf(address);
    own.set(bytes, LINK_ADDRESS.address);
    own.set(
      bytes.map((_, at) => maskByte(bits, at)),
      LINK_ADDRESS.mask,
    );
  }
  return value;
};
