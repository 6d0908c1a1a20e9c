// Converts --subnet, --gateway, --ip-range and --aux-address to a configuration for each subnet.
import type { Issue } from "#base/errors.ts";
import type { IpamConfig } from "#proto/gen/types.ts";
import { subnetOf } from "#specs/network/subnet-of.ts";
import { splitPair } from "#specs/quantities.ts";

export type IpamFlags = {
  readonly gateway: readonly string[];
  readonly ipRange: readonly string[];
  readonly auxAddress: readonly string[];
};

/**
 * Assigns each gateway, range and reserved address to the subnet that contains it. Addresses are not validated further;
 * the managers do that.
 * @param flag the flag that specified `subnets`, for messages
 */
export const ipamConfigs = (
  flag: string,
  subnets: readonly string[],
  flags: IpamFlags,
  issues: Issue[],
): IpamConfig[] => {
  const configs: IpamConfig[] = subnets.map((subnet) => ({ subnet, range: "", gateway: "", reserved: {} }));
  for (const subnet of subnets)
    if (!/^[0-9a-fA-F.:]+\/\d{1,3}$/.test(subnet))
      issues.push({ field: flag, reason: `"${subnet}" is not a subnet`, remedy: 'Write it like "10.77.0.0/24"' });
  const configFor = (field: string, written: string, address: string): IpamConfig | undefined => {
    const index = subnetOf(subnets, address);
    if (index >= 0) return configs[index];
    const family = address.includes(":") ? "IPv6" : "IPv4";
    if (index === -1)
      issues.push({
        field,
        reason: `there is no ${family} subnet for "${written}"`,
        remedy: `Add an ${family} subnet with ${flag}`,
      });
    else
      issues.push({
        field,
        reason: `"${written}" is in none of the ${family} subnets`,
        remedy: `Use one in ${subnets.join(" or ")}`,
      });
    return undefined;
  };
  const setOnce = (field: string, key: "gateway" | "range", written: string): void => {
    const config = configFor(field, written, written);
    if (config === undefined) return;
    if (config[key] !== "")
      issues.push({
        field,
        reason: `subnet ${config.subnet} has more than one ${key}`,
        remedy: "Specify only one for each subnet",
      });
    config[key] = written;
  };
  for (const gateway of flags.gateway) setOnce("--gateway", "gateway", gateway);
  for (const range of flags.ipRange) setOnce("--ip-range", "range", range);
  for (const item of flags.auxAddress) {
    const [name, address] = splitPair(item);
    if (name === "" || address === "") {
      const remedy = 'Write it like "router=10.0.0.5"';
      issues.push({ field: "--aux-address", reason: `"${item}" is not name=address`, remedy });
      continue;
    }
    const config = configFor("--aux-address", item, address);
    if (config) config.reserved[name] = address;
  }
  return configs;
};
