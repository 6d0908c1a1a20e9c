// Determines the address that a node advertises to the others, and the address on which its manager listens.
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import { fieldError } from "#base/errors.ts";
import { MANAGER_PORT } from "#base/manager-port.ts";
import { withPort } from "#base/text/host-port.ts";
import { specialUse } from "#net/ipam/special-use.ts";
import { isOurHostName } from "#net/model/ifname.ts";
import type { Addresses } from "#node-agent/cluster/membership/state/node-state.ts";

/** Returns an IPv6 address in the form that the system uses: "2001:DB8:0::1" becomes "2001:db8::1". */
const canonical = (host: string): string =>
  isIP(host) === 6 ? (URL.parse(`http://[${host}]`)?.hostname.slice(1, -1) ?? host) : host;

const split = (text: string, defaultPort = MANAGER_PORT): { host: string; port: number } => {
  if (isIP(text)) return { host: canonical(text), port: defaultPort };
  const match = /^(?:\[([^\]]+)\]|([^:]+))(?::(\d+))?$/.exec(text);
  if (!match) return { host: text, port: defaultPort };
  return { host: canonical(match[1] ?? match[2]!), port: match[3] === undefined ? defaultPort : Number(match[3]) };
};

/** Returns the host of "host:port", without brackets. */
export const hostOf = (address: string): string => address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");

/** Normalizes a manager's address from user input. Adds the default port if it has none. */
export const managerAddress = (given: string): string => {
  const { host, port } = split(given);
  return withPort(host, port);
};

/**
 * Returns the addresses of this host that other hosts may reach, by interface. Excludes links of container networks.
 */
export const hostAddresses = (interfaces = networkInterfaces()): Map<string, string[]> => {
  const found = new Map<string, string[]>();
  for (const [name, infos] of Object.entries(interfaces)) {
    if (isOurHostName(name)) continue;
    for (const info of infos ?? [])
      if (!info.internal && !info.address.startsWith("fe80:"))
        found.set(name, [...(found.get(name) ?? []), info.address]);
  }
  return found;
};

type HostAddresses = ReadonlyMap<string, readonly string[]>;

/** Reads an address or an interface, with or without ":port". Throws `invalid`. */
const readAddress = (field: string, given: string, own: HostAddresses, defaultPort: number) => {
  const { host, port } = split(given, defaultPort);
  if (!(port > 0 && port < 65536)) throw fieldError("invalid", field, `${port} is not a port`, "Use 1 to 65535");
  const ofInterface = own.get(host);
  if (ofInterface) return { host: ofInterface[0]!, port };
  if (isIP(host)) return { host, port };
  throw fieldError(
    "invalid",
    field,
    `${host} is neither an address nor an interface of this host`,
    `Use one of these interfaces: ${[...own.keys()].join(", ") || "none"}`,
  );
};

const ALL_ADDRESSES = ["0.0.0.0", "::"];

/**
 * Returns where a manager listens. Throws `invalid` if the address does not belong to this host.
 * @param given an address or an interface, with or without a port; empty for the advertised one. The default is not the
 * wildcard address: containers are only blocked from the advertised addresses of managers
 * (net/plan/nat/masquerade.ts), and could reach the managers of other nodes at any other address.
 */
export const listenAddress = (
  given: string,
  advertised: { readonly host: string; readonly port: number },
  own: HostAddresses,
): string => {
  if (given === "") return withPort(advertised.host, advertised.port);
  const field = "listen-addr";
  const { host, port } = readAddress(field, given, own, advertised.port);
  const possible = [...own.values()].flat();
  if (possible.includes(host) || ALL_ADDRESSES.includes(host)) return withPort(host, port);
  throw fieldError("invalid", field, `${host} is not an address of this host`, `Use one of ${possible.join(", ")}`);
};

export type AdvertisedAddress = {
  readonly host: string;
  readonly port: number;
  /** The address of this host that NAT translates to `host`. Absent without NAT. */
  readonly translated?: string;
};

/**
 * Returns the address to advertise. Throws `invalid` if none is given and the host has several, or if it does not belong
 * to this host. It may belong to a NAT gateway if the user names the host's own address too.
 * @param given an address or an interface, with or without ":port", or empty
 * @param own addresses of the host, by interface
 * @param listen where the manager shall listen, with or without ":port", or empty
 * @param defaultPort by default the one on which the manager listens: NAT gateways must not change it
 */
export const advertiseAddress = (
  given: string,
  own: HostAddresses,
  listen: string,
  defaultPort = split(listen).port,
): AdvertisedAddress => {
  const all = [...own.values()].flat();
  const field = "advertise-addr";
  if (given === "") {
    const ipv4 = all.filter((address) => isIP(address) === 4);
    const [only, ...others] = ipv4.length > 0 ? ipv4 : all;
    if (only === undefined)
      throw fieldError("invalid", field, "this host has no address except loopback", "Configure an interface first");
    if (others.length > 0)
      throw fieldError(
        "invalid",
        field,
        `this host has several addresses (${[only, ...others].join(", ")})`,
        "Choose one with --advertise-addr",
      );
    return { host: only, port: defaultPort };
  }
  const { host, port } = readAddress(field, given, own, defaultPort);
  if (all.includes(host)) return { host, port };
  const use = specialUse(host);
  if (use !== undefined)
    throw fieldError(
      "invalid",
      field,
      `${host} is ${use}, so other nodes can't reach this one there`,
      "Use another one",
    );
  const listenHost = split(listen).host;
  const translated = own.get(listenHost)?.[0] ?? listenHost;
  if (all.includes(translated) && isIP(translated) === isIP(host)) return { host, port, translated };
  throw fieldError(
    "invalid",
    field,
    `${host} is not an address of this host`,
    `Use one of ${all.join(", ") || "its interfaces' addresses"}. ` +
      `If NAT translates ${host} to one of them, use that one as --listen-addr`,
  );
};

/** Returns the host's own address behind NAT. It may have got another one since it was `before`, for example by DHCP. */
const presentAddress = (before: string, own: HostAddresses): string => {
  const all = [...own.values()].flat();
  if (before === "" || all.includes(before)) return before;
  const [only = "", ...others] = all.filter((address) => isIP(address) === isIP(before));
  if (others.length === 0) return only;
  throw fieldError(
    "invalid",
    "advertise-addr",
    `NAT translated it to ${before}. This host has several other addresses now (${[only, ...others].join(", ")})`,
    "Leave the cluster, and join again with --listen-addr",
  );
};

/**
 * Changes the advertised address to `given`, and follows a change of the host's own address behind NAT. The manager's
 * listen address changes too, unless the user has chosen another one.
 */
export const withAdvertiseAddress = (before: Addresses, given: string, own: HostAddresses): Addresses => {
  const listen = presentAddress(before.translated ?? "", own);
  const { host, port, translated } = advertiseAddress(given, own, listen, split(before.advertise).port);
  const advertise = withPort(host, port);
  if (advertise === before.advertise && translated === before.translated) return before;
  const isListenDefault = before.listen === before.advertise || hostOf(before.listen) === before.translated;
  const former = split(before.listen);
  const isAtFormerHost = former.host === hostOf(before.advertise);
  const chosenListen = isAtFormerHost ? withPort(translated ?? host, former.port) : before.listen;
  return {
    ...before,
    advertise,
    translated,
    listen: isListenDefault ? withPort(translated ?? host, port) : chosenListen,
    managers: before.managers.map((address) => (address === before.advertise ? advertise : address)),
  };
};
