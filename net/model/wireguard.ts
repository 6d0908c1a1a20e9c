// The settings of a WireGuard link. Keys are in Base64, as `wg` prints them.

export type WireGuardPeer = {
  readonly publicKey: string;
  /** "address:port". Empty: the peer dials, and the link learns where it is. */
  readonly endpoint: string;
  /** The prefixes that are sent to the peer, and from which it may send. */
  readonly allowedIps: readonly string[];
  /** 0: none. */
  readonly keepaliveSeconds: number;
};

/** The private key goes from its file straight to `wg`, so no plan or log contains it. */
export type WireGuardKey = { readonly publicKey: string; readonly file: string };

export type WireGuardDevice = { readonly key: WireGuardKey; readonly port: number };

export type WireGuardSettings = WireGuardDevice & { readonly peers: readonly WireGuardPeer[] };

export type WireGuardState = {
  readonly publicKey: string;
  readonly port: number;
  /** By public key. */
  readonly peers: ReadonlyMap<string, WireGuardPeer>;
};

export const UNCONFIGURED: WireGuardState = { publicKey: "", port: 0, peers: new Map() };

export type WireGuardChange = {
  /** Absent: unchanged. */
  readonly device?: WireGuardDevice;
  /** A peer with an empty endpoint keeps its present one. */
  readonly put: readonly WireGuardPeer[];
  /** Public keys. */
  readonly remove: readonly string[];
};

/** A session's keys are void after this time (the WireGuard paper, section 6.1). */
export const SESSION_MS = 180_000;

/**
 * The priority of packets that came from the tunnel between nodes, or may enter it. Unlike a mark, it survives the way through a
 * VXLAN device into another namespace. It is not sent, and a veth clears it, so neither other machines nor containers can forge it.
 */
export const TUNNEL_PRIORITY = 0x7473_7700;

/**
 * The settings of a link's filters (net/kernel/tunnel-programs.ts). The kernel keeps them in the filters' name, so that
 * filters with other settings are replaced. Those of a VXLAN device have none.
 */
export type TunnelFilters = "" | `${number} ${string}`;

export const parseTunnelFilters = (filters: TunnelFilters): { dataPathPort: number; subnet: string } => {
  const [port, subnet = ""] = filters.split(" ");
  return { dataPathPort: Number(port), subnet };
};

/** 32 bytes. The last character has two unused bits. */
export const WIREGUARD_KEY = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/;

const fits = (want: WireGuardPeer, have: WireGuardPeer | undefined): boolean =>
  want.keepaliveSeconds === have?.keepaliveSeconds &&
  (want.endpoint === "" || want.endpoint === have.endpoint) &&
  want.allowedIps.toSorted().join() === have.allowedIps.toSorted().join();

/** Undefined if the link has these settings. */
export const wireGuardChange = (
  { key, port, peers }: WireGuardSettings,
  have: WireGuardState = UNCONFIGURED,
): WireGuardChange | undefined => {
  const wanted = new Set(peers.map(({ publicKey }) => publicKey));
  const put = peers
    .filter((peer) => !fits(peer, have.peers.get(peer.publicKey)))
    .map((peer) => (peer.endpoint === have.peers.get(peer.publicKey)?.endpoint ? { ...peer, endpoint: "" } : peer));
  const remove = [...have.peers.keys()].filter((publicKey) => !wanted.has(publicKey));
  if (key.publicKey !== have.publicKey || port !== have.port) return { device: { key, port }, put, remove };
  return put.length + remove.length > 0 ? { put, remove } : undefined;
};

export const withWireGuardChange = (
  { device, put, remove }: WireGuardChange,
  before: WireGuardState = UNCONFIGURED,
): WireGuardState => {
  const peers = new Map(before.peers);
  for (const publicKey of remove) peers.delete(publicKey);
  for (const peer of put)
    peers.set(peer.publicKey, { ...peer, endpoint: peer.endpoint || (peers.get(peer.publicKey)?.endpoint ?? "") });
  return { publicKey: device?.key.publicKey ?? before.publicKey, port: device?.port ?? before.port, peers };
};

/** The words after `wg set LINK`. With `device`, its input must be the private key. */
export const wgArguments = ({ device, put, remove }: WireGuardChange): string[] => [
  ...(device ? ["private-key", "/proc/self/fd/0", "listen-port", `${device.port}`] : []),
  ...remove.flatMap((publicKey) => ["peer", publicKey, "remove"]),
  ...put.flatMap(({ publicKey, endpoint, allowedIps, keepaliveSeconds }) => [
    ...["peer", publicKey, "allowed-ips", allowedIps.join(), "persistent-keepalive", `${keepaliveSeconds}`],
    ...(endpoint === "" ? [] : ["endpoint", endpoint]),
  ]),
];
