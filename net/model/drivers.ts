// The network drivers: one declaration each. Code that treats networks differently should ask for a property of the driver
// instead of its name, so that a new driver is a row here and a planner in `net/plan/drivers/`.

import {
  BRIDGE_PREFIX,
  bridgeName,
  cipher,
  ENCRYPTED,
  GATEWAY_MODES,
  HOST_ACCESS,
  IPVLAN_FLAGS,
  IPVLAN_MODES,
  ipv4,
  link,
  MACVLAN_MODES,
  MTU,
  mtu,
  oneOf,
  PARENT,
  REPLICATE,
  REPLICATIONS,
  type Reader,
  VNI,
  vxlanId,
  yesOrNo,
} from "#net/model/option-values.ts";

export type DriverProperties = {
  /** Whether a container gets its own interface, uses the node's interfaces, or has none. */
  readonly interfaces: "own" | "node" | "none";
  /**
   * The network connects the containers of all nodes. It has a VNI, and the managers tell each node the endpoints on
   * others.
   */
  readonly spansNodes: boolean;
  /** Each node has a separate network with the same subnet, so an address is valid on its own node only. */
  readonly isPerNode: boolean;
  readonly hasSubnets: boolean;
  readonly hasVirtualIps: boolean;
  /** Each container has its own MAC address. Otherwise all have that of their parent interface. */
  readonly hasOwnMac: boolean;
  /** Containers are on the network of an interface of their node (`--opt parent=eth0`). */
  readonly needsParent: boolean;
  /** The LAN's DHCP servers and routers can give the containers their addresses (`--ipam-driver dhcp`). */
  readonly takesLanAddresses: boolean;
  /** Ports published in mode `host` reach the container over this network. Otherwise the ingress network is used. */
  readonly takesHostPorts: boolean;
  /**
   * The kernel feature that a node needs, by its name in `net/kernel/capabilities.ts`. "": none besides what every node
   * has.
   */
  readonly kernelFeature: "" | "vxlan" | "macvlan" | "ipvlan";
  /**
   * Readers of the options that `network create --opt` takes. undefined: users can't create networks of this driver.
   */
  readonly options: Readonly<Record<string, Reader>> | undefined;
};

/** The properties of a network without interfaces. Other drivers override what differs. */
const NOTHING = {
  spansNodes: false,
  isPerNode: false,
  hasSubnets: false,
  hasVirtualIps: false,
  hasOwnMac: false,
  needsParent: false,
  takesLanAddresses: false,
  takesHostPorts: false,
  kernelFeature: "",
  options: undefined,
} as const;

/** The common properties of drivers that need a parent interface. */
const ON_PARENT = {
  ...NOTHING,
  interfaces: "own",
  hasSubnets: true,
  needsParent: true,
  takesLanAddresses: true,
} as const;

export const DRIVERS = {
  none: { ...NOTHING, interfaces: "none" },
  host: { ...NOTHING, interfaces: "node" },
  bridge: {
    ...NOTHING,
    interfaces: "own",
    isPerNode: true,
    hasSubnets: true,
    hasOwnMac: true,
    takesHostPorts: true,
    options: {
      [`${BRIDGE_PREFIX}name`]: bridgeName,
      [`${BRIDGE_PREFIX}enable_icc`]: yesOrNo,
      [`${BRIDGE_PREFIX}enable_ip_masquerade`]: yesOrNo,
      [`${BRIDGE_PREFIX}host_binding_ipv4`]: ipv4,
      [`${BRIDGE_PREFIX}gateway_mode_ipv4`]: oneOf(GATEWAY_MODES),
      [`${BRIDGE_PREFIX}gateway_mode_ipv6`]: oneOf(GATEWAY_MODES),
      [MTU]: mtu,
    },
  },
  overlay: {
    ...NOTHING,
    interfaces: "own",
    spansNodes: true,
    hasSubnets: true,
    hasVirtualIps: true,
    hasOwnMac: true,
    kernelFeature: "vxlan",
    options: { [MTU]: mtu, [VNI]: vxlanId, [REPLICATE]: oneOf(REPLICATIONS), [ENCRYPTED]: cipher },
  },
  macvlan: {
    ...ON_PARENT,
    hasOwnMac: true,
    kernelFeature: "macvlan",
    options: { [PARENT]: link, macvlan_mode: oneOf(MACVLAN_MODES), [HOST_ACCESS]: yesOrNo, [MTU]: mtu },
  },
  ipvlan: {
    ...ON_PARENT,
    kernelFeature: "ipvlan",
    options: { [PARENT]: link, ipvlan_mode: oneOf(IPVLAN_MODES), ipvlan_flag: oneOf(IPVLAN_FLAGS), [MTU]: mtu },
  },
} as const satisfies Readonly<Record<string, DriverProperties>>;

export type Driver = keyof typeof DRIVERS;

export const isDriver = (name: string): name is Driver => Object.hasOwn(DRIVERS, name);

const UNKNOWN: DriverProperties = DRIVERS.none;

/**
 * The properties of a driver.
 *
 * @param name the driver in a network's spec. For a template without a driver ("") and for unknown drivers, the result
 *   is that of `none`.
 */
export const driverProperties = (name: string | undefined): DriverProperties =>
  name !== undefined && isDriver(name) ? DRIVERS[name] : UNKNOWN;

/** The drivers that users can create networks with. The networks `none` and `host` exist in every cluster. */
export const CREATABLE_DRIVERS: readonly string[] = (Object.keys(DRIVERS) as Driver[]).filter(
  (name) => DRIVERS[name].options !== undefined,
);
