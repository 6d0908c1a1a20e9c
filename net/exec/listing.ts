// Reads our tables from the kernel: the comments with digests, the backends, the senders, and a digest of everything
// else.

import { isIP } from "node:net";
import { listTable } from "#net/kernel/nft.ts";
import { canonicalAddress, familyOf, formatIpv6 } from "#net/model/cidr.ts";
import { digestHex } from "#net/model/digest.ts";
import type { BackendsBySet, IndexedBackends, Senders } from "#net/model/host-state.ts";
import { isContainerNs } from "#net/model/ifname.ts";
import { isBucketMap, modulusOf } from "#net/plan/nat/backend-sets.ts";
import { SENDER_SETS, sendersWith } from "#net/plan/nat/senders.ts";
import { isVipSet, VIP_INDEX, vipOfSet } from "#net/plan/nat/vip-index.ts";

export type Listing = {
  readonly baseChains: readonly string[];
  readonly comments: readonly string[];
  /** undefined: the indexes of a set are not 0 to n - 1, a backend is in it twice, or a virtual IP is incomplete. */
  readonly backendSets: BackendsBySet | undefined;
  /** undefined: some port has missing or additional elements. */
  readonly senders: Senders | undefined;
  /** Digest of the listing without virtual IPs, backends, senders and handles. Handles differ each time that a table is written. */
  readonly digest: string;
};

type TableObject = {
  readonly chain?: { readonly name: string; readonly hook?: string };
  readonly rule?: { readonly chain: string; readonly comment?: string; readonly expr: readonly unknown[] };
  readonly map?: { readonly name: string; readonly elem?: readonly unknown[] };
  readonly set?: { readonly name: string; readonly elem?: readonly unknown[] };
};

/**
 * Lists our tables in the namespace at `path`. `ns` is its name; containers have no bridge table. Undefined when there
 * is no table of ours.
 */
export const listOurTables = (path: string | null, ns: string): Listing | undefined => {
  const tables = (isContainerNs(ns) ? (["inet"] as const) : (["inet", "bridge"] as const)).flatMap(
    (family) => listTable(path, family, "tswarm") ?? [],
  );
  const objects = tables as readonly TableObject[];
  if (objects.length === 0) return undefined;
  const baseChains: string[] = [];
  const comments: string[] = [];
  const chains = new Set<string>();
  for (const { chain, rule } of objects) {
    if (chain !== undefined) chains.add(chain.name);
    if (chain?.hook !== undefined) baseChains.push(chain.name);
    if (rule?.comment !== undefined) comments.push(rule.comment);
  }
  const backendSets = new Map<string, IndexedBackends>();
  let sound = true;
  for (const { map } of objects) {
    if (map === undefined || !(chains.has(map.name) || isBucketMap(map.name))) continue;
    const backends = backendsByIndex(map.elem ?? []);
    sound &&= backends !== undefined && (isBucketMap(map.name) || new Set(backends).size === backends.length);
    backendSets.set(map.name, backends ?? []);
  }
  const elements: string[] = [];
  sound &&= isIndexed(objects, [...backendSets.keys()].filter(isVipSet));
  const contentOf = ({ map, rule, set, ...other }: TableObject): unknown => {
    const index = map ?? set;
    if (index !== undefined && INDEX_NAMES.has(index.name)) return { ...index, elem: [] };
    if (set !== undefined) {
      const { family } = SENDER_SETS.find(({ name }) => name === set.name) ?? {};
      if (family === undefined) return { set };
      for (const element of set.elem ?? []) elements.push(elementText(element, family));
      return { set: { ...set, elem: [] } };
    }
    if (map !== undefined && backendSets.has(map.name)) return { map: { ...map, elem: [] } };
    const backends = rule && backendSets.get(rule.chain);
    return rule === undefined
      ? { map, ...other }
      : { rule: backends === undefined ? rule : withoutModulus(rule, backends) };
  };
  // The objects of all virtual IPs of a family differ only in their name, so each form counts once, in any order.
  const forms = [...Map.groupBy(objects, vipSetOf)].map(([name, own]) => {
    const form = JSON.stringify(own.map(contentOf), (key, value) => (key === "handle" ? undefined : value));
    return name === undefined ? form : form.replaceAll(name, `vip ${familyOf(vipOfSet(name))}`);
  });
  const text = [...new Set(forms)].sort().join("\n");
  const senders = sendersWith(elements);
  return { baseChains, comments, backendSets: sound ? backendSets : undefined, senders, digest: digestHex(text) };
};

const INDEX_NAMES = new Set<string>(Object.values(VIP_INDEX).flatMap(({ map, set }) => [map, set]));

/** The backend set of a virtual IP that the object is part of. */
const vipSetOf = ({ map, chain, rule }: TableObject): string | undefined => {
  const name = map?.name ?? chain?.name ?? rule?.chain ?? "";
  return isVipSet(name) ? name : undefined;
};

/** Whether the maps and sets of virtual IPs have exactly the elements for these backend sets. */
const isIndexed = (objects: readonly TableObject[], vipSets: readonly string[]): boolean => {
  const found = objects.flatMap(({ map, set }) => {
    const { name = "", elem = [] } = map ?? set ?? {};
    return INDEX_NAMES.has(name) ? elem : [];
  });
  const elements = vipSets.flatMap((target) => [vipOfSet(target), [vipOfSet(target), { goto: { target } }]]);
  const expected = new Set(elements.map((element) => JSON.stringify(element)));
  return found.length === expected.size && found.every((element) => expected.has(JSON.stringify(element)));
};

/**
 * An element of a sender set as "port MAC address". nft shows IPv6 addresses as numbers there, because raw bytes are
 * compared.
 */
const elementText = (element: unknown, family: 4 | 6): string => {
  const { concat = [] } = element as { readonly concat?: readonly unknown[] };
  const [port, mac, address = ""] = concat.map(String);
  return `${port} ${mac} ${family === 6 ? formatIpv6(BigInt(address)) : address}`;
};

/**
 * The backends in the elements of a map; undefined unless the keys are 0 to n - 1 and the values addresses.
 */
const backendsByIndex = (elements: readonly unknown[]): IndexedBackends | undefined => {
  const backends: string[] = [];
  for (const element of elements) {
    const [index, backend] = Array.isArray(element) ? element : [];
    if (!Number.isInteger(index) || index >= elements.length || isIP(backend) === 0) return undefined;
    backends[index] = canonicalAddress(backend);
  }
  return backends.length === elements.length && !backends.includes(undefined as never) ? backends : undefined;
};

/**
 * The rule with its "numgen random mod n" made independent of the number of backends. If n does not match the backends
 * it is kept, so that the digest of the listing differs from that of an intact table.
 */
const withoutModulus = (rule: NonNullable<TableObject["rule"]>, backends: IndexedBackends): unknown => {
  const modulus = modulusOf(backends);
  const plain = (key: string, value: unknown): unknown => (key === "mod" && value === modulus ? 0 : value);
  return JSON.parse(JSON.stringify(rule, plain));
};
