// What the kernel is told about network policy, and what it reports.

/** Any text that stands for addresses with the same rules. The kernel has its digest, so it needs no allocation. */
export type Identity = string;

/** Who opens the connection. "out": the container of the guarded link. */
export type Direction = "in" | "out";

/**
 * - audit: passes, and is counted.
 * - refuse: is counted and dropped. TCP gets a reset.
 * - drop: is counted and dropped.
 * - hold: for an address whose owner is not known. New connections are dropped without a count, and open ones go on.
 */
export type Action = "allow" | "audit" | "refuse" | "drop" | "hold";

/** The most specific rule decides: ports, then protocol, then peer, then direction. Without any, the action is "drop". */
export type Rule = {
  readonly direction: Direction;
  /** Absent: all peers, also addresses without an identity. Then `protocol` must be absent too. */
  readonly peer?: Identity;
  /** "tcp", "udp", "sctp", or "icmp" for both families. Absent: all. */
  readonly protocol?: string;
  /** Of the server. Ranges of one peer and protocol may overlap only if their actions are the same. */
  readonly ports?: { readonly first: number; readonly last: number };
  readonly action: Action;
  /** Whether a grant can allow what this rule does not. */
  readonly isGrantable?: boolean;
};

/** The longest prefix of a network decides. The families are separate: "::/0" has no IPv4 addresses. */
export type AddressOwner = {
  readonly network: string;
  /** Or an address. */
  readonly prefix: string;
  /** Undefined deletes the entry. */
  readonly identity: Identity | undefined;
};

export type PolicyChange = {
  /** Replaces all rules of these identities of links. Only differences are written. */
  readonly rules?: ReadonlyMap<Identity, readonly Rule[]>;
  readonly addresses?: readonly AddressOwner[];
  /** Reads the kernel's maps again, and deletes all other rules and addresses: after a restart, and as a repair. */
  readonly isComplete?: boolean;
};

export type LinkPlace = {
  /** The path of the link's namespace. Null: that of this thread. */
  readonly netns: string | null;
  readonly name: string;
};

export type GuardedLink = LinkPlace & {
  /** "outer": the other end of the container's veth. "inner": the container's own link. */
  readonly side: "outer" | "inner";
  readonly network: string;
  readonly identity: Identity;
  /** Names the container in grants and denials. */
  readonly container: string;
  /** The path of the namespace with the container's sockets. */
  readonly containerNetns: string;
  /** The sources that the container may use, each with the length of its subnet: "10.0.1.5/24". */
  readonly addresses: readonly string[];
  /** It may also use IPv6 link-local addresses, or all addresses like a router. The rules apply to them too. */
  readonly furtherSources?: "none" | "linkLocal" | "all";
  /** Lets the messages of a DHCP client pass. */
  readonly hasDhcp?: boolean;
  /** The program stamps what the container may send (net/model/stamp.ts), and no later filter sees it. */
  readonly stamps?: boolean;
  /** The container has not started, which saves the search for its connections. */
  readonly isNew?: boolean;
};

/**
 * For some time, a container may also connect to an address as if that had the identity `peer`. Connections outlast the
 * time, but not the rule for `peer` that allowed them.
 */
export type Grant = { readonly address: string; readonly peer: Identity; readonly seconds: number };

export type Denial = {
  /** Where it was counted. */
  readonly link: GuardedLink;
  readonly direction: Direction;
  /** Of the other end at that time, if that identity is still in use. */
  readonly peer: Identity | undefined;
  /** Addresses. */
  readonly client: string;
  readonly server: string;
  /** As in `Rule`, or else the protocol's number. */
  readonly protocol: string;
  /** Of the server. 0 for protocols without ports. */
  readonly port: number;
  readonly isAudited: boolean;
  /** Whether the client's port is one that probes use. */
  readonly hasProbePort: boolean;
  /** Audited or ended connections, and denied packets that would have opened one. */
  readonly count: number;
};

/** The policy of one node. It stays in force when the process ends. */
export type PolicyKernel = {
  /**
   * Writes rules, then addresses, then deletes. Open connections are judged again at their next packet.
   * Returns the number of entries that differed.
   */
  update(change: PolicyChange): number;
  /** Attaches the program, or updates or repairs the link without a gap. Allowed connections go on. */
  guard(link: GuardedLink): Promise<void>;
  /** Also for a link that is gone, or that a former process guarded. Costs nothing for other links. */
  unguard(place: LinkPlace): void;
  /** Frees the links of a former process that were not guarded again. If they still exist, they drop everything. */
  forgetAdopted(): void;
  /** The guarded links that exist, but whose filters or settings are not as they were written. `guard` repairs them. */
  damagedLinks(): GuardedLink[];
  /** Closes the sockets of forbidden TCP connections, which may be idle. Reads all connections of the node. */
  endForbidden(): Promise<void>;
  /** In force when it returns. */
  grant(container: string, grants: readonly Grant[]): void;
  /** Lets a socket of this process in a container pass all grantable rules, until the result is called. */
  trustSocket(fd: number): () => void;
  /** Returns what was counted since the last call, also while no process ran. Call it after the links are guarded. */
  takeDenials(): Denial[];
  /** Calls the one listener when there is something to take, and then not again before `takeDenials`. */
  onDenials(listener: () => void): void;
  /** Frees expired connections and grants. Call it about once a minute. */
  sweep(): Promise<void>;
  /** The number of entries in the kernel. */
  sizes(): { readonly rules: number; readonly addresses: number; readonly links: number };
  /** Leaves the guarded links as they are. */
  close(): void;
};
