// Reads `networks:` of a service: a list of names, or a mapping with the settings of each attachment.

import { NetworkAttachmentConfig } from "#proto/gen/types.ts";
import { OPTION_REMEDY, PINNED_REMEDY, parsePinned, setEndpointOption } from "#specs/network/attachment-text.ts";
import type { Placed } from "#specs/settings/setting.ts";
import { ATTACHMENT } from "#specs/stack/keys.ts";
import {
  addIssue,
  entries,
  fields,
  items,
  missing,
  pairs,
  text,
  textOrList,
  texts,
  type Value,
} from "#specs/stack/reader.ts";

const pinned = (value: Value | undefined): string[] =>
  textOrList(value).flatMap((written) => {
    const read = parsePinned(written);
    if (read === undefined) addIssue(value!, `"${written}" is not an address`, PINNED_REMEDY);
    value!.found.budget.spend("values", read?.length ?? 0, value!.path);
    return read ?? [];
  });

const priority = (value: Value | undefined): number => {
  const written = text(value);
  if (value === undefined || written === "") return 0;
  if (/^[+-]?\d+$/.test(written)) return Number(written);
  addIssue(
    value,
    `"${written}" is not a whole number`,
    "The network with the highest number provides the default route",
  );
  return 0;
};

const configOf = (mapping: Value): NetworkAttachmentConfig => {
  const given = fields(mapping, ATTACHMENT);
  const config = NetworkAttachmentConfig.fromPartial({
    aliases: texts(given.aliases),
    ipv4: pinned(given.ipv4_address),
    ipv6: pinned(given.ipv6_address),
    mac: text(given.mac_address),
    interfaceName: text(given.interface_name),
    gatewayPriority: priority(given.gw_priority),
  });
  for (const [key, value] of Object.entries(pairs(given.driver_opts)))
    if (!setEndpointOption(config, key, value))
      addIssue(missing(given.driver_opts!, key), "is not supported", OPTION_REMEDY);
  return config;
};

/**
 * Reads the attachments of a service. If the file specifies none, the service is attached to the stack's default
 * network.
 * @param short the name of the service in the file, which becomes an alias on each network
 * @param names the names of the networks in the cluster, by their keys in the file
 */
export const attachments = (
  networks: Value | undefined,
  short: string,
  names: ReadonlyMap<string, string>,
): Placed<NetworkAttachmentConfig>[] => {
  const attach = (
    name: string,
    at: Value | undefined,
    config: NetworkAttachmentConfig,
  ): Placed<NetworkAttachmentConfig> => {
    const target = names.get(name);
    if (target === undefined && at)
      addIssue(
        at,
        `network "${name}" is not defined in this file`,
        "Add it to networks, with external: true if it already exists",
      );
    return { item: { ...config, target: target ?? name, aliases: [...new Set([short, ...config.aliases])] }, at };
  };
  const blank = NetworkAttachmentConfig.fromPartial({});
  const written =
    networks?.node.kind === "mapping"
      ? entries(networks).map(([name, value]) => attach(name, value, configOf(value)))
      : items(networks).map((item) => attach(text(item), item, blank));
  return written.length === 0 ? [attach("default", undefined, blank)] : written;
};
