// A strict model of the kernel. As in the kernel, adding an existing object or deleting an absent one is an error, and
// deleting a link deletes everything that depends on it.
//
// The reconciler uses it to know the host's state between dumps: each operation that the kernel accepted is applied
// here too. Tests use it as a fake kernel. A contract suite runs on both the model and the real kernel.

import { TswarmError } from "#base/errors.ts";
import {
  addressKey,
  espPolicyKey,
  espPortKey,
  espStateKey,
  fdbKey,
  freshNamespace,
  type HostState,
  isForwarding,
  type LinkState,
  linkOfSysctl,
  type NamespaceState,
  NO_PORT_FLAGS,
  neighbourKey,
  PORT_FLAGS,
  routeKey,
  ruleKey,
} from "#net/model/host-state.ts";
import { isContainerNs, outerEndName } from "#net/model/ifname.ts";
import { withWireGuardChange } from "#net/model/wireguard.ts";
import { sameBackends } from "#net/plan/nat/backend-sets.ts";
import type { NetOp, Op } from "#net/plan/op.ts";
import { render } from "#net/plan/render.ts";

export class KernelModel {
  readonly state: HostState;
  /** The other end of each end of a veth, both as "ns/name". */
  readonly #peers = new Map<string, string>();

  constructor(state: HostState) {
    this.state = state;
    const owners = new Map<string, string>();
    for (const [ns, { links }] of state.namespaces)
      if (!isContainerNs(ns)) for (const name of links.keys()) owners.set(name, ns);
    for (const [ns, { links }] of state.namespaces)
      for (const link of links.values()) {
        const outer = ns !== "" && link.kind === "veth" ? outerEndName(ns, link.name) : "";
        const owner = owners.get(outer);
        if (owner !== undefined) this.#pair(endOf(ns, link.name), endOf(owner, outer));
      }
  }

  /** Applies an operation to `state`. Throws `conflict`, `not_found` or `invalid` where the kernel would refuse it. */
  apply(op: NetOp): void {
    switch (op.op) {
      case "netns-add":
        this.#absent(op, this.state.namespaces, op.ns, freshNamespace());
        return;
      case "netns-del":
        this.#netnsDel(op);
        return;
      case "sysctl-set":
        this.#sysctlSet(op);
        return;
      case "link-add":
        this.#linkAdd(op);
        return;
      case "link-del":
        this.#link(op, op.name);
        this.#dropLink(op.ns, op.name);
        return;
      case "link-set":
        this.#change(op, { ...op.change });
        return;
      case "link-up":
        this.#change(op, { up: true });
        return;
      case "stamp-set":
      case "stamp-del": {
        const { stamp: _, ...link } = this.#link(op, op.link);
        this.#ns(op).links.set(op.link, { ...link, inGroup: true, ...(op.op === "stamp-set" && { stamp: "whole" }) });
        return;
      }
      case "wireguard-set": {
        const link = this.#link(op, op.link);
        this.#ns(op).links.set(op.link, { ...link, wireguard: withWireGuardChange(op, link.wireguard) });
        return;
      }
      case "dns-filter-set":
        this.#ns(op).links.set(op.link, { ...this.#link(op, op.link), hasDnsFilter: true });
        return;
      case "tunnel-filters-set":
        this.#ns(op).links.set(op.link, { ...this.#link(op, op.link), tunnelFilters: op.filters });
        return;
      case "policer-set":
      case "policer-del": {
        const { policedBits: _, ...link } = this.#link(op, op.link);
        this.#ns(op).links.set(op.link, {
          ...link,
          ...(op.op === "policer-set" && { policedBits: op.policer.rateBits }),
        });
        return;
      }
      case "queue-set":
      case "queue-del":
        this.#changeQueue(op);
        return;
      case "redirect-add":
      case "redirect-del":
        this.#changeRedirect(op);
        return;
      case "addr-add":
        this.#link(op, op.link);
        this.#absent(op, this.#ns(op).addresses, addressKey(op), { link: op.link, address: op.address });
        return;
      case "addr-del":
        this.#present(op, this.#ns(op).addresses, addressKey(op));
        return;
      case "route-restore":
        this.#routeRestore(op);
        return;
      case "route-set":
        this.#routeSet(op);
        return;
      case "route-del":
        this.#present(op, this.#ns(op).routes, routeKey(op));
        return;
      case "rule-add": {
        const { op: _op, ns: _ns, ...rule } = op;
        this.#absent(op, this.#ns(op).rules, ruleKey(op), rule);
        return;
      }
      case "rule-del":
        this.#present(op, this.#ns(op).rules, ruleKey(op));
        return;
      case "esp-state-add": {
        const { op: _op, ns: _ns, keyAndSalt: _key, ...state } = op;
        this.#absent(op, this.#ns(op).espStates, espStateKey(op), state);
        return;
      }
      case "esp-state-del":
        this.#present(op, this.#ns(op).espStates, espStateKey(op));
        return;
      case "esp-port-open": {
        const { op: _op, ns: _ns, ...port } = op;
        this.#absent(op, this.#ns(op).espPorts, espPortKey(op), port);
        return;
      }
      case "esp-port-close":
        this.#present(op, this.#ns(op).espPorts, espPortKey(op));
        return;
      case "esp-policy-set": {
        const { op: _op, ns: _ns, ...policy } = op;
        this.#ns(op).espPolicies.set(espPolicyKey(op), policy);
        return;
      }
      case "esp-policy-del":
        this.#present(op, this.#ns(op).espPolicies, espPolicyKey(op));
        return;
      case "neigh-set":
        this.#vxlan(op);
        this.#ns(op).neighbours.set(neighbourKey(op), { link: op.link, ip: op.ip, mac: op.mac });
        return;
      case "neigh-del":
        this.#present(op, this.#ns(op).neighbours, neighbourKey(op));
        return;
      case "fdb-set":
        if (op.vtep === "") this.#port(op);
        else this.#vxlan(op);
        this.#ns(op).fdb.set(fdbKey(op), { link: op.link, mac: op.mac, vtep: op.vtep });
        return;
      case "fdb-del":
        this.#present(op, this.#ns(op).fdb, fdbKey(op));
        return;
      case "nft-set":
        Object.assign(this.#ns(op), {
          nftDigest: op.digest,
          nftBackends: op.backends,
          nftSenders: op.senders,
          nftNodes: op.nodes,
          nftListing: "",
        });
        return;
      case "nft-backends":
        this.#changeBackends(op);
        return;
      case "nft-senders":
        this.#changeSenders(op);
        return;
      case "nft-nodes":
        Object.assign(this.#ns(op), { nftNodes: op.after, nftListing: "" });
        return;
      case "nft-del":
        Object.assign(this.#ns(op), {
          nftDigest: "",
          nftBackends: new Map(),
          nftSenders: new Set(),
          nftNodes: new Set(),
          nftListing: "",
        });
        return;
    }
  }

  #sysctlSet(op: Op<"sysctl-set">): void {
    const link = linkOfSysctl(op.key);
    if (link !== undefined) this.#link(op, link);
    this.#ns(op).sysctls.set(op.key, op.value);
    if (op.ns !== "" || !isForwarding(op.key)) return;
    if (op.value === "1") this.state.ownForwarding.add(op.key);
    else this.state.ownForwarding.delete(op.key);
  }

  #linkAdd(op: Op<"link-add">): void {
    const { ns, name, link } = op;
    const { links } = this.#ns(op);
    if (links.has(name)) throw refused("conflict", op, "exists");
    const master = "master" in link ? link.master : "";
    if (master !== "") this.#link(op, master);
    if ("upper" in link) this.#link({ ...op, ns: "" }, link.upper.lower);
    const made: LinkState = {
      name,
      kind: link.kind,
      mac: link.mac,
      mtuBytes: link.mtuBytes,
      up: false,
      master,
      ...NO_PORT_FLAGS,
      alias: "",
      inGroup: true,
      ...("vxlan" in link && { vxlan: link.vxlan }),
      ...("upper" in link && { upper: link.upper }),
    };
    if (link.kind === "veth") {
      const { peer } = link;
      const peerLinks = this.#ns({ ...op, ns: peer.ns }).links;
      if (peerLinks.has(peer.name)) throw refused("conflict", op, "the peer exists");
      peerLinks.set(peer.name, { ...made, name: peer.name, mac: peer.mac, master: "" });
      this.#pair(endOf(ns, name), endOf(peer.ns, peer.name));
    }
    // All VXLAN devices with the same port share one UDP socket, which distinguishes them by VNI.
    if (link.kind === "vxlan" && this.#hasVxlan(link.vxlan.vni, link.vxlan.port))
      throw refused("conflict", op, "the VNI is in use");
    links.set(name, made);
  }

  #hasVxlan(vni: number, port: number): boolean {
    for (const { links } of this.state.namespaces.values())
      for (const { vxlan } of links.values()) if (vxlan?.vni === vni && vxlan.port === port) return true;
    return false;
  }

  #netnsDel(op: Op<"netns-del">): void {
    for (const name of [...this.#ns(op).links.keys()]) this.#dropLink(op.ns, name);
    this.state.namespaces.delete(op.ns);
  }

  #dropLink(ns: string, name: string): void {
    const found = this.state.namespaces.get(ns);
    if (found === undefined || !found.links.delete(name)) return;
    for (const map of [found.addresses, found.routes, found.neighbours, found.fdb] as const)
      for (const [key, { link }] of map) if (link === name) map.delete(key);
    for (const port of found.links.values())
      if (port.master === name) {
        found.links.set(port.name, { ...port, master: "", ...NO_PORT_FLAGS });
        dropPortEntries(found, port.name);
      } else if (port.redirect === name) found.links.set(port.name, { ...port, redirect: "" });
    for (const key of found.sysctls.keys()) if (linkOfSysctl(key) === name) found.sysctls.delete(key);
    if (ns === "") this.#dropUppers(name);
    const end = endOf(ns, name);
    const peer = this.#peers.get(end);
    if (peer === undefined) return;
    this.#peers.delete(end);
    this.#peers.delete(peer);
    const slash = peer.indexOf("/");
    this.#dropLink(peer.slice(0, slash), peer.slice(slash + 1));
  }

  #dropUppers(lower: string): void {
    for (const [ns, { links }] of this.state.namespaces)
      for (const link of [...links.values()]) if (link.upper?.lower === lower) this.#dropLink(ns, link.name);
  }

  #change(op: Op<"link-set" | "link-up">, change: Partial<LinkState>): void {
    const link = this.#link(op, op.name);
    if (change.master) this.#link(op, change.master);
    const moves = change.master !== undefined && change.master !== link.master;
    if (moves) dropPortEntries(this.#ns(op), op.name);
    const changed = { ...link, ...(moves && NO_PORT_FLAGS), ...change };
    if (PORT_FLAGS.some((flag) => changed[flag]) && changed.master === "")
      throw refused("invalid", op, "not a port of a bridge");
    this.#ns(op).links.set(op.name, changed);
  }

  #changeQueue(op: Op<"queue-set" | "queue-del">): void {
    const { queue, ...link } = this.#link(op, op.link);
    if (op.op === "queue-del" && queue === undefined) throw refused("not_found", op, "absent");
    const next = op.op === "queue-set" && { bytesPerSecond: op.queue.bytesPerSecond, limitBytes: op.queue.limitBytes };
    this.#ns(op).links.set(op.link, next ? { ...link, queue: next } : link);
  }

  #changeRedirect(op: Op<"redirect-add" | "redirect-del">): void {
    const { redirect, ...link } = this.#link(op, op.link);
    if (op.op === "redirect-del" && redirect === undefined) throw refused("not_found", op, "absent");
    this.#ns(op).links.set(
      op.link,
      op.op === "redirect-add" ? { ...link, redirect: this.#link(op, op.to).name } : link,
    );
  }

  #routeRestore(op: Op<"route-restore">): void {
    const { addresses } = this.#ns(op);
    const known = addresses.get(addressKey(op));
    if (known === undefined) throw refused("invalid", op, "the address is absent");
    const lostRoutes = known.lostRoutes?.filter(({ table }) => table !== op.table) ?? [];
    addresses.set(addressKey(op), { link: op.link, address: op.address, ...(lostRoutes.length > 0 && { lostRoutes }) });
  }

  #routeSet(op: Op<"route-set">): void {
    if (op.link !== "" && !this.#link(op, op.link).up) throw refused("invalid", op, "the link is down");
    const { op: _op, ns: _ns, ...route } = op;
    this.#ns(op).routes.set(routeKey(op), route);
  }

  #changeBackends(op: Op<"nft-backends">): void {
    const ns = this.#ns(op);
    for (const { set, from, vip } of op.changes) {
      const backends = ns.nftBackends.get(set.name) ?? (vip === "added" ? [] : undefined);
      if (backends === undefined) throw refused("not_found", op, `there is no backend set ${set.name}`);
      const why = `${set.name} has other backends`;
      if (!sameBackends(backends, from))
        throw refused(backends.length < from.length ? "not_found" : "conflict", op, why);
    }
    Object.assign(ns, { nftBackends: op.after, nftListing: "" });
  }

  #changeSenders(op: Op<"nft-senders">): void {
    const ns = this.#ns(op);
    if (op.removed.some((sender) => !ns.nftSenders.has(sender))) throw refused("not_found", op, "absent");
    Object.assign(ns, { nftSenders: op.after, nftListing: "" });
  }

  #ns(op: NetOp): NamespaceState {
    const found = this.state.namespaces.get(op.ns);
    if (found === undefined) throw refused("not_found", op, `there is no namespace ${op.ns}`);
    return found;
  }

  #link(op: NetOp, name: string): LinkState {
    const found = this.#ns(op).links.get(name);
    if (found === undefined) throw refused("not_found", op, `there is no link ${name}`);
    return found;
  }

  #vxlan(op: Op<"neigh-set" | "fdb-set">): void {
    if (this.#link(op, op.link).kind !== "vxlan") throw refused("invalid", op, `${op.link} is no VXLAN`);
  }

  #port(op: Op<"fdb-set">): void {
    if (this.#link(op, op.link).master === "") throw refused("invalid", op, `${op.link} is no port of a bridge`);
  }

  #absent<V>(op: NetOp, map: Map<string, V>, key: string, value: V): void {
    if (map.has(key)) throw refused("conflict", op, "exists");
    map.set(key, value);
  }

  #present(op: NetOp, map: Map<string, unknown>, key: string): void {
    if (!map.delete(key)) throw refused("not_found", op, "absent");
  }

  #pair(a: string, b: string): void {
    this.#peers.set(a, b).set(b, a);
  }
}

/** When a port leaves a bridge, the kernel deletes the bridge's forwarding entries for it. */
const dropPortEntries = ({ fdb }: NamespaceState, port: string): void => {
  for (const [key, { link, vtep }] of fdb) if (link === port && vtep === "") fdb.delete(key);
};

const endOf = (ns: string, name: string): string => `${ns}/${name}`;

const refused = (code: "conflict" | "not_found" | "invalid", op: NetOp, why: string): TswarmError =>
  new TswarmError(code, `${render(op)}: ${why}`);
