// Options of networks (`--opt`). Managers validate them with `canonicalOptions` and store the result. The typed
// functions below read the stored options.

import { ownValue } from "#base/own-value.ts";
import { driverProperties } from "#net/model/drivers.ts";
import { CIPHER_NAMES, type Cipher } from "#net/model/encryption.ts";
import { isNameForRules, isOurHostName } from "#net/model/ifname.ts";
import {
  BRIDGE_PREFIX,
  ENCRYPTED,
  GATEWAY_MODES,
  type GatewayMode,
  HOST_ACCESS,
  IPVLAN_FLAGS,
  IPVLAN_MODES,
  type IpvlanFlag,
  type IpvlanMode,
  link,
  MACVLAN_MODES,
  type MacvlanMode,
  MTU,
  PARENT,
  REPLICATE,
  REPLICATIONS,
  type Replication,
  VNI,
} from "#net/model/option-values.ts";

export type Options = Readonly<Record<string, string>>;
export type OptionIssue = { readonly option: string; readonly reason: string; readonly remedy: string };

/** Other names of options. */
export const SHORT_OPTIONS: Readonly<Record<string, string>> = {
  mtu: MTU,
  vxlanid: VNI,
  "bridge-name": `${BRIDGE_PREFIX}name`,
  icc: `${BRIDGE_PREFIX}enable_icc`,
  "ip-masquerade": `${BRIDGE_PREFIX}enable_ip_masquerade`,
  "host-binding-ipv4": `${BRIDGE_PREFIX}host_binding_ipv4`,
  "gateway-mode-ipv4": `${BRIDGE_PREFIX}gateway_mode_ipv4`,
  "gateway-mode-ipv6": `${BRIDGE_PREFIX}gateway_mode_ipv6`,
};

/** Docker's options that are refused with their own reason. */
const REFUSED: Readonly<Record<string, readonly [reason: string, remedy: string]>> = {
  "com.docker.network.enable_ipv4": ["this is no option of the driver", "Use --ipv4 or --no-ipv4"],
  "com.docker.network.enable_ipv6": ["this is no option of the driver", "Use --ipv6"],
  "com.docker.network.container_iface_prefix": [
    "interfaces are named by the attachment",
    "Use --network name=…,interface-name=… when you make a service",
  ],
  [`${BRIDGE_PREFIX}default_bridge`]: ["every cluster has its default bridge", "Use the network bridge"],
};

/** `parent@HOSTNAME` or `parent@LABEL:VALUE` */
const isNodeParent = (option: string): boolean => /^parent@[^\s@]+$/.test(option) && !/^parent@(:|.*:$)/.test(option);

/** Whether a driver has this option, or refuses it for a reason of its own. */
export const isKnownOption = (driver: string, option: string): boolean => {
  const readers = driverProperties(driver).options ?? {};
  const name = ownValue(SHORT_OPTIONS, option) ?? option;
  return (
    Object.hasOwn(readers, name) || Object.hasOwn(REFUSED, name) || (PARENT in readers && name.startsWith(`${PARENT}@`))
  );
};

/** The names of all options that a driver accepts for `--opt`. */
export const knownOptions = (driver: string): string[] => {
  const known = Object.keys(driverProperties(driver).options ?? {});
  return known.includes(PARENT) ? [...known, "parent@HOSTNAME", "parent@LABEL:VALUE"] : known;
};

/**
 * Converts options from the form that users write to the stored one, with canonical names and values. `issues` has
 * every problem, under the name that the user wrote.
 */
export const canonicalOptions = (
  driver: string,
  given: Options,
): { readonly options: Record<string, string>; readonly issues: readonly OptionIssue[] } => {
  const readers = driverProperties(driver).options ?? {};
  const options: Record<string, string> = {};
  const issues: OptionIssue[] = [];
  for (const [option, written] of Object.entries(given)) {
    const name = ownValue(SHORT_OPTIONS, option) ?? option;
    const reader = ownValue(readers, name) ?? (PARENT in readers && isNodeParent(name) ? link : undefined);
    const refusal = ownValue(REFUSED, name);
    if (refusal !== undefined) issues.push({ option, reason: refusal[0], remedy: refusal[1] });
    else if (reader === undefined)
      issues.push({
        option,
        reason: `driver ${driver} has no such option`,
        remedy: `Known are: ${knownOptions(driver).join(", ")}`,
      });
    else if (Object.hasOwn(options, name))
      issues.push({ option, reason: `it is ${name}, which is given already`, remedy: "Give it once" });
    else {
      const reading = reader(written);
      if ("value" in reading) options[name] = reading.value;
      else issues.push({ option, ...reading });
    }
  }
  if (PARENT in readers && issues.length === 0 && !namesParent(options))
    issues.push({
      option: PARENT,
      reason: `driver ${driver} needs the interface that its containers share`,
      remedy: "Give --opt parent=eth0, or parent@HOSTNAME=eth0 for single nodes",
    });
  return { options, issues };
};

/** Whether any node has a parent. Only a network of one node can be without: its containers then reach only each other. */
const namesParent = (options: Options): boolean => Object.keys(options).some((o) => o.split("@", 1)[0] === PARENT);

const mtuOf = (options: Options): number => Number(options[MTU] ?? 0);

export type BridgeOptions = {
  /** Name of the bridge; "": derived from the network's id. */
  readonly name: string;
  /** Whether containers on the network reach each other (inter-container connectivity). */
  readonly icc: boolean;
  /** Whether packets leave the host with the host's address. Applies in gateway mode `nat` only. */
  readonly masquerade: boolean;
  /** The default address of the host for published ports; "": every address. */
  readonly hostBindingIpv4: string;
  /** `routed`: addresses are not translated, and the surrounding network must have a route to the subnet. */
  readonly gatewayModeIpv4: GatewayMode;
  readonly gatewayModeIpv6: GatewayMode;
  /** 0: the default. */
  readonly mtuBytes: number;
};

/** Stored networks can have any name that the kernel accepts. */
const usableName = (stored = ""): string => (isNameForRules(stored) && !isOurHostName(stored) ? stored : "");

export const bridgeOptions = (options: Options): BridgeOptions => ({
  name: usableName(options[`${BRIDGE_PREFIX}name`]),
  icc: options[`${BRIDGE_PREFIX}enable_icc`] !== "false",
  masquerade: options[`${BRIDGE_PREFIX}enable_ip_masquerade`] !== "false",
  hostBindingIpv4: options[`${BRIDGE_PREFIX}host_binding_ipv4`] ?? "",
  gatewayModeIpv4: chosen(GATEWAY_MODES, options[`${BRIDGE_PREFIX}gateway_mode_ipv4`]),
  gatewayModeIpv6: chosen(GATEWAY_MODES, options[`${BRIDGE_PREFIX}gateway_mode_ipv6`]),
  mtuBytes: mtuOf(options),
});

export type OverlayOptions = {
  /** MTU of the containers' interfaces; 0: the largest that the paths to the peers allow. */
  readonly mtuBytes: number;
  /** The VNI that the user chose; 0: any free one. */
  readonly vni: number;
  /** Which multicast and broadcast frames the sender copies to every node of the network. */
  readonly replicate: Replication;
  /** undefined: packets between nodes are not encrypted. */
  readonly cipher: Cipher | undefined;
};

export const overlayOptions = (options: Options): OverlayOptions => ({
  mtuBytes: mtuOf(options),
  vni: Number(options[VNI] ?? 0),
  replicate: chosen(REPLICATIONS, options[REPLICATE]),
  cipher: CIPHER_NAMES.find((cipher) => cipher === options[ENCRYPTED]),
});

export type MacvlanOptions = {
  readonly mode: MacvlanMode;
  /** Whether the host reaches its own containers, which a macvlan alone does not allow. */
  readonly hostAccess: boolean;
  /** 0: the parent's. */
  readonly mtuBytes: number;
};

export const macvlanOptions = (options: Options): MacvlanOptions => ({
  mode: chosen(MACVLAN_MODES, options.macvlan_mode),
  hostAccess: options[HOST_ACCESS] === "true",
  mtuBytes: mtuOf(options),
});

export type IpvlanOptions = {
  /** In the modes l3 and l3s the parent routes, so a container's default route has no gateway. */
  readonly mode: IpvlanMode;
  readonly flag: IpvlanFlag;
  /** 0: the parent's. */
  readonly mtuBytes: number;
};

export const ipvlanOptions = (options: Options): IpvlanOptions => ({
  mode: chosen(IPVLAN_MODES, options.ipvlan_mode),
  flag: chosen(IPVLAN_FLAGS, options.ipvlan_flag),
  mtuBytes: mtuOf(options),
});

/** Whether the ipvlan mode is l3 or l3s: the parent routes, and containers have a default route without a gateway. */
export const isRoutedByParent = (options: Options): boolean => ipvlanOptions(options).mode !== "l2";

/**
 * Whether the options let the containers of a network connect to each other wherever its driver can. A network only has options
 * of its own driver, and those of the others have their defaults.
 */
export const connectsContainers = (options: Options): boolean =>
  bridgeOptions(options).icc &&
  macvlanOptions(options).mode === "bridge" &&
  ipvlanOptions(options).flag === "bridge" &&
  !isRoutedByParent(options);

/** Whether the options keep containers of other networks out, if the driver does. */
export const protectsContainers = (options: Options): boolean => {
  const { gatewayModeIpv4, gatewayModeIpv6 } = bridgeOptions(options);
  return gatewayModeIpv4 === "nat" && gatewayModeIpv6 === "nat";
};

/** The first of `known` is the default. */
const chosen = <T extends string>(known: readonly [T, ...T[]], value: string | undefined): T =>
  known.find((k) => k === value) ?? known[0];

/**
 * The parent interface on one node: the one for its hostname, else the one for a label of the node (the alphabetically
 * first option that matches), else the one for all nodes. Undefined when none matches: the network is unavailable on
 * that node. "" if the network has no parent at all.
 */
export const parentFor = (
  options: Options,
  node: { readonly hostname: string; readonly labels: Readonly<Record<string, string>> },
): string | undefined => {
  const own = options[`${PARENT}@${node.hostname}`];
  if (own !== undefined) return own;
  for (const option of Object.keys(options).sort()) {
    const label = /^parent@([^:]+):(.+)$/.exec(option);
    if (label !== null && Object.hasOwn(node.labels, label[1]!) && node.labels[label[1]!] === label[2])
      return options[option];
  }
  return namesParent(options) ? options[PARENT] : "";
};
