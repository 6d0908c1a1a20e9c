// Validates the desired networking before planning. It contains values that come from other nodes, and one wrong value
// that made the planner fail would leave the whole host without networking. An invalid item is therefore left out and
// reported, and everything else is planned as if the item had never existed.

import { attempt } from "#base/attempt.ts";
import { canonicalAddress, contains, familyOf, splitPrefix } from "#net/model/cidr.ts";
import { canonicalOptions } from "#net/model/driver-options.ts";
import { driverProperties, isDriver } from "#net/model/drivers.ts";
import { CIPHER_NAMES, CIPHERS, type Cipher, FIRST_SPI, SALT_BYTES } from "#net/model/encryption.ts";
import type {
  Attachment,
  EncryptedPeer,
  EspKey,
  HostNetwork,
  HostNetworks,
  LanRoute,
  LanSettings,
  LocalContainer,
  ManagerAddress,
  MeshMember,
  PublishedPort,
  Relay,
  RemoteEndpoint,
  RestrictedPort,
  Shortcut,
  VirtualService,
} from "#net/model/host-networks.ts";
import { isContainerNs, isLinkName } from "#net/model/ifname.ts";
import { BRIDGE_PREFIX, LAST_VNI } from "#net/model/option-values.ts";
import { BANDWIDTH_BITS } from "#net/model/token-bucket.ts";

export type InvalidItem = {
  readonly kind:
    | "manager"
    | "network"
    | "node"
    | "endpoint"
    | "service"
    | "backend"
    | "attachment"
    | "container"
    | "port"
    | "route";
  /** Identifies the item for a person, such as "10.1.0.9 on app". */
  readonly object: string;
  /** The name of the network that it belongs to. */
  readonly network?: string;
  readonly field: string;
  readonly expected: string;
  /** At most 100 characters. */
  readonly found: string;
  /** The task of this node that can't be connected because of it; "" for none. */
  readonly taskId: string;
};

/** @return `endpoint 10.1.0.9 on app: vtep is "drop", expected an IPv4 address of another node` */
export const describeInvalid = ({ kind, object, field, expected, found }: InvalidItem): string =>
  `${kind} ${object}: ${field} is ${JSON.stringify(found)}, expected ${expected}`;

type Rule = { readonly expected: string; readonly accepts: (value: never, item: never) => boolean };
/** A rule for each field that the planner uses. Fields without a rule may have any value of their type. */
type Rules<T> = {
  readonly [K in keyof T]?: { readonly expected: string; readonly accepts: (value: T[K], item: T) => boolean };
};

const OCTET = "(?:25[0-5]|2[0-4]\\d|1\\d\\d|[1-9]?\\d)";
const IPV4 = new RegExp(`^${OCTET}(?:\\.${OCTET}){3}$`);

const succeeds = (check: () => boolean): boolean => attempt(check) ?? false;

/**
 * An address in canonical form. The kernel reports no other form, so with another one the planner would never see the
 * state as reached.
 */
const isAddress = (text: string): boolean =>
  IPV4.test(text) || (text.includes(":") && succeeds(() => canonicalAddress(text) === text));
/** An address that a single interface can have and that others can send to. */
const isUnicast = (text: string): boolean =>
  isAddress(text) && !(familyOf(text) === 4 ? /^(0|127|22[4-9]|2[3-5]\d)\./ : /^(::1?$|ff|fe[89ab])/).test(text);
const isPort = (port: number): boolean => Number.isInteger(port) && port > 0 && port < 65_536;

/** Destinations may be networks and "0.0.0.0/0", which no host can have as its address. */
const isDestination = (text: string): boolean => succeeds(() => isAddress(splitPrefix(text).address));

const isPrefix = (text: string): boolean => succeeds(() => isUnicast(splitPrefix(text).address));

const address = (family: 4 | 6) => ({
  expected: `an IPv${family} address`,
  accepts: (text: string) => text === "" || (isUnicast(text) && familyOf(text) === family),
});
const prefix = (family: 4 | 6) => ({
  expected: `an IPv${family} address with its prefix length`,
  accepts: (text: string) => text === "" || (isPrefix(text) && familyOf(text) === family),
});
const MAC = {
  expected: "a unicast MAC address",
  accepts: (text: string) => /^[\da-f][02468ace](:[\da-f]{2}){5}$/.test(text) && text !== "00:00:00:00:00:00",
};
const PORT = { expected: "1 to 65535", accepts: isPort };
const LINK = { expected: "an interface name", accepts: isLinkName };

const ADDRESSES = { ipv4: address(4), ipv6: address(6) } as const;

/** The VTEP of another node. All VTEPs have the same address family. */
const vtepBeside = (own: string) => ({
  expected: `an IPv${familyOf(own)} address of another node`,
  accepts: (text: string) => isUnicast(text) && familyOf(text) === familyOf(own) && text !== own,
});

const MANAGER: Rules<ManagerAddress> = {
  address: { expected: "an IP address", accepts: (text) => succeeds(() => canonicalAddress(text) !== "") },
  port: PORT,
};
const PUBLISHED: Rules<PublishedPort> = {
  protocol: { expected: "tcp, udp or sctp", accepts: (text) => ["tcp", "udp", "sctp"].includes(text) },
  port: PORT,
  target: PORT,
  hostIp: { expected: "an IP address", accepts: (text) => text === "" || isAddress(text) },
  publicClients: { expected: "prefixes", accepts: (prefixes = []) => prefixes.every(isDestination) },
};
const ONE_FAMILY = {
  expected: "IP addresses of one family",
  accepts: (texts: readonly string[], { addresses: [first] }: Pick<Shortcut, "addresses">) =>
    first !== undefined && texts.every((text) => isAddress(text) && familyOf(text) === familyOf(first)),
};
const SHORTCUT: Rules<Shortcut> = { port: PORT, target: PORT, addresses: ONE_FAMILY, backends: ONE_FAMILY };
const RESTRICTED_PORT: Rules<RestrictedPort> = {
  port: PORT,
  addresses: ONE_FAMILY,
  hostIp: { expected: "the port's address", accepts: (text, { addresses }) => text === "" || text === addresses[0] },
};
const RELAY: Rules<Relay> = {
  via: { ...ONE_FAMILY, accepts: (via, { address }) => ONE_FAMILY.accepts([via, address], { addresses: [address] }) },
};
const BANDWIDTH = {
  expected: "a rate in bits per second",
  accepts: (bits = 0) => bits === 0 || (bits >= BANDWIDTH_BITS.least && bits <= BANDWIDTH_BITS.most),
};
const CONTAINER: Rules<LocalContainer> = {
  netns: {
    expected: "the name of a container's namespace",
    accepts: (text) => text === "" || (isContainerNs(text) && /^[\w-]+$/.test(text)),
  },
  ingressBits: BANDWIDTH,
  egressBits: BANDWIDTH,
  formerEncryptedSubnets: { expected: "prefixes", accepts: (subnets = []) => subnets.every(isPrefix) },
};
const LAN_ROUTE: Rules<LanRoute> = {
  destination: { expected: "a prefix", accepts: isDestination },
  via: { expected: "the address of a router", accepts: (text) => text === "" || isUnicast(text) },
};
const LAN = {
  expected: "an MTU and addresses",
  accepts: (lan: LanSettings | undefined) =>
    lan === undefined ||
    succeeds(
      () =>
        Array.isArray(lan.routes) && Number.isInteger(lan.mtuBytes) && lan.mtuBytes >= 0 && lan.lost.every(isPrefix),
    ),
};
const isKeyOf =
  (cipher: Cipher) =>
  ({ spi, keyAndSalt }: EspKey): boolean =>
    spi >= FIRST_SPI && spi < 2 ** 32 && keyAndSalt.length === CIPHERS[cipher].keyBytes + SALT_BYTES;
const ENCRYPTED: Rules<EncryptedPeer> = {
  cipher: { expected: "a known cipher", accepts: (text) => CIPHER_NAMES.includes(text) },
  inbound: { expected: "keys of the cipher", accepts: (keys, { cipher }) => keys.every(isKeyOf(cipher)) },
  outbound: {
    expected: "a key of the cipher",
    accepts: (key, { cipher }) => key === undefined || isKeyOf(cipher)(key),
  },
};
const SYSCTL = /^net([./][\w-]+)+$/;

type Networks = ReadonlyMap<string, HostNetwork>;

const macOn = (networks: Networks) => ({
  expected: MAC.expected,
  accepts: (text: string, { networkId }: { readonly networkId: string }) =>
    text === "" ? !driverProperties(networks.get(networkId)?.driver).hasOwnMac : MAC.accepts(text),
});

const attachmentRules = (networks: Networks): Rules<Attachment> => ({
  networkId: { expected: "a network that is valid on this node", accepts: (id) => networks.has(id) },
  // Rulesets contain the name.
  ifname: { ...LINK, accepts: (text) => isLinkName(text) && /^[\w.-]+$/.test(text) },
  ipv4: prefix(4),
  ipv6: prefix(6),
  linkLocal: {
    expected: "link-local IPv4 addresses with their prefix length",
    accepts: (prefixes = []) => prefixes.every((text) => text.startsWith("169.254.") && isPrefix(text)),
  },
  mac: macOn(networks),
  lan: LAN,
  sysctls: {
    expected: "settings of a network namespace",
    accepts: (sysctls) => Object.keys(sysctls).every((key) => SYSCTL.test(key)),
  },
});

const NETWORK: Rules<HostNetwork> = {
  driver: {
    expected: "a known driver",
    accepts: isDriver,
  },
  vni: {
    expected: `0 to ${LAST_VNI}`,
    accepts: (vni) => Number.isInteger(vni) && vni >= 0 && vni <= LAST_VNI,
  },
  parent: { ...LINK, accepts: (text) => text === "" || isLinkName(text) },
  subnets: {
    expected: "prefixes with a gateway inside",
    accepts: (subnets) =>
      subnets.every(
        ({ subnet, gateway }) =>
          isPrefix(subnet) && (gateway === "" || (isUnicast(gateway) && contains(subnet, gateway))),
      ),
  },
};

/** Reports wrong options, but not missing ones: a parent can be given in other ways. A bridge with a wrong name gets the default one. */
const optionsOf = (driver: string): Rules<HostNetwork> => ({
  options: {
    expected: `options of driver ${driver}`,
    accepts: (options) =>
      canonicalOptions(driver, options).issues.every(
        ({ option }) => !(option in options) || option === `${BRIDGE_PREFIX}name`,
      ),
  },
});

const memberRules = (subnets: HostNetwork["subnets"]): Rules<MeshMember> => {
  const inside = (rule: typeof ADDRESSES.ipv4) => ({
    expected: `${rule.expected} of the network`,
    accepts: (text: string) =>
      rule.accepts(text) && (text === "" || subnets.some(({ subnet }) => contains(subnet, text))),
  });
  return { ipv4: inside(ADDRESSES.ipv4), ipv6: inside(ADDRESSES.ipv6), mac: MAC };
};

type Named<T> = (item: T) => Pick<InvalidItem, "kind" | "object" | "network"> & { readonly taskId?: string };

const portNamed: Named<Pick<PublishedPort, "port" | "protocol">> = ({ port, protocol }) => ({
  kind: "port",
  object: `${port}/${protocol}`,
});

/** Splits the desired state into a valid one that can be planned, and the items that had to be left out. */
export const withoutInvalid = (
  desired: HostNetworks,
): { readonly valid: HostNetworks; readonly invalid: readonly InvalidItem[] } => {
  const invalid: InvalidItem[] = [];

  const isValid = <T extends object>(item: T, rules: Rules<T>, named: Named<T>): boolean => {
    for (const [field, { expected, accepts }] of Object.entries(rules) as [keyof T & string, Rule][]) {
      const value = item[field];
      if (accepts(value as never, item as never)) continue;
      const isSecret = field === "inbound" || field === "outbound";
      const found = isSecret ? "" : (typeof value === "string" ? value : JSON.stringify(value)).slice(0, 100);
      invalid.push({ taskId: "", ...named(item), field, expected, found });
      return false;
    }
    return true;
  };
  const validOf = <T extends object>(items: readonly T[], rules: Rules<T>, named: Named<T>): readonly T[] =>
    items.filter((item) => isValid(item, rules, named));

  const { node } = desired;
  const vtep = vtepBeside(node.vtep);
  const ownVtep = { expected: "the address of this node", accepts: (text: string) => text === node.vtep };
  const addressOf = ({ ipv4, ipv6 }: { readonly ipv4: string; readonly ipv6: string }): string => ipv4 || ipv6;

  const serviceOn = (network: HostNetwork, service: VirtualService): VirtualService => ({
    ...service,
    backends: validOf(service.backends, ADDRESSES, (backend) => ({
      kind: "backend",
      object: `${addressOf(backend)} of service ${service.id} on ${network.name}`,
      network: network.name,
    })),
  });

  const networks = new Map<string, HostNetwork>();
  for (const network of desired.networks) {
    const { mesh, subnets, name, proxies, groups } = network;
    const named = () => ({ kind: "network", object: name, network: name }) as const;
    if (!isValid(network, NETWORK, named) || !isValid(network, optionsOf(network.driver), named)) continue;
    const member = memberRules(subnets);
    if (
      mesh !== undefined &&
      !isValid(mesh.self, { ...member, vtep: ownVtep }, () => ({
        kind: "network",
        object: `own address on ${name}`,
        network: name,
      }))
    )
      continue;
    const services = validOf(network.services, ADDRESSES, ({ id }) => ({
      kind: "service",
      object: `${id} on ${name}`,
      network: name,
    }));
    const others =
      mesh &&
      validOf(mesh.others, { ...member, vtep }, (other) => ({
        kind: "node",
        object: `${addressOf(other)} on ${name}`,
        network: name,
      }));
    networks.set(network.id, {
      ...network,
      services: services.map((service) => serviceOn(network, service)),
      ...(mesh && others && { mesh: { self: mesh.self, others } }),
      // The endpoints with these addresses are reported.
      ...(proxies && { proxies: proxies.filter(isUnicast) }),
      ...(groups && {
        groups: Object.fromEntries(Object.entries(groups).map(([id, all]) => [id, all.filter(isUnicast)])),
      }),
    });
  }

  /** One wrong route of a DHCP server must not cost the container its network. */
  const withValidRoutes = (attached: Attachment): Attachment => {
    const { lan, ifname } = attached;
    if (lan === undefined) return attached;
    const routes = validOf(lan.routes, LAN_ROUTE, ({ destination }) => ({
      kind: "route",
      object: `${destination} on ${ifname}`,
    }));
    return { ...attached, lan: { ...lan, routes } };
  };

  const attachment = attachmentRules(networks);
  const containers = validOf(desired.containers, CONTAINER, ({ taskId }) => ({
    kind: "container",
    object: `task ${taskId}`,
    taskId,
  })).map((container) => ({
    ...container,
    attachments: validOf(container.attachments, attachment, ({ ifname }) => ({
      kind: "attachment",
      object: `${ifname} of task ${container.taskId}`,
      taskId: container.taskId,
    })).map(withValidRoutes),
  }));

  const remotes = validOf(
    // Endpoints on a network that was left out are dropped without a report of their own.
    desired.remotes.filter(({ networkId }) => networks.has(networkId)),
    { ...ADDRESSES, mac: macOn(networks), vtep } satisfies Rules<RemoteEndpoint>,
    (remote) => ({
      kind: "endpoint",
      object: `${addressOf(remote)} on ${networks.get(remote.networkId)!.name}`,
      network: networks.get(remote.networkId)!.name,
    }),
  );

  const published = validOf(desired.published, PUBLISHED, portNamed).map((port) => ({
    ...port,
    backends: validOf(port.backends, ADDRESSES, (backend) => ({
      kind: "backend",
      object: `${addressOf(backend)} of port ${port.port}/${port.protocol}`,
    })),
  }));

  const encrypted =
    desired.encrypted &&
    validOf(desired.encrypted, { ...ENCRYPTED, vtep }, (peer) => ({
      kind: "node",
      object: `${peer.vtep} on encrypted networks`,
    }));
  const shortcuts = desired.shortcuts?.map(({ taskIds, ports }) => ({
    taskIds,
    ports: validOf(ports, SHORTCUT, portNamed),
  }));
  const restricted = desired.restricted && {
    ...desired.restricted,
    ports: validOf(desired.restricted.ports, RESTRICTED_PORT, portNamed),
    relays: validOf(desired.restricted.relays, RELAY, ({ address }) => ({ kind: "node", object: address })),
  };
  const managers = validOf(node.managers, MANAGER, (manager) => ({ kind: "manager", object: manager.address }));
  return {
    valid: {
      node: {
        ...node,
        managers,
        ...(node.vxlanSenders && { vxlanSenders: node.vxlanSenders.filter(isAddress) }),
        ...(node.otherVteps && { otherVteps: node.otherVteps.filter(isAddress) }),
      },
      networks: [...networks.values()],
      containers,
      remotes,
      published,
      ...(desired.nodeAddresses && {
        nodeAddresses: desired.nodeAddresses.filter((text) => succeeds(() => canonicalAddress(text) !== "")),
      }),
      ...(encrypted && { encrypted }),
      ...(shortcuts && { shortcuts }),
      ...(restricted && { restricted }),
      ...(desired.metadata && { metadata: desired.metadata }),
    },
    invalid,
  };
};
