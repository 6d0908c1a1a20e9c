// The parts of a transaction that add a virtual IP to a container's table, or remove one.

import { addressBytes } from "#net/codec/address.ts";
import type { MapType, NftChange } from "#net/codec/nft-transaction.ts";
import { withFreshNetns } from "#net/kernel/netns.ts";
import { runNft } from "#net/kernel/nft.ts";
import { NftSocket } from "#net/kernel/nft-socket.ts";
import type { Family } from "#net/model/cidr.ts";
import { renderMap } from "#net/plan/nat/backend-sets.ts";
import { VIP_INDEX, vipOfSet } from "#net/plan/nat/vip-index.ts";
import type { BackendSetSpec } from "#net/plan/target.ts";

const mapTypes: Partial<Record<Family, MapType>> = {};

/** nft stores a map's `typeof` in a private format, and needs it to list the map. So the installed version makes a sample. */
const sampleMapType = (family: Family): MapType =>
  withFreshNetns(() => {
    runNft(null, `table inet sample {\n${renderMap({ name: "backends", family })}}\n`);
    const socket = NftSocket.open(null);
    try {
      return socket.mapType("sample", "backends");
    } finally {
      socket.close();
    }
  });

/** Its map and its chain are empty afterwards. */
export const addVip = ({ name, family }: BackendSetSpec): NftChange[] => {
  const key = addressBytes(vipOfSet(name));
  mapTypes[family] ??= sampleMapType(family);
  return [
    { op: "add-map", map: name, type: mapTypes[family] },
    { op: "add-chain", chain: name },
    { op: "add-elements", map: VIP_INDEX[family].map, elements: [{ key, goto: name }] },
    { op: "add-elements", map: VIP_INDEX[family].set, elements: [{ key }] },
  ];
};

export const removeVip = ({ name, family }: BackendSetSpec): NftChange[] => {
  const keys = [addressBytes(vipOfSet(name))];
  return [
    { op: "del-elements", map: VIP_INDEX[family].set, keys },
    { op: "del-elements", map: VIP_INDEX[family].map, keys },
    { op: "del-chain", chain: name },
    { op: "del-map", map: name },
  ];
};
