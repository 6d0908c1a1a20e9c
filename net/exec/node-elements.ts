// The elements of node sets (net/plan/nat/node-sets.ts) as bytes.

import { addressBytes, addressText, macBytes, macText } from "#net/codec/address.ts";
import { encodeChanges, type NftChange, type NftElement } from "#net/codec/nft-transaction.ts";
import { byNodeSet, type NodeField, nodeElement, nodeSetType, splitNodeElement } from "#net/plan/nat/node-sets.ts";

type Codec = { readonly length: number; encode(text: string): Uint8Array; decode(bytes: Uint8Array): string };

/** In the host's byte order. */
const integer = (length: number): Codec => ({
  length,
  encode: (text) => new Uint8Array(Uint32Array.of(Number(text)).buffer, 0, length),
  decode: (bytes) => String(Buffer.from(bytes).readUIntLE(0, length)),
});

const CODECS: Readonly<Record<NodeField, Codec>> = {
  "ip daddr": { length: 4, encode: addressBytes, decode: addressText },
  "ip6 daddr": { length: 16, encode: addressBytes, decode: addressText },
  "ether saddr": { length: 6, encode: macBytes, decode: macText },
  "meta mark": integer(4),
  "ct zone": integer(2),
};

const encode = (element: string): NftElement => {
  const [name, key, value] = splitNodeElement(element);
  const type = nodeSetType(name)!;
  if (type.hasPairs) return { key: Buffer.concat([CODECS[type.key].encode(key), CODECS[type.value!].encode(value!)]) };
  return { key: CODECS[type.key].encode(key), ...(type.value && { data: CODECS[type.value].encode(value!) }) };
};

/** Undefined if the element does not have the type of its set. */
export const nodeElementText = (name: string, element: NftElement): string | undefined => {
  const decode = (field: NodeField, bytes: Uint8Array | undefined): string =>
    bytes?.length === CODECS[field].length ? CODECS[field].decode(bytes) : "";
  const { key, value, hasPairs } = nodeSetType(name)!;
  const { length } = CODECS[key];
  const [first, second] = hasPairs
    ? [element.key.subarray(0, length), element.key.subarray(length)]
    : [element.key, element.data];
  const entry = [decode(key, first), ...(value ? [decode(value, second)] : [])];
  return entry.includes("") ? undefined : nodeElement(name, entry);
};

/** Adds or deletes these elements, or empties their sets. */
export const nodeChanges = (
  table: string,
  op: `${"add" | "del" | "flush"}-elements`,
  all: Iterable<string>,
): Uint8Array =>
  Buffer.concat(
    byNodeSet(all).map(([map, own]) => {
      const elements = own.map(encode);
      const change: NftChange = { op, map, elements, keys: elements.map(({ key }) => key) };
      return encodeChanges(table, [change], nodeSetType(map)!.table);
    }),
  );
