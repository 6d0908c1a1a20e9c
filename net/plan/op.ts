// The operations of a plan. Each changes one thing in the kernel. They contain names and values only, never file
// descriptors or interface indexes, so that a plan can be printed, compared, and executed later. `render` leaves keys
// out. Every operation names the namespace that it changes; "" is the host's.

import type {
  AddressRoute,
  BackendsBySet,
  EspPolicy,
  EspPort,
  EspState,
  NodeElements,
  PortFlags,
  RouteState,
  RuleState,
  Senders,
  UpperState,
  VxlanState,
} from "#net/model/host-state.ts";
import type { Policer, TokenBucket } from "#net/model/token-bucket.ts";
import type { TunnelFilters, WireGuardChange } from "#net/model/wireguard.ts";
import type { BackendSetChange } from "#net/plan/nat/backend-sets.ts";
import type { SenderChange } from "#net/plan/nat/senders.ts";
import type { TargetEspState } from "#net/plan/target.ts";

export type NewLink =
  | { readonly kind: "bridge" | "ifb" | "wireguard"; readonly mac: string; readonly mtuBytes: number }
  | {
      readonly kind: "veth";
      readonly mtuBytes: number;
      readonly mac: string;
      readonly master: string;
      /** The inner end is created directly in its namespace: moving it there later takes 100 times as long. */
      readonly peer: { readonly ns: string; readonly name: string; readonly mac: string };
    }
  /** The UDP socket of the device is in the host's namespace, whichever namespace the device itself is in. */
  | {
      readonly kind: "vxlan";
      readonly mtuBytes: number;
      readonly mac: string;
      readonly master: string;
      readonly vxlan: VxlanState;
    }
  | {
      readonly kind: "macvlan" | "ipvlan" | "vlan";
      readonly mtuBytes: number;
      readonly mac: string;
      /** The lower link, which is in the host's namespace. */
      readonly upper: UpperState;
    };

export type LinkChange = {
  readonly mtuBytes?: number;
  readonly mac?: string;
  readonly alias?: string;
  readonly master?: string;
} & Partial<PortFlags>;

export type NetOp =
  | { readonly op: "netns-add"; readonly ns: string }
  /** Deletes the namespace and its links. */
  | { readonly op: "netns-del"; readonly ns: string }
  | ({ readonly op: "wireguard-set"; readonly ns: string; readonly link: string } & WireGuardChange)
  | { readonly op: "sysctl-set"; readonly ns: string; readonly key: string; readonly value: string }
  | { readonly op: "link-add"; readonly ns: string; readonly name: string; readonly link: NewLink }
  | { readonly op: "link-del"; readonly ns: string; readonly name: string }
  | { readonly op: "link-set"; readonly ns: string; readonly name: string; readonly change: LinkChange }
  | { readonly op: "link-up"; readonly ns: string; readonly name: string; readonly isGuarded?: true }
  /** Adds or changes the queue that limits the rate of a link. A queue that is changed keeps its packets. */
  | { readonly op: "queue-set"; readonly ns: string; readonly link: string; readonly queue: TokenBucket }
  | { readonly op: "queue-del"; readonly ns: string; readonly link: string }
  | { readonly op: "policer-set"; readonly ns: string; readonly link: string; readonly policer: Policer }
  | { readonly op: "policer-del"; readonly ns: string; readonly link: string }
  | { readonly op: "redirect-add"; readonly ns: string; readonly link: string; readonly to: string }
  | { readonly op: "redirect-del"; readonly ns: string; readonly link: string }
  /** Both also complete what is half done. */
  | { readonly op: "stamp-set"; readonly ns: string; readonly link: string }
  | { readonly op: "stamp-del"; readonly ns: string; readonly link: string }
  | { readonly op: "dns-filter-set"; readonly ns: string; readonly link: "lo" }
  | { readonly op: "tunnel-filters-set"; readonly ns: string; readonly link: string; readonly filters: TunnelFilters }
  | { readonly op: "addr-add"; readonly ns: string; readonly link: string; readonly address: string }
  | { readonly op: "addr-del"; readonly ns: string; readonly link: string; readonly address: string }
  /** Adds a route of an address as the kernel did, behind other routes to the same destination. */
  | ({
      readonly op: "route-restore";
      readonly ns: string;
      readonly link: string;
      readonly address: string;
    } & AddressRoute)
  /** Adds or replaces a route. */
  | ({ readonly op: "route-set"; readonly ns: string } & RouteState)
  | ({ readonly op: "route-del"; readonly ns: string } & RouteState)
  | ({ readonly op: "rule-add"; readonly ns: string } & RuleState)
  | ({ readonly op: "rule-del"; readonly ns: string } & RuleState)
  | ({ readonly op: "esp-state-add"; readonly ns: string } & TargetEspState)
  | ({ readonly op: "esp-state-del"; readonly ns: string } & EspState)
  /** Lets the host receive ESP packets in UDP packets to this port. */
  | ({ readonly op: "esp-port-open"; readonly ns: string } & EspPort)
  | ({ readonly op: "esp-port-close"; readonly ns: string } & EspPort)
  /** Adds or replaces an IPsec policy. */
  | ({ readonly op: "esp-policy-set"; readonly ns: string } & EspPolicy)
  | ({ readonly op: "esp-policy-del"; readonly ns: string } & EspPolicy)
  /** Adds or replaces a permanent entry. */
  | { readonly op: "neigh-set"; readonly ns: string; readonly link: string; readonly ip: string; readonly mac: string }
  | { readonly op: "neigh-del"; readonly ns: string; readonly link: string; readonly ip: string; readonly mac: string }
  /** Adds or replaces the VTEP behind a MAC. `vtep` "": the MAC is behind this link, which is a port of a bridge. */
  | { readonly op: "fdb-set"; readonly ns: string; readonly link: string; readonly mac: string; readonly vtep: string }
  | { readonly op: "fdb-del"; readonly ns: string; readonly link: string; readonly mac: string; readonly vtep: string }
  /**
   * Writes our tables as a whole, in one transaction. `replaces`: there are tables to delete first. They are not
   * deleted needlessly, because the kernel frees deleted objects only after an RCU grace period, which delays the
   * caller.
   */
  | {
      readonly op: "nft-set";
      readonly ns: string;
      readonly digest: string;
      readonly ruleset: string;
      readonly backends: BackendsBySet;
      readonly senders: Senders;
      readonly nodes: NodeElements;
      readonly translates: boolean;
      readonly replaces: boolean;
    }
  /** Changes only virtual IPs and backends in our table, in one transaction. `after`: all backends that the table has then. */
  | {
      readonly op: "nft-backends";
      readonly ns: string;
      readonly changes: readonly BackendSetChange[];
      readonly after: BackendsBySet;
    }
  /**
   * Changes the addresses that containers may send from, in one transaction. `after`: all senders that the table has
   * then.
   */
  | ({ readonly op: "nft-senders"; readonly ns: string; readonly after: Senders } & SenderChange)
  /** The same for the elements of node sets. */
  | ({ readonly op: "nft-nodes"; readonly ns: string; readonly after: NodeElements } & SenderChange)
  | { readonly op: "nft-del"; readonly ns: string };

export type OpName = NetOp["op"];

export type Op<K extends OpName> = Extract<NetOp, { op: K }>;
