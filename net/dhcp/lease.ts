// The lease of an IPv4 address, as a server's answer describes it. Values that no host could use are ignored, as if the
// server had not sent them.
import { addressText } from "#net/codec/address.ts";
import { type DhcpReply, OPTION } from "#net/dhcp/message.ts";
import { contains, networkOf } from "#net/model/cidr.ts";
import type { LanRoute } from "#net/model/host-networks.ts";

/** Times are those of a monotonic clock, in ms. */
export type Lease = {
  /** With the prefix length, as in "192.0.2.7/24". */
  readonly address: string;
  readonly server: string;
  /** Where packets for the server go: its MAC, or that of a router before it. */
  readonly serverMac: string;
  readonly routes: readonly LanRoute[];
  /** 0: the server said nothing. */
  readonly mtuBytes: number;
  /** T1 of RFC 2131: from here on, the client asks its server for a longer lease. */
  readonly renewMs: number;
  /** T2: it asks any server. */
  readonly rebindMs: number;
  readonly endMs: number;
};

const MOST_ROUTES = 64;
/** The minimum of IPv4 (RFC 791). Misconfigured servers send less. */
const LEAST_MTU = 576;

const isHost = (address: string): boolean => !/^(0|127|22[4-9]|2[3-5]\d)\./.test(address);

const numberIn = (value: Uint8Array | undefined, bytes: 2 | 4): number | undefined => {
  if (value?.length !== bytes) return undefined;
  const view = new DataView(value.buffer, value.byteOffset, bytes);
  return bytes === 2 ? view.getUint16(0) : view.getUint32(0);
};

const addressIn = (value: Uint8Array | undefined): string | undefined => {
  const address = value !== undefined && value.length >= 4 ? addressText(value.subarray(0, 4)) : undefined;
  return address !== undefined && isHost(address) ? address : undefined;
};

/** The address of the server that sent a message. Every message of a server must have it. */
export const serverOf = ({ options }: DhcpReply): string | undefined => addressIn(options.get(OPTION.SERVER));

/** The length of a mask without gaps. Without a valid mask, that of the address's former class (RFC 950). */
const prefixLength = (mask: number | undefined, address: string): number => {
  const length = mask === undefined ? 0 : Math.clz32(~mask);
  if (length > 0 && (length === 32 || mask! << length === 0)) return length;
  const first = Number(address.split(".")[0]);
  if (first < 128) return 8;
  return first < 192 ? 16 : 24;
};

/** Each route has the length of its destination, the significant bytes of it, and a gateway (RFC 3442). */
const classlessRoutes = (value: Uint8Array): LanRoute[] => {
  const routes: LanRoute[] = [];
  for (let at = 0; at < value.length && routes.length < MOST_ROUTES;) {
    const length = value[at++]!;
    const significant = Math.ceil(length / 8);
    if (length > 32 || at + significant + 4 > value.length) break;
    const destination = new Uint8Array(4);
    destination.set(value.subarray(at, at + significant));
    at += significant;
    const gateway = addressText(value.subarray(at, at + 4));
    at += 4;
    const network = networkOf(`${addressText(destination)}/${length}`);
    if (gateway === "0.0.0.0") routes.push({ destination: network, via: "" });
    else if (isHost(gateway)) routes.push({ destination: network, via: gateway });
  }
  return routes;
};

/** Adds routes to the gateways outside of the subnet. Without them the kernel refuses the routes over these gateways. */
const withGateways = (routes: readonly LanRoute[], subnet: string): LanRoute[] => {
  const isReachable = (via: string): boolean =>
    contains(subnet, via) || routes.some((route) => route.via === "" && contains(route.destination, via));
  const outside = new Set(routes.map(({ via }) => via).filter((via) => via !== "" && !isReachable(via)));
  return [...[...outside].map((via) => ({ destination: `${via}/32`, via: "" })), ...routes];
};

/** Classless routes replace the router option, even if they have no default route (RFC 3442). */
const routesOf = ({ options }: DhcpReply, subnet: string): LanRoute[] => {
  const classless = options.get(OPTION.CLASSLESS_ROUTES);
  if (classless !== undefined) return withGateways(classlessRoutes(classless), subnet);
  const router = addressIn(options.get(OPTION.ROUTER));
  return router === undefined ? [] : withGateways([{ destination: "0.0.0.0/0", via: router }], subnet);
};

/**
 * The lease that an OFFER or ACK describes. Undefined if it lacks a usable address, the server's address or the lease
 * time.
 *
 * @param fromMac the sender of the message
 * @param startMs when the client asked for the lease. The server can only have begun later
 */
export const leaseOf = (reply: DhcpReply, fromMac: string, startMs: number): Lease | undefined => {
  const { address, options } = reply;
  const server = serverOf(reply);
  const seconds = numberIn(options.get(OPTION.LEASE_SECONDS), 4) ?? 0;
  if (server === undefined || seconds === 0 || !isHost(address)) return undefined;
  const mask = numberIn(options.get(OPTION.SUBNET_MASK), 4);
  const subnet = `${address}/${prefixLength(mask, address)}`;
  const renewal = numberIn(options.get(OPTION.RENEWAL_SECONDS), 4) ?? 0;
  const rebinding = numberIn(options.get(OPTION.REBINDING_SECONDS), 4) ?? 0;
  const areValid = renewal > 0 && renewal < rebinding && rebinding < seconds;
  const mtuBytes = numberIn(options.get(OPTION.MTU), 2) ?? 0;
  return {
    address: subnet,
    server,
    serverMac: fromMac,
    routes: routesOf(reply, subnet),
    mtuBytes: mtuBytes >= LEAST_MTU ? mtuBytes : 0,
    // An endless lease has 2^32 - 1 seconds. It needs no special case, because it lasts for 136 years.
    renewMs: startMs + 1_000 * (areValid ? renewal : seconds * 0.5),
    rebindMs: startMs + 1_000 * (areValid ? rebinding : seconds * 0.875),
    endMs: startMs + 1_000 * seconds,
  };
};
