// Docker stores options that a driver does not know, and tools use them to mark their networks. The managers refuse such options,
// so they are kept apart.
import type { Fields } from "#engine-api/translate/fields.ts";
import { isKnownOption } from "#net/model/driver-options.ts";
import type { NetworkSpec } from "#proto/gen/types.ts";

type Options = Readonly<Record<string, string>>;
type IgnoredOptions = { readonly driver: Options; readonly ipam: Options };

/** Old Compose files have this option, but only the field EnableIPv6 counts. */
const IPV6_OPTION = "com.docker.network.enable_ipv6";

/**
 * Reads the options of `POST /networks/create`.
 * @param driver empty if another network chooses it. Then nobody knows yet which options have an effect
 */
export const optionsFromDocker = (fields: Fields, driver: string): Pick<NetworkSpec, "options" | "dockerSettings"> => {
  const hasEffect = (name: string): boolean => name !== IPV6_OPTION && (driver === "" || isKnownOption(driver, name));
  const { used = [], unused = [] } = Object.groupBy(Object.entries(fields.map("Options")), ([name]) =>
    hasEffect(name) ? "used" : "unused",
  );
  const ignored: IgnoredOptions = { driver: Object.fromEntries(unused), ipam: fields.object("IPAM").map("Options") };
  const hasIgnored = unused.length + Object.keys(ignored.ipam).length > 0;
  return { options: Object.fromEntries(used), dockerSettings: hasIgnored ? JSON.stringify(ignored) : undefined };
};

/** The options of a network that have no effect. */
export const ignoredOptions = ({ dockerSettings = "{}" }: NetworkSpec): IgnoredOptions => ({
  driver: {},
  ipam: {},
  ...JSON.parse(dockerSettings),
});

/** A warning for each option that has no effect. */
export const optionWarnings = (spec: NetworkSpec): string[] => {
  const { driver, ipam } = ignoredOptions(spec);
  return [
    ...Object.keys(driver).map((name) => `The option ${name} has no effect: the driver does not know it.`),
    ...Object.keys(ipam).map((name) => `The IPAM option ${name} has no effect: the IPAM driver has no options.`),
  ];
};
