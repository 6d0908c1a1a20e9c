// The elements of our sets and maps as bytes. They are written and read by netlink, because versions of nftables differ in how
// they encode text: 1.1.7 swaps the bytes of an index.

import { addressBytes, addressText, macBytes, macText } from "#net/codec/address.ts";
import { encodeChanges, type NftChange, type NftElement } from "#net/codec/nft-transaction.ts";
import { indexKey, indexOfKey } from "#net/codec/nft-translation.ts";
import { readString } from "#net/codec/nlmsg.ts";
import { nodeChanges } from "#net/exec/node-elements.ts";
import type { Family } from "#net/model/cidr.ts";
import type { BackendsBySet, IndexedBackends, NodeElements, Senders } from "#net/model/host-state.ts";
import { elementsOf, SENDER_SETS } from "#net/plan/nat/senders.ts";

export const TABLE = "tswarm";

export const backendElement = (index: number, backend: string): NftElement => ({
  key: indexKey(index),
  data: addressBytes(backend),
});

/** The backends in the elements of a map; undefined unless the keys are 0 to n - 1 and the values addresses. */
export const backendsIn = (elements: readonly NftElement[]): IndexedBackends | undefined => {
  const backends: string[] = [];
  for (const { key, data } of elements) {
    const index = indexOfKey(key);
    if (index === undefined || index >= elements.length || (data?.length !== 4 && data?.length !== 16))
      return undefined;
    backends[index] = addressText(data);
  }
  return backends.includes(undefined as never) ? undefined : backends;
};

/** The parts of a concatenation are aligned to 4 bytes: an interface name of 16, a MAC of 6 and an address of 4 or 16 bytes. */
const SENDER_KEY = { macAt: 16, addressAt: 24, bytes: { 4: 28, 6: 40 } } as const;

const senderKey = (element: string): Uint8Array => {
  const [port, mac, ip] = element.split(" ") as [string, string, string];
  const address = addressBytes(ip);
  const key = new Uint8Array(SENDER_KEY.addressAt + address.length);
  key.set(new TextEncoder().encode(port));
  key.set(macBytes(mac), SENDER_KEY.macAt);
  key.set(address, SENDER_KEY.addressAt);
  return key;
};

/** The keys of these senders in the set of a family. */
export const senderKeys = (senders: readonly string[], family: Family): Uint8Array[] =>
  senders
    .flatMap(elementsOf)
    .map(senderKey)
    .filter((key) => key.length === SENDER_KEY.bytes[family]);

/** An element of a sender set as "port MAC address"; undefined if its key has another length. */
export const senderElementText = ({ key }: NftElement, family: Family): string | undefined => {
  const { macAt, addressAt, bytes } = SENDER_KEY;
  if (key.length !== bytes[family]) return undefined;
  const port = readString(key.subarray(0, macAt));
  return `${port} ${macText(key.subarray(macAt, macAt + 6))} ${addressText(key.subarray(addressAt))}`;
};

/** Namespaces with the same services share their backends, so these are encoded once. */
const encodedBackends = new WeakMap<BackendsBySet, Uint8Array>();

const addBackends = (sets: BackendsBySet): Uint8Array => {
  if (!encodedBackends.has(sets)) {
    const changes = [...sets].map(([map, backends]): NftChange => {
      return { op: "add-elements", map, elements: backends.map((backend, i) => backendElement(i, backend)) };
    });
    encodedBackends.set(sets, encodeChanges(TABLE, changes));
  }
  return encodedBackends.get(sets)!;
};

type Content = { readonly backends: BackendsBySet; readonly senders: Senders; readonly nodes: NodeElements };

/** The changes that fill the empty sets and maps of a ruleset. */
export const addElements = ({ backends, senders, nodes }: Content): Uint8Array => {
  const changes = SENDER_SETS.map(({ name, family }): NftChange => {
    return { op: "add-elements", map: name, elements: senderKeys([...senders], family).map((key) => ({ key })) };
  });
  return Buffer.concat([
    addBackends(backends),
    encodeChanges(TABLE, changes, "bridge"),
    nodeChanges(TABLE, "add-elements", nodes),
  ]);
};

/** The changes that give the sets and maps of a ruleset their elements, instead of those of `renderInterimElements`. */
export const replaceElements = (content: Content): Uint8Array => {
  const flush = (map: string): NftChange => ({ op: "flush-elements", map });
  const maps = [...content.backends].flatMap(([name, backends]) => (backends.length > 0 ? flush(name) : []));
  const sets = content.senders.size > 0 ? SENDER_SETS.map(({ name }) => flush(name)) : [];
  return Buffer.concat([
    encodeChanges(TABLE, maps),
    encodeChanges(TABLE, sets, "bridge"),
    nodeChanges(TABLE, "flush-elements", content.nodes),
    addElements(content),
  ]);
};
