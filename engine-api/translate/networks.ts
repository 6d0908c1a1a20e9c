// Docker's networks: those of this node (scope "local"), and those of the cluster (scope "swarm").

import { containerName } from "#engine-api/translate/container/parts.ts";
import { type Fields, fieldsOf } from "#engine-api/translate/fields.ts";
import { ignoredOptions, optionsFromDocker } from "#engine-api/translate/network-options.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { bridgeName } from "#net/model/ifname.ts";
import { addressMac } from "#net/model/mac.ts";
import { VNI } from "#net/model/option-values.ts";
import type { NetworkView } from "#proto/gen/control.ts";
import {
  type Network,
  NetworkAttachmentConfig,
  NetworkSpec,
  type Node,
  type Subnet,
  type Task,
  TaskState,
} from "#proto/gen/types.ts";
import { containerId } from "#proto/model/container-id.ts";
import { dockerNetworkId, scopeOf } from "#proto/model/network.ts";
import { specName } from "#proto/model/object-names.ts";
import { parseLinks } from "#specs/container/links.ts";
import { setEndpointOption } from "#specs/network/attachment-text.ts";

const BRIDGE = "com.docker.network.bridge.";

/** Whether Docker's clients on this node see the network: it belongs to this node or to the cluster. */
export const isVisible = ({ spec, pendingDelete }: Network, nodeId: string): boolean =>
  !pendingDelete && (spec?.node === "" || spec?.node === nodeId);

const subnetToDocker = ({ subnet, range, gateway, reserved }: Subnet): object => ({
  Subnet: subnet,
  ...(range !== "" && { IPRange: range }),
  ...(gateway !== "" && { Gateway: gateway }),
  ...(Object.keys(reserved).length > 0 && { AuxiliaryAddresses: reserved }),
});

/** Docker shows the options of the default bridge, from which clients learn its name. */
const optionsOf = ({ id, spec, predefined }: Network): Record<string, string> =>
  predefined && spec?.driver === "bridge"
    ? {
        [`${BRIDGE}default_bridge`]: "true",
        [`${BRIDGE}enable_icc`]: "true",
        [`${BRIDGE}enable_ip_masquerade`]: "true",
        [`${BRIDGE}host_binding_ipv4`]: "0.0.0.0",
        [`${BRIDGE}name`]: bridgeName(id, specName(spec)),
        ...spec.options,
      }
    : (spec?.options ?? {});

/** Docker calls the driver of networks without interfaces "null". */
export const driverToDocker = (driver = ""): string => (driver === "none" || driver === "" ? "null" : driver);

/** A network as lists show it. */
export const networkToDocker = (network: Network) => {
  const { meta, subnets, vni } = network;
  const spec = network.spec ?? NetworkSpec.fromPartial({});
  const ignored = ignoredOptions(spec);
  return {
    Name: specName(spec),
    Id: dockerNetworkId(network),
    Created: new Date(meta?.createdAt ?? 0).toISOString(),
    Scope: scopeOf(network),
    Driver: driverToDocker(spec.driver),
    EnableIPv4: spec.ipv4,
    EnableIPv6: spec.ipv6,
    IPAM: {
      Driver: spec.ipamDriver || "default",
      Options: Object.keys(ignored.ipam).length > 0 ? ignored.ipam : null,
      Config: (spec.configOnly ? spec.ipam : subnets).map(subnetToDocker),
    },
    Internal: spec.internal,
    Attachable: spec.attachable,
    Ingress: spec.ingress,
    ConfigFrom: { Network: spec.configFrom },
    ConfigOnly: spec.configOnly,
    Containers: {},
    Options: { ...ignored.driver, ...optionsOf(network), ...(vni !== 0 && { [VNI]: String(vni) }) },
    Labels: spec.annotations?.labels ?? {},
  };
};

const isRunning = ({ status }: Task): boolean => status?.state === TaskState.TASK_RUNNING;

/** Containers by id, with their addresses on the network. */
export const containersOf = (tasks: readonly Task[], networkId: string): object =>
  Object.fromEntries(
    tasks.flatMap((task) =>
      task.attachments
        .filter((attachment) => attachment.networkId === networkId)
        .map(({ mac, ipv4, ipv6 }) => [
          containerId(task.id),
          {
            Name: containerName(task),
            EndpointID: containerId(task.id),
            MacAddress: mac,
            IPv4Address: ipv4,
            IPv6Address: ipv6,
          },
        ]),
    ),
  );

const withoutLength = (address: string): string => address.split("/", 1)[0]!;

/** The services on an overlay, as `docker network inspect --verbose` shows them. */
const servicesOf = ({ services, tasks }: NetworkView, networkId: string, nodes: ReadonlyMap<string, Node>): object =>
  Object.fromEntries(
    services.map((service) => [
      specName(service.spec),
      {
        VIP: service.vips.find((vip) => vip.networkId === networkId)?.ipv4 ?? "",
        Ports: service.ports.map(({ target, published }) => `Target: ${target}, Publish: ${published}`),
        LocalLBIndex: 0,
        Tasks: tasks
          .filter((task) => task.serviceId === service.id && isRunning(task))
          .map((task) => ({
            Name: task.name,
            EndpointID: containerId(task.id),
            EndpointIP: withoutLength(task.attachments.find((a) => a.networkId === networkId)?.ipv4 ?? ""),
            Info: { "Host IP": nodes.get(task.nodeId)?.status?.addr ?? "" },
          })),
      },
    ]),
  );

/**
 * The details of a network.
 * @param nodeId this node, whose containers are listed
 * @param nodes the nodes of the cluster, for overlays
 * @param isVerbose list the services of all nodes too
 */
export const networkDetails = (
  view: NetworkView,
  {
    nodeId,
    nodes,
    isVerbose,
  }: { readonly nodeId: string; readonly nodes: readonly Node[]; readonly isVerbose: boolean },
): object => {
  const network = view.network!;
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const running = view.tasks.filter(isRunning);
  const peers = [...new Set(running.map((task) => task.nodeId))].flatMap((id) => byId.get(id) ?? []);
  return {
    ...networkToDocker(network),
    Containers: containersOf(
      running.filter((task) => task.nodeId === nodeId),
      network.id,
    ),
    ...(scopeOf(network) === "swarm" && {
      Peers: peers.map((node) => ({ Name: node.id.slice(0, 12), IP: node.status?.addr ?? "" })),
    }),
    ...(isVerbose && { Services: servicesOf(view, network.id, byId) }),
  };
};

const subnetFromDocker = (config: Fields) => ({
  subnet: config.text("Subnet"),
  range: config.text("IPRange"),
  gateway: config.text("Gateway"),
  // The command line and the specification use different names.
  reserved: { ...config.map("AuxiliaryAddresses"), ...config.map("AuxAddress") },
});

/**
 * Reads the body of `POST /networks/create`.
 * @param nodeId this node, to which the network belongs unless it connects nodes
 */
export const networkFromDocker = (body: Record<string, unknown>, nodeId: string): NetworkSpec => {
  const fields = fieldsOf(body);
  const ipam = fields.object("IPAM");
  const configFrom = fields.object("ConfigFrom").text("Network");
  const configOnly = fields.flag("ConfigOnly");
  // Docker ignores the driver of a config-only network, and its command line sends "bridge" by default.
  const driver = configOnly ? "" : fields.text("Driver") || (configFrom === "" ? "bridge" : "");
  // Networks of the cluster can't be created from a config-only network of one node.
  const isForCluster = configOnly || driverProperties(driver).spansNodes || fields.text("Scope") === "swarm";
  const ipamDriver = ipam.text("Driver");
  return NetworkSpec.fromPartial({
    annotations: { name: fields.text("Name"), labels: fields.map("Labels") },
    driver: driver === "null" ? "none" : driver,
    ...optionsFromDocker(fields, driver),
    internal: fields.flag("Internal"),
    attachable: fields.flag("Attachable"),
    ingress: fields.flag("Ingress"),
    ipv4: configFrom === "" && (fields.optionalFlag("EnableIPv4") ?? true),
    // Docker accepts an IPv6 subnet without the flag.
    ipv6: fields.flag("EnableIPv6") || ipam.objects("Config").some((config) => config.text("Subnet").includes(":")),
    ipam: ipam
      .objects("Config")
      .map(subnetFromDocker)
      // docker-py sends an object without values for "any subnet".
      .filter(({ subnet, range, gateway }) => subnet !== "" || range !== "" || gateway !== ""),
    ipamDriver: ipamDriver === "default" ? "" : ipamDriver,
    configOnly,
    configFrom,
    node: isForCluster ? "" : nodeId,
  });
};

/**
 * Programs such as Portainer copy a container by sending what they have inspected. A MAC that follows from the inspected address was
 * not chosen by the user. The copy gets another address, and must not have the MAC of the original.
 */
const chosenMac = (settings: Fields): string => {
  const [mac, inspected] = [settings.text("MacAddress"), settings.text("IPAddress")];
  return mac === addressMac(inspected) ? "" : mac;
};

/**
 * Reads the `EndpointSettings` with which a container is connected to a network.
 * @param target id or name of the network
 */
export const attachmentFromDocker = (target: string, settings: Fields): NetworkAttachmentConfig => {
  const addresses = settings.object("IPAMConfig");
  const one = (name: string): string[] => [addresses.text(name)].filter((address) => address !== "");
  const config = NetworkAttachmentConfig.fromPartial({
    target,
    aliases: settings.texts("Aliases"),
    ipv4: one("IPv4Address"),
    ipv6: one("IPv6Address"),
    linkLocal: addresses.texts("LinkLocalIPs"),
    mac: chosenMac(settings),
    gatewayPriority: settings.integer("GwPriority"),
    links: parseLinks(settings.texts("Links")),
  });
  for (const [key, value] of Object.entries(settings.map("DriverOpts")))
    if (!setEndpointOption(config, key, value)) config.driverOpts[key] = value;
  return config;
};
