import { type Issue, throwIfInvalid } from "#base/errors.ts";
import { NetworkAttachmentConfig } from "#proto/gen/types.ts";
import { parseLinks } from "#specs/container/links.ts";
import { OPTION_REMEDY, setEndpointOption } from "#specs/network/attachment-text.ts";
import { splitPair } from "#specs/quantities.ts";
import type { Verb } from "#tsctl/cli.ts";
import { allowOpeningOption, type OpeningFlag } from "#tsctl/flags/allow-opening.ts";
import { warn } from "#tsctl/output/control-characters.ts";
import { collect } from "#tsctl/output/list.ts";

type Flags = OpeningFlag & {
  readonly ip?: string;
  readonly ip6?: string;
  readonly alias: readonly string[];
  readonly link: readonly string[];
  readonly linkLocalIp: readonly string[];
  readonly macAddress?: string;
  readonly interface?: string;
  readonly gwPriority?: string;
  readonly driverOpt: readonly string[];
};

const attachment = (flags: Flags): NetworkAttachmentConfig => {
  const issues: Issue[] = [];
  const config = NetworkAttachmentConfig.fromPartial({
    ipv4: flags.ip === undefined ? [] : [flags.ip],
    ipv6: flags.ip6 === undefined ? [] : [flags.ip6],
    aliases: [...flags.alias],
    links: parseLinks(flags.link),
    linkLocal: [...flags.linkLocalIp],
    mac: flags.macAddress ?? "",
    interfaceName: flags.interface ?? "",
  });
  const priority = flags.gwPriority ?? "0";
  if (/^[+-]?\d+$/.test(priority)) config.gatewayPriority = Number(priority);
  else
    issues.push({
      field: "--gw-priority",
      reason: `"${priority}" is not a whole number`,
      remedy: "The network with the highest number provides the default route",
    });
  for (const written of flags.driverOpt) {
    const [key, value] = splitPair(written);
    if (!setEndpointOption(config, key, value))
      issues.push({ field: "--driver-opt", reason: `there is no option ${key}`, remedy: OPTION_REMEDY });
  }
  throwIfInvalid("The command", issues);
  return config;
};

export const networkConnect: Verb = (noun, cli) =>
  noun
    .command("connect")
    .description("Connect a running container or task to a network")
    .argument("<network>", "name, id or unique prefix of an id")
    .argument("<container>", 'name such as "web.1", id or unique prefix of an id')
    .option("--ip <address>", "IPv4 address")
    .option("--ip6 <address>", "IPv6 address")
    .option("--alias <name>", "add a DNS name on this network (repeatable)", collect, [])
    .option("--link <container>", "reach another container under an alias: NAME:ALIAS (repeatable)", collect, [])
    .option("--link-local-ip <address>", "add an address in 169.254.0.0/16 (repeatable)", collect, [])
    .option("--mac-address <mac>", "MAC address of the interface")
    .option("--interface <name>", "name of the interface (default: the first free name of eth0, eth1, …)")
    .option("--gw-priority <n>", "priority for the default route; the network with the highest wins (default: 0)")
    .option("--driver-opt <key=value>", "set an option of the connection (repeatable)", collect, [])
    .addOption(allowOpeningOption())
    .action(async (network: string, task: string, flags: Flags) => {
      const config = attachment(flags);
      const { warnings } = await (await cli.control()).connectNetwork({
        network,
        task,
        config,
        allowOpening: flags.allowOpening,
      });
      warn(cli, ...warnings);
    });
