// Parses the flag --network.
import type { Issue } from "#base/errors.ts";
import { NetworkAttachmentConfig } from "#proto/gen/types.ts";
import { joinFields, splitFields } from "#specs/flags/csv.ts";
import {
  MAX_ADDRESSES,
  OPTION_REMEDY,
  PINNED_REMEDY,
  parsePinned,
  setEndpointOption,
  setSysctl,
} from "#specs/network/attachment-text.ts";
import { splitPair } from "#specs/quantities.ts";

const NETWORK_KEYS = "name, alias, ip, ip6, mac-address, interface, gw-priority, driver-opt and sysctl";

/**
 * Parses "backend" or
 * "name=backend,alias=db,ip=10.0.0.10,ip6=fd00::a,mac-address=…,interface=data0,gw-priority=1,sysctl=…=1". `alias`,
 * `ip`, `ip6`, `driver-opt` and `sysctl` are repeatable. The n-th address belongs to slot n. A range such as
 * "ip=10.0.0.10-10.0.0.19" specifies several addresses.
 */
export const parseNetwork = (flag: string, written: string, issues: Issue[]): NetworkAttachmentConfig => {
  const out = NetworkAttachmentConfig.fromPartial({});
  if (!written.includes("=")) return { ...out, target: written };
  const bad = (reason: string, remedy: string) => issues.push({ field: flag, reason, remedy });
  const addAddresses = (list: string[], value: string): void => {
    if (list.length > MAX_ADDRESSES) return;
    const read = parsePinned(value);
    if (read === undefined) bad(`"${value}" is not an address`, PINNED_REMEDY);
    else if (list.push(...read) > MAX_ADDRESSES)
      bad(`it has more than ${MAX_ADDRESSES} addresses`, "Use smaller ranges");
  };
  const set: Readonly<Record<string, (value: string) => unknown>> = {
    name: (value) => (out.target = value),
    alias: (value) => out.aliases.push(value),
    ip: (value) => addAddresses(out.ipv4, value),
    ip6: (value) => addAddresses(out.ipv6, value),
    "mac-address": (value) => (out.mac = value),
    interface: (value) => (out.interfaceName = value),
    "gw-priority": (value) => {
      if (/^[+-]?\d+$/.test(value)) out.gatewayPriority = Number(value);
      else bad(`"${value}" is not a whole number`, "The network with the highest number provides the default route");
    },
    "driver-opt": (value) => {
      const [key, option] = splitPair(value);
      if (!setEndpointOption(out, key, option)) bad(`there is no option ${key}`, OPTION_REMEDY);
    },
    sysctl: (value) => setSysctl(out, value),
  };
  for (const field of splitFields(written)) {
    const [key, value] = splitPair(field);
    if (Object.hasOwn(set, key)) set[key]!(value);
    else bad(`"${key}" is not supported in "${written}"`, `Use ${NETWORK_KEYS}`);
  }
  if (out.target === "") bad(`"${written}" has no network name`, "Add name=…");
  return out;
};

/** The inverse of `parseNetwork`. */
export const renderNetwork = (config: NetworkAttachmentConfig): string => {
  const fields = [
    ...config.aliases.map((alias) => `alias=${alias}`),
    ...config.ipv4.map((address) => `ip=${address}`),
    ...config.ipv6.map((address) => `ip6=${address}`),
    ...(config.mac === "" ? [] : [`mac-address=${config.mac}`]),
    ...(config.interfaceName === "" ? [] : [`interface=${config.interfaceName}`]),
    ...(config.gatewayPriority === 0 ? [] : [`gw-priority=${config.gatewayPriority}`]),
    ...Object.entries(config.sysctls).map(([key, value]) => `sysctl=${key}=${value}`),
  ];
  return fields.length === 0 ? config.target : joinFields([`name=${config.target}`, ...fields]);
};
