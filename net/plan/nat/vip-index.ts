// How a container's table finds the backend set of a virtual IP. No rule names an address: a verdict map leads to the set's
// chain, and a plain set has the same addresses for the rules that refuse. (Linux 6.1 can't use a map as a set.) So a service
// is added or removed without a change to anything else in the table.

import { type Family, familyOf } from "#net/model/cidr.ts";

export const VIP_INDEX = {
  4: { map: "services4", set: "vips4" },
  6: { map: "services6", set: "vips6" },
} as const satisfies Record<Family, object>;

const PREFIX = "vip_";

export const vipSetName = (address: string): string => `${PREFIX}${address.replaceAll(/[.:]/g, "_")}`;
export const isVipSet = (name: string): boolean => name.startsWith(PREFIX);

/** The inverse of `vipSetName`. */
export const vipOfSet = (name: string): string => {
  const address = name.slice(PREFIX.length);
  return address.replaceAll("_", /^\d+(_\d+){3}$/.test(address) ? "." : ":");
};

/** The maps and sets for the virtual IPs among these backend sets, in nft's syntax. */
export const renderVipIndex = (setNames: readonly string[]): string[] =>
  [...Map.groupBy(setNames.filter(isVipSet).map(vipOfSet), familyOf)].flatMap(([family, addresses]) => {
    const { map, set } = VIP_INDEX[family];
    const verdicts = addresses.map((address) => `${address} : goto ${vipSetName(address)}`);
    return [
      `  map ${map} {\n    type ipv${family}_addr : verdict\n    elements = { ${verdicts.join(", ")} }\n  }\n`,
      `  set ${set} {\n    type ipv${family}_addr\n    elements = { ${addresses.join(", ")} }\n  }\n`,
    ];
  });
