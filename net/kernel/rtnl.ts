// Typed rtnetlink operations on one namespace. Links are identified by name, and their indexes are looked up. net/codec
// encodes the messages. A failed operation throws a TswarmError with the kernel's message: `not_found` when the object
// to delete is absent, `conflict` when the one to add exists.
//
//   Rtnl.open(netnsPath | null): Rtnl        close()
//   linkAdd(LinkAdd) linkSet(name, LinkChange) linkDel(name) linkDump() linkGet(name) linkIndex(name)
//   linkMove(name, netns) linkTraffic()
//   addrAdd/addrDel({link, cidr}) addrDump() floatingSet/floatingDel(linkIndex, address)
//   routeReplace/routeAppend/routeDel(RouteSpec) routeDump() routeGet(address, from?, asConfigured?)
//   ruleAdd/ruleDel(Rule) ruleDump()
//   queueSet(name, Bucket) queueDel(name) qdiscDump() redirectAdd(name, to) redirectDel(name) redirectOf(index)
//   guardClose(name) guardDel(name) stampAdd(name) stampDel(name) hasStamp(index)
//   policerSet(name, Policer) policerDel(name) policedBits(index)
//   dnsFilterSet() hasDnsFilter() tunnelFiltersSet(name, filters) tunnelFilters(index, name)
//   neighDump() fdbDump()
//   neighBatch(ops)                                            many neighbour and fdb changes in one send

import { TswarmError } from "#base/errors.ts";
import { closeFd, openFd } from "#base/linux/descriptors.ts";
import type { Family } from "#net/codec/address.ts";
import * as addr from "#net/codec/address-message.ts";
import * as link from "#net/codec/link.ts";
import * as neigh from "#net/codec/neigh.ts";
import * as route from "#net/codec/route.ts";
import * as rule from "#net/codec/rule.ts";
import * as tc from "#net/codec/tc.ts";
import type { Policer } from "#net/model/token-bucket.ts";
import type { TunnelFilters } from "#net/model/wireguard.ts";
import { withDnsProgram } from "./dns-program.ts";
import { NETLINK_ROUTE, NetlinkSocket } from "./netlink-socket.ts";
import { withPolicerProgram } from "./policer-program.ts";
import { withStampProgram } from "./stamp-program.ts";
import { tunnelFiltersOf, tunnelHooksOf, withTunnelProgram } from "./tunnel-programs.ts";
import { unlessErrno } from "./unless-errno.ts";

type WithParent<K> = K extends { readonly parentIndex: number }
  ? Omit<K, "parentIndex"> & { readonly parent: string }
  : K;
type PeerByPath = Omit<link.VethPeer, "netnsFd"> & {
  readonly alias?: string;
  readonly up?: boolean;
  readonly netns?: string;
};
export type LinkKindSpec =
  Exclude<WithParent<link.LinkKind>, { kind: "veth" }> | { readonly kind: "veth"; readonly peer: PeerByPath };

/**
 * `netns`: path of the namespace in which the link is created. `parent` is a link in the namespace of
 * this Rtnl, where the socket of a VXLAN device is opened too. `master` is a bridge in the namespace of the new link.
 * `alias`, and a peer's `alias` and `up`, are set by a second message.
 */
export type LinkAdd = Omit<link.LinkAttributes, "masterIndex" | "netnsFd" | "name"> & {
  readonly name: string;
  readonly master?: string;
  readonly netns?: string;
  readonly spec: LinkKindSpec;
};
/** `master: null` releases the link from its bridge; `name` renames. */
export type LinkChange = Omit<link.LinkAttributes, "masterIndex" | "netnsFd"> & {
  readonly master?: string | null;
  readonly port?: link.BridgePort;
};
export type AddressSpec = { readonly link: string; readonly cidr: string };
export type RouteSpec = Omit<route.Route, "linkIndex"> & { readonly link?: string };
export type NeighbourSpec = { readonly link: string; readonly address: string; readonly mac: string };
export type FdbSpec = { readonly link: string; readonly mac: string; readonly destination?: string };
export type NeighOp =
  | ({ readonly op: "neigh-replace" | "neigh-del" } & NeighbourSpec)
  | ({ readonly op: "fdb-replace" | "fdb-append" | "fdb-del" } & FdbSpec);

/** See the top of this file. */
export class Rtnl {
  readonly #socket: NetlinkSocket;

  private constructor(socket: NetlinkSocket) {
    this.#socket = socket;
  }

  /**
   * Opens a socket in the namespace at `netnsPath` (null: the thread's own). It can be used from any namespace. Close
   * it when done.
   */
  static open(netnsPath: string | null): Rtnl {
    return new Rtnl(NetlinkSocket.open(netnsPath, NETLINK_ROUTE));
  }

  close(): void {
    this.#socket.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  linkAdd({ name, master, netns, alias, spec, ...rest }: LinkAdd): void {
    const what = `link add ${name} type ${spec.kind}`;
    const masterIndex =
      master === undefined ? {} : { masterIndex: this.#in(netns, (there) => there.linkIndex(master)) };
    const peer = spec.kind === "veth" ? spec.peer : undefined;
    withFds([netns, peer?.netns], ([netnsFd, peerFd]) => {
      const place = netnsFd === undefined ? {} : { netnsFd };
      this.#socket.request(
        link.encodeLinkAdd({ ...rest, name, ...masterIndex, ...place }, this.#kind(spec, peerFd)),
        what,
      );
    });
    // The kernel ignores an alias at creation, and can't set a veth's peer up before the pair is joined.
    if (alias !== undefined) this.#in(netns, (there) => there.linkSet(name, { alias }));
    if (peer?.alias !== undefined || peer?.up) {
      const { alias: peerAlias, up } = peer;
      const change = { ...(peerAlias !== undefined && { alias: peerAlias }), ...(up && { up }) };
      this.#in(peer.netns, (there) => there.linkSet(peer.name, change));
    }
  }

  #in<T>(netns: string | undefined, fn: (there: Rtnl) => T): T {
    if (netns === undefined) return fn(this);
    using there = Rtnl.open(netns);
    return fn(there);
  }

  #kind(spec: LinkKindSpec, peerFd: number | undefined): link.LinkKind {
    switch (spec.kind) {
      case "veth": {
        const { netns: _netns, alias: _alias, up: _up, ...peer } = spec.peer;
        return { kind: "veth", peer: { ...peer, ...(peerFd !== undefined && { netnsFd: peerFd }) } };
      }
      case "macvlan":
      case "ipvlan":
      case "vlan": {
        const { parent, ...kind } = spec;
        return { ...kind, parentIndex: this.linkIndex(parent) };
      }
      default:
        return spec;
    }
  }

  linkSet(name: string, { master, port, ...rest }: LinkChange): void {
    const masterIndex = master === undefined ? {} : { masterIndex: master === null ? 0 : this.linkIndex(master) };
    this.#socket.request(
      link.encodeLinkSet(this.linkIndex(name), { ...rest, ...masterIndex }, port),
      `link set ${name}`,
    );
  }

  linkMove(name: string, netns: string): void {
    withFds([netns], ([netnsFd]) => {
      this.#socket.request(link.encodeLinkSet(this.linkIndex(name), { netnsFd: netnsFd! }), `link move ${name}`);
    });
  }

  linkDel(name: string): void {
    this.#socket.request(link.encodeLinkDel(this.linkIndex(name)), `link del ${name}`);
  }

  linkDump(): link.Link[] {
    return this.#socket.dump(link.encodeLinkDump(), "link dump").map((m) => link.decodeLink(m.payload));
  }

  /** All links with their byte counters. */
  linkTraffic(): (link.Link & link.Traffic)[] {
    return this.#socket
      .dump(link.encodeTrafficDump(), "link dump")
      .map(({ payload }) => ({ ...link.decodeLink(payload), ...link.decodeTraffic(payload) }));
  }

  /** The link of that name; undefined when there is none. */
  linkGet(nameOrIndex: string | number): link.Link | undefined {
    const payload = this.#linkPayload(nameOrIndex);
    return payload && link.decodeLink(payload);
  }

  linkIndex(name: string): number {
    const payload = this.#linkPayload(name);
    if (payload === undefined) throw new TswarmError("not_found", `there is no link ${name}`);
    return link.decodeLinkIndex(payload);
  }

  #linkPayload(nameOrIndex: string | number): Uint8Array | undefined {
    const request = link.encodeLinkGet(nameOrIndex);
    return unlessErrno(() => this.#socket.request(request, `link get ${nameOrIndex}`)[0]?.payload, ["ENODEV"]);
  }

  addrAdd(a: AddressSpec): void {
    this.#socket.request(addr.encodeAddrAdd(this.#onLink(a)), `addr add ${a.cidr} dev ${a.link}`);
  }
  addrDel(a: AddressSpec): void {
    this.#socket.request(addr.encodeAddrDel(this.#onLink(a)), `addr del ${a.cidr} dev ${a.link}`);
  }
  /** Leaves out floating addresses by default, so that nothing mistakes them for the host's own. */
  addrDump({ withFloating = false } = {}): addr.ReportedAddress[] {
    const all = this.#socket.dump(addr.encodeAddrDump(), "addr dump").map((m) => addr.decodeAddr(m.payload));
    return withFloating ? all : all.filter(({ isFloating }) => !isFloating);
  }

  /** Adds or refreshes a floating address. The kernel removes it after about a second. */
  floatingSet(linkIndex: number, address: string): void {
    this.#socket.request(addr.encodeFloatingSet(linkIndex, address), `addr replace ${address}`);
  }
  /** Does nothing if the address has expired, or its link is gone. */
  floatingDel(linkIndex: number, address: string): void {
    const request = addr.encodeFloatingDel(linkIndex, address);
    unlessErrno(() => this.#socket.request(request, `addr del ${address}`), ["EADDRNOTAVAIL", "ENODEV"]);
  }

  routeReplace(r: RouteSpec): void {
    this.#socket.request(route.encodeRouteReplace(this.#route(r)), `route replace ${routeText(r)}`);
  }
  routeAppend(r: RouteSpec): void {
    this.#socket.request(route.encodeRouteAppend(this.#route(r)), `route append ${routeText(r)}`);
  }
  routeDel(r: RouteSpec): void {
    this.#socket.request(route.encodeRouteDel(this.#route(r)), `route del ${routeText(r)}`);
  }
  /** The routes of all tables and both families. */
  routeDump(): route.ReportedRoute[] {
    return (["inet", "inet6"] as const).flatMap((family) =>
      this.#socket.dump(route.encodeRouteDump(family), "route dump").map((m) => route.decodeRoute(m.payload)),
    );
  }
  /** The route that a packet from this namespace to `address` would take. */
  routeGet(address: string, from = "", asConfigured = false): route.ReportedRoute {
    const [found] = this.#socket.request(route.encodeRouteGet(address, from, asConfigured), `route get ${address}`);
    if (found === undefined) throw new TswarmError("not_found", `there is no route to ${address}`);
    return route.decodeRoute(found.payload);
  }

  ruleAdd(r: rule.Rule): void {
    this.#socket.request(rule.encodeRuleAdd(r), `rule add priority ${r.priority}`);
  }
  ruleDel(r: rule.Rule): void {
    this.#socket.request(rule.encodeRuleDel(r), `rule del priority ${r.priority}`);
  }
  ruleDump(): rule.Rule[] {
    const dump = (family: Family): rule.Rule[] =>
      this.#socket.dump(rule.encodeRuleDump(family), "rule dump").map((m) => rule.decodeRule(m.payload));
    // The kernel may have no IPv6, as with ipv6.disable=1.
    return [...dump("inet"), ...(unlessErrno(() => dump("inet6"), ["EAFNOSUPPORT"]) ?? [])];
  }

  queueSet(name: string, bucket: tc.Bucket): void {
    for (const request of tc.encodeQueueSet(this.linkIndex(name), bucket))
      this.#socket.request(request, `qdisc replace dev ${name} tbf`);
  }
  queueDel(name: string): void {
    this.#socket.request(tc.encodeQueueDel(this.linkIndex(name)), `qdisc del dev ${name}`);
  }
  qdiscDump(): tc.ReportedQdisc[] {
    // The kernel may have no traffic control.
    const replies = unlessErrno(() => this.#socket.dump(tc.encodeQdiscDump(), "qdisc dump"), ["ENOTSUP", "EOPNOTSUPP"]);
    return replies?.map((m) => tc.decodeQdisc(m.payload)) ?? [];
  }

  redirectAdd(name: string, to: string): void {
    const index = this.linkIndex(name);
    this.#socket.request(tc.encodeClsactAdd(index), `qdisc add dev ${name} clsact`);
    this.#socket.request(tc.encodeRedirectAdd(index, this.linkIndex(to)), `filter add dev ${name} u32 mirred`);
  }
  /** Leaves the qdisc, which may hold other filters. */
  redirectDel(name: string): void {
    this.#socket.request(tc.encodeRedirectDel(this.linkIndex(name)), `filter del dev ${name}`);
  }
  /** The index of the link to which our filter redirects: 0 if it leads nowhere, undefined without the filter. */
  redirectOf(linkIndex: number): number | undefined {
    const last = this.#socket.dump(tc.encodeRedirectDump(linkIndex), "filter dump").at(-1);
    return last && tc.decodeRedirect(last.payload)?.toIndex;
  }

  policerSet(name: string, policer: Policer): void {
    const index = this.linkIndex(name);
    this.#socket.request(tc.encodeClsactAdd(index), `qdisc add dev ${name} clsact`);
    if (this.policedBits(index) === 0) this.policerDel(name);
    withPolicerProgram(policer, (fd) =>
      this.#socket.request(tc.encodePolicerSet(index, fd, policer.rateBits), `filter replace dev ${name} bpf`),
    );
  }
  policerDel(name: string): void {
    const index = this.linkIndex(name);
    if (this.policedBits(index) !== undefined)
      this.#socket.request(tc.encodePolicerDel(index), `filter del dev ${name}`);
  }
  /** The rate of the link's policer: 0 if another filter has its place, undefined without one. */
  policedBits(linkIndex: number): number | undefined {
    // The first message only frames the filters.
    const [, first] = this.#socket.dump(tc.encodePolicerDump(linkIndex), "filter dump");
    return first && tc.decodePolicer(first.payload)?.rateBits;
  }

  /** Closes a link until the filters of network policies are attached, unless it has them. */
  guardClose(name: string): void {
    const index = this.linkIndex(name);
    this.#socket.request(tc.encodeClsactAdd(index), `qdisc add dev ${name} clsact`);
    for (const hook of tc.GUARD_HOOKS)
      if (!this.#hasGuard(index, hook))
        this.#socket.request(tc.encodeClosedGuardAdd(index, hook), `filter add dev ${name} bpf`);
  }
  /** Opens a link that is closed or guarded. Does nothing to other links, and to those that are gone. */
  guardDel(name: string): void {
    const index = this.linkGet(name)?.index;
    if (index === undefined) return;
    for (const hook of tc.GUARD_HOOKS)
      if (this.#hasGuard(index, hook)) this.#socket.request(tc.encodeGuardDel(index, hook), `filter del dev ${name}`);
  }
  #hasGuard(linkIndex: number, hook: number): boolean {
    const filters = this.#socket.dump(tc.encodeGuardDump(linkIndex, hook), "filter dump");
    return filters.some(({ payload }) => tc.decodeGuard(payload)?.isOurs);
  }

  stampAdd(name: string): void {
    const index = this.linkIndex(name);
    this.#socket.request(tc.encodeClsactAdd(index), `qdisc add dev ${name} clsact`);
    withStampProgram((fd) => this.#socket.request(tc.encodeStampAdd(index, fd), `filter add dev ${name} bpf`));
  }
  stampDel(name: string): void {
    const index = this.linkIndex(name);
    if (this.hasStamp(index)) this.#socket.request(tc.encodeStampDel(index), `filter del dev ${name}`);
  }
  hasStamp(linkIndex: number): boolean {
    return this.#socket.dump(tc.encodeStampDump(linkIndex), "filter dump").length > 0;
  }

  tunnelFiltersSet(name: string, filters: TunnelFilters): void {
    const index = this.linkIndex(name);
    this.#socket.request(tc.encodeClsactAdd(index), `qdisc add dev ${name} clsact`);
    for (const { hook, lines } of tunnelFiltersOf(name, filters))
      withTunnelProgram(lines, (fd) =>
        this.#socket.request(tc.encodeTunnelFilterSet(index, hook, fd, filters), `filter add dev ${name} bpf`),
      );
  }
  /** Undefined if a filter is missing, or they differ. */
  tunnelFilters(index: number, name: string): TunnelFilters | undefined {
    const [first, ...others] = tunnelHooksOf(name).map((hook) =>
      this.#socket
        .dump(tc.encodeTunnelFilterDump(index, hook), "filter dump")
        .map(({ payload }) => tc.tunnelFilterSettings(payload))
        .find((settings) => settings !== undefined),
    );
    return others.every((other) => other === first) ? first : undefined;
  }

  dnsFilterSet(): void {
    // EINVAL: the container has added a qdisc of the kind "ingress", which holds the filter just as well.
    unlessErrno(
      () => this.#socket.request(tc.encodeClsactAdd(tc.LOOPBACK_INDEX), "qdisc add dev lo clsact"),
      ["EINVAL"],
    );
    withDnsProgram((fd) => this.#socket.request(tc.encodeDnsFilterSet(fd), "filter add dev lo bpf"));
  }
  hasDnsFilter(): boolean {
    return this.#socket
      .dump(tc.encodeDnsFilterDump(), "filter dump")
      .some(({ payload }) => tc.isCurrentDnsFilter(payload));
  }

  neighDump(): neigh.ReportedNeighbour[] {
    return (["inet", "inet6"] as const).flatMap((family) =>
      this.#socket
        .dump(neigh.encodeNeighDump(family), "neigh dump")
        .filter((m) => !neigh.isBridgeFamily(m.payload))
        .map((m) => neigh.decodeNeigh(m.payload)),
    );
  }

  fdbDump(): neigh.ReportedFdbEntry[] {
    return this.#socket.dump(neigh.encodeFdbDump(), "fdb dump").map((m) => neigh.decodeFdb(m.payload));
  }

  /** Makes many changes in few system calls, not atomically. Result i is the error of change i, or null. */
  neighBatch(ops: readonly NeighOp[]): (TswarmError | null)[] {
    const indexes = new Map<string, number>();
    const indexOf = (name: string): number => {
      const index = indexes.get(name) ?? this.linkIndex(name);
      indexes.set(name, index);
      return index;
    };
    const messages = ops.map((o) => encodeNeighOp(o, indexOf(o.link)));
    return this.#socket.batch(messages, (i) => neighText(ops[i]!));
  }

  #onLink({ link: name, ...rest }: AddressSpec): addr.InterfaceAddress {
    return { ...rest, linkIndex: this.linkIndex(name) };
  }

  #route({ link: name, ...rest }: RouteSpec): route.Route {
    return name === undefined ? rest : { ...rest, linkIndex: this.linkIndex(name) };
  }
}

const withFds = (paths: readonly (string | undefined)[], fn: (fds: (number | undefined)[]) => void): void => {
  const fds: (number | undefined)[] = [];
  try {
    for (const path of paths) fds.push(path === undefined ? undefined : openFd(path));
    fn(fds);
  } finally {
    for (const fd of fds) if (fd !== undefined) closeFd(fd);
  }
};

const encodeNeighOp = (o: NeighOp, linkIndex: number): Uint8Array => {
  if ("address" in o)
    return (o.op === "neigh-del" ? neigh.encodeNeighDel : neigh.encodeNeighReplace)({ ...o, linkIndex });
  if (o.op === "fdb-replace") return neigh.encodeFdbReplace({ ...o, linkIndex });
  return (o.op === "fdb-append" ? neigh.encodeFdbAppend : neigh.encodeFdbDel)({ ...o, linkIndex });
};

const neighText = (o: NeighOp): string =>
  `${o.op.replace("-", " ")} ${"address" in o ? o.address : o.mac}${"destination" in o && o.destination ? ` dst ${o.destination}` : ""} dev ${o.link}`;

const routeText = (r: RouteSpec): string =>
  [
    r.type ?? "",
    r.destination,
    r.gateway && `via ${r.gateway}`,
    r.link && `dev ${r.link}`,
    r.table && `table ${r.table}`,
  ]
    .filter(Boolean)
    .join(" ");
