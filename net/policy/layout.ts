// The keys and values of the maps, as offsets in bytes. An address has 16 bytes, of which IPv4 uses the first four.
// Ports are in network byte order, names are digests of 8 bytes, and times are nanoseconds of CLOCK_MONOTONIC.

/** Increase it when an existing map changes. Maps of another version are replaced instead of adopted. */
export const LAYOUT_VERSION = 2;

export const PROTOCOL = { icmp: 1, igmp: 2, tcp: 6, udp: 17, icmp6: 58, sctp: 132 } as const;
/** Those from `refuse` on are denials. */
export const ACTION = { allow: 1, audit: 2, hold: 3, refuse: 4, drop: 5 } as const;

export const MOST_LINKS = 8_192;
export const MOST_LINK_ADDRESSES = 6;
export const LINK_ADDRESS = { family: 0, address: 8, mask: 24, bytes: 40 } as const;
export const FURTHER_SOURCES = { none: 0, linkLocal: 1, all: 2 } as const;
/** `serial` tells the users of one slot apart, and is 0 in a free one. */
export const LINK = {
  serial: 0,
  hasDhcp: 4,
  isInner: 5,
  furtherSources: 6,
  stamps: 7,
  place: 8,
  network: 16,
  identity: 24,
  container: 32,
  addresses: 40,
  bytes: 40 + MOST_LINK_ADDRESSES * LINK_ADDRESS.bytes,
} as const;

/** The class of a filter tells the program which link it runs for, and whether the container has sent the packet. */
export const classOf = (slot: number, isOut: boolean): number => (slot << 1) | Number(isOut);

/** Keys of prefixes begin with the number of bits that count after that field. */
export const ADDRESS_KEY = { bits: 0, family: 4, network: 8, address: 16, bytes: 32 } as const;
export const RULE_KEY = { bits: 0, isOut: 4, own: 8, peer: 16, protocol: 24, port: 26, bytes: 28 } as const;
export const bitsBefore = (offset: number): number => 8 * (offset - 4);
export const RULE = { action: 0, isGrantable: 1, hasPeer: 2, bytes: 4 } as const;

export const GRANT_KEY = { container: 0, family: 8, address: 16, bytes: 32 } as const;
export const GRANT = { peer: 0, expires: 8, bytes: 16 } as const;
export const GRANTS_PER_ADDRESS = 8;
/** In the place of a connection's grant: a trusted socket has opened it. */
export const TRUSTED = 1;

/** The same for both directions of a connection. "local" is the container's end. */
export const TUPLE = {
  serial: 0,
  slot: 4,
  family: 6,
  protocol: 7,
  local: 8,
  remote: 24,
  localPort: 40,
  remotePort: 42,
  kind: 44,
  bytes: 48,
} as const;
/** Tuples with an id instead of ports. Add 1 if the container has sent the request or the fragment. */
export const KIND = { echo: 2, fragment: 4 } as const;

/** Each flag has its own byte, because two CPUs may write at once. */
export const CONNECTION = {
  expires: 0,
  /** The identity by whose grant it was allowed. */
  grant: 8,
  /** Of the policy by which it was judged. */
  generation: 16,
  action: 20,
  isOut: 21,
  isAnswered: 22,
  isEstablished: 23,
  hasLocalEnded: 24,
  hasRemoteEnded: 25,
  /** Its SYN was not seen, so `isOut` may be wrong. */
  isGuessed: 26,
  bytes: 32,
} as const;

/**
 * `seconds`: how long a connection may be idle. `quota`: it gets a lasting entry while its link has fewer. So a flood
 * that nobody answers takes no room from real connections.
 */
export const STAGES = {
  unanswered: { seconds: 60, quota: 4_096 },
  answered: { seconds: 210, quota: 32_768 },
  established: { seconds: 5 * 86_400, quota: 131_072 },
  closed: { seconds: 120, quota: 0 },
} as const;

export const BUSY = { tick: 0, generation: 8, tuple: 16, bytes: 16 + TUPLE.bytes } as const;
export const BUSY_ENTRIES = 256;

/** Begins like a tuple, up to its ports. */
export const DENIAL_KEY = { port: 40, isOut: 42, action: 43, hasProbePort: 44, peer: 48, bytes: 56 } as const;

export type MapName =
  /** One number that grows with each change, and is odd during it. */
  | "generation"
  | "links"
  | "addresses"
  | "rules"
  | "grants"
  /** The cookies of the agent's sockets in containers. */
  | "trusted"
  /** Connections that are never evicted. */
  | "lasting"
  /** Connections that are closed or beyond their quota, and fragments. The oldest make room. */
  | "recent"
  /** See program/busy.ts. */
  | "busy"
  /** By slot: the lasting entries that the program has added, less those that it has deleted. */
  | "byProgram"
  /** The same for the agent, which can't change a number atomically. */
  | "byAgent"
  | "denials"
  /** A ring with a record for each new key of `denials`. */
  | "bell";
