// Reads an entry of `networks:`, which describes a network of the stack or names an existing one.

import { ownValue } from "#base/own-value.ts";
import { SHORT_OPTIONS } from "#net/model/driver-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { ENCRYPTED } from "#net/model/option-values.ts";
import { NetworkSpec } from "#proto/gen/types.ts";
import { STACK_LABEL } from "#proto/model/object-names.ts";
import { closestName } from "#specs/stack/closest.ts";
import { externalName } from "#specs/stack/external.ts";
import { IPAM, IPAM_CONFIG, NETWORK } from "#specs/stack/keys.ts";
import { networkDefault } from "#specs/stack/policy.ts";
import {
  addIssue,
  entries,
  fields,
  flag,
  isNothing,
  items,
  oneOf,
  pairs,
  text,
  type Value,
  valueAt,
} from "#specs/stack/reader.ts";

export type StackNetwork = {
  readonly name: string;
  /** Undefined for external networks, which the stack neither creates nor removes. */
  readonly spec: NetworkSpec | undefined;
};

const ipam = (value: Value | undefined) => {
  const given = fields(value, IPAM);
  const configs = items(given.config).map((item) => {
    const config = fields(item, IPAM_CONFIG);
    if (text(config.subnet) === "") addIssue(item, "has no subnet", 'Write it like "subnet: 10.77.0.0/24"');
    return {
      subnet: text(config.subnet),
      gateway: text(config.gateway),
      range: text(config.ip_range),
      reserved: pairs(config.aux_addresses),
    };
  });
  return { ipam: configs, ipamDriver: oneOf(given.driver, { default: "", dhcp: "dhcp" }, "") };
};

/** An option of Docker that means the same as the key `enable_ipv6`. */
const ENABLE_IPV6 = "com.docker.network.enable_ipv6";

/** Options of bridges that limit who reaches whom, or choose the source address, with other values than their defaults. */
const RESTRICTING =
  /(icc|masquerade)=(?!(1|t|true)$)|host.(binding.)?ipv[46]=(?!(0\.0\.0\.0|::)$)|gateway.mode.ipv[46]=(?!nat$)|inhibit_ipv4=(?!(0|f|false)$)/i;

/**
 * Reads `driver_opts`. As in Docker, options that the driver does not have are ignored, unless they restrict the network: in
 * Compose, a network without a driver is a bridge. Typing errors are refused later.
 */
const driverOptions = (value: Value | undefined, driver: string): Record<string, string> => {
  const known = driverProperties(driver).options ?? {};
  const isForeign = (name: string): boolean =>
    !Object.hasOwn(known, name) &&
    (name.startsWith("com.docker.")
      ? !isMisspelled(name, Object.keys(known))
      : isUnlike(name, [...Object.keys(known), ...Object.keys(SHORT_OPTIONS)]));
  const given = Object.entries(pairs(value)).filter(([name]) => name !== ENABLE_IPV6);
  for (const [name, written] of given.filter(([name]) => isForeign(name))) {
    const remedy = ownValue(driverProperties("bridge").options, ownValue(SHORT_OPTIONS, name) ?? name)
      ? "Write driver: bridge, or remove the option"
      : "Remove it";
    if (!RESTRICTING.test(`${name}=${written}`)) value!.found.ignored.add(name);
    else addIssue(valueAt(value, name) ?? value!, `driver ${driver} has no such option`, remedy);
  }
  const options = Object.fromEntries(given.filter(([name]) => !isForeign(name)));
  if (/^(0|f|false|no|off)$/i.test(options[ENCRYPTED] ?? "")) {
    // Docker only looks whether the option exists.
    value!.found.warnings.add(
      `${value!.path}.${ENCRYPTED} encrypts with any value, as in Docker. Remove it if it should not`,
    );
    options[ENCRYPTED] = "true";
  }
  return options;
};

/** Docker's long names differ only in their last part. Those that name an address family are other options. */
const isMisspelled = (name: string, known: readonly string[]): boolean => {
  if (/(enable_ipv[46]|enable_ip6_masquerade|host_binding_ipv6)$/.test(name)) return false;
  const start = name.lastIndexOf(".") + 1;
  const siblings = known.filter((other) => other.startsWith(name.slice(0, start))).map((other) => other.slice(start));
  return closestName(name.slice(start), siblings) !== undefined;
};

/** "parent@alpha" is the option `parent` for one node. */
const isUnlike = (name: string, known: readonly string[]): boolean =>
  closestName(name.split("@", 1)[0]!, known) === undefined;

/** `value` is undefined for the default network if the file does not describe it. */
export const stackNetwork = (key: string, value: Value | undefined, stack: string): StackNetwork => {
  const given = fields(value, NETWORK);
  const external = externalName(key, given);
  if (external !== undefined) {
    const remedy = `Remove it, and run \`tsctl network update --policy-default deny ${external}\``;
    if (!isNothing(given["x-policy"])) addIssue(given["x-policy"], "can't be set for an external network", remedy);
    for (const [other, at] of entries(value))
      if (other !== "name" && other !== "external" && !other.startsWith("x-"))
        at.found.ignored.add(`${other} of an external network`);
    return { name: external, spec: undefined };
  }
  const name = text(given.name) || `${stack}_${key}`;
  const driver = text(given.driver) || "overlay";
  const addresses = ipam(given.ipam);
  const wantsIpv6 =
    addresses.ipam.some(({ subnet }) => subnet.includes(":")) ||
    /^(1|true)$/i.test(text(valueAt(given.driver_opts, ENABLE_IPV6)));
  return {
    name,
    spec: NetworkSpec.fromPartial({
      annotations: { name, labels: { ...pairs(given.labels), [STACK_LABEL]: stack } },
      driver,
      options: driverOptions(given.driver_opts, driver),
      attachable: flag(given.attachable),
      internal: flag(given.internal),
      ipv4: isNothing(given.enable_ipv4) || flag(given.enable_ipv4),
      ipv6: isNothing(given.enable_ipv6) ? wantsIpv6 : flag(given.enable_ipv6),
      ...addresses,
      policyDefault: networkDefault(given["x-policy"]),
    }),
  };
};
