// Executes operations on the real kernel. The type `Executors` ensures that every kind of operation has an executor.

import { TswarmError } from "#base/errors.ts";
import type { Rule } from "#net/codec/rule.ts";
import type { Policy } from "#net/codec/xfrm.ts";
import type { Kernel } from "#net/exec/kernel.ts";
import { recordingForwarding } from "#net/exec/own-forwarding.ts";
import { changeBackends, changeNodes, changeSenders, removeTables, writeTables } from "#net/exec/tables.ts";
import { createNetns, deleteNetns } from "#net/kernel/netns.ts";
import type { LinkAdd, NeighOp, RouteSpec } from "#net/kernel/rtnl.ts";
import { writeSysctl } from "#net/kernel/sysctl.ts";
import { addWireGuardLink, addWireGuardLinkIn } from "#net/kernel/wireguard.ts";
import { LOCAL_TABLE } from "#net/model/address-routes.ts";
import { familyOf, splitPrefix } from "#net/model/cidr.ts";
import { POLICY_PRIORITY } from "#net/model/encryption.ts";
import {
  type EspPolicy,
  isGroupMac,
  MASKED_RULE_PROTOCOL,
  ROUTE_PROTOCOL,
  type RouteState,
  type RuleState,
} from "#net/model/host-state.ts";
import { LINK_GROUP } from "#net/model/ifname.ts";
import { STAMPED_GROUP } from "#net/model/stamp.ts";
import type { NetOp, NewLink, Op } from "#net/plan/op.ts";

export type Executors = { readonly [K in NetOp["op"]]: (op: Op<K>, kernel: Kernel) => void };

/** Without the spanning tree protocol: our bridges never form a loop, and a new port must pass traffic at once. */
const BRIDGE = { kind: "bridge", mcastSnooping: false, forwardDelay: 0, stp: false } as const;

/**
 * The name of a link between its creation and its renaming. Kernels before 6.15 refuse to create eth0 in a container if
 * the host has an eth0 too. One that was left by a crash is in our group, so the next plan removes it.
 */
const NEW_LINK = "tswarm-new";

/** Creates a link in a namespace by a request to the host's namespace. */
const addFromHost = (ns: string, link: LinkAdd, kernel: Kernel): void => {
  const netns = kernel.path(ns);
  if (ns === "" || netns === null) kernel.rtnl("").linkAdd(link);
  else {
    kernel.rtnl("").linkAdd({ ...link, name: NEW_LINK, netns });
    kernel.rtnl(ns).linkSet(NEW_LINK, { name: link.name });
  }
};

const linkAdd = ({ ns, name, link }: Op<"link-add">, kernel: Kernel): void => {
  const common = { name, group: LINK_GROUP, mtu: link.mtuBytes, ...(link.mac !== "" && { address: link.mac }) };
  switch (link.kind) {
    case "bridge":
      kernel.rtnl(ns).linkAdd({ ...common, spec: BRIDGE });
      break;
    case "ifb":
      kernel.rtnl(ns).linkAdd({ ...common, spec: { kind: "ifb" } });
      break;
    case "wireguard":
      if (ns === "") addWireGuardLink(kernel.path(ns), common);
      else addWireGuardLinkIn(kernel.path(ns)!, kernel.path(""), common);
      break;
    case "veth": {
      const { peer, master, mtuBytes } = link;
      const netns = kernel.path(peer.ns);
      const end = {
        name: peer.name,
        group: LINK_GROUP,
        mtu: mtuBytes,
        ...(peer.mac !== "" && { address: peer.mac }),
        ...(netns !== null && { netns }),
      };
      kernel.rtnl(ns).linkAdd({ ...common, ...masterOf(master), spec: { kind: "veth", peer: end } });
      break;
    }
    case "vxlan": {
      const { vni, port, local, udpChecksum } = link.vxlan;
      const spec = { kind: "vxlan", id: vni, port, local, udpChecksum, learning: false, proxy: true } as const;
      // The kernel opens the device's UDP socket in the namespace of the request.
      addFromHost(ns, { ...common, ...masterOf(link.master), spec }, kernel);
      break;
    }
    default: {
      const { lower } = link.upper;
      // The kernel accepts it, and the new link would pass nothing.
      if (kernel.rtnl("").linkGet(lower)?.up === false)
        throw new TswarmError("unavailable", `${lower} is down on this node. Run: ip link set ${lower} up`);
      // The lower link is in the host's namespace.
      addFromHost(ns, { ...common, spec: upperSpec(link) }, kernel);
    }
  }
};

const upperSpec = ({ kind, upper }: Extract<NewLink, { upper: unknown }>): LinkAdd["spec"] => {
  if (kind === "vlan") return { kind, id: Number(upper.mode), parent: upper.lower };
  const [mode, flag] = upper.mode.split(" ");
  // The cast is safe: the planner uses only the kernel's names of modes and flags.
  return { kind, mode, ...(flag && { flag }), parent: upper.lower } as LinkAdd["spec"];
};

const masterOf = (master: string): Pick<LinkAdd, "master"> => (master === "" ? {} : { master });

const EXECUTORS: Executors = {
  "netns-add": ({ ns }, kernel) => createNetns(kernel.path(ns)!),
  "netns-del": ({ ns }, kernel) => {
    kernel.release(ns);
    kernel.tables.delete(ns);
    deleteNetns(kernel.path(ns)!);
  },
  "sysctl-set": ({ ns, key, value }, kernel) => {
    const write = (): void => writeSysctl(kernel.path(ns), key, value);
    if (ns === "") recordingForwarding(kernel.runDir, key, value, write);
    else write();
  },
  "link-add": linkAdd,
  "link-del": ({ ns, name }, kernel) => kernel.rtnl(ns).linkDel(name),
  "link-set": ({ ns, name, change }, kernel) => {
    const { mtuBytes, mac, alias, master, isolated, hairpin, noBroadcast, noLearning, noFlood } = change;
    const link = {
      ...(mtuBytes !== undefined && { mtu: mtuBytes }),
      ...(mac !== undefined && { address: mac }),
      ...(alias !== undefined && { alias }),
    };
    const port = {
      ...(isolated !== undefined && { isolated }),
      ...(hairpin !== undefined && { hairpin }),
      ...(noBroadcast !== undefined && { bcastFlood: !noBroadcast }),
      ...(noLearning !== undefined && { learning: !noLearning }),
      ...(noFlood !== undefined && { unicastFlood: !noFlood }),
    };
    const rtnl = kernel.rtnl(ns);
    // The master needs a separate message: the kernel applies port settings to the bridge that the port was on before
    // the message.
    if (master !== undefined) rtnl.linkSet(name, { master: master === "" ? null : master });
    rtnl.linkSet(name, { ...link, ...(Object.keys(port).length > 0 && { port }) });
  },
  "link-up": ({ ns, name, isGuarded }, kernel) => {
    if (isGuarded) kernel.rtnl(ns).guardClose(name);
    kernel.rtnl(ns).linkSet(name, { up: true });
  },
  "wireguard-set": (op, kernel) => kernel.wireguard.change(kernel.path(op.ns), op.link, op),
  "queue-set": ({ ns, link, queue }, kernel) => kernel.rtnl(ns).queueSet(link, queue),
  "queue-del": ({ ns, link }, kernel) => kernel.rtnl(ns).queueDel(link),
  // Programs belong to the whole kernel, which several agents may share.
  "policer-set": ({ ns, link, policer }, kernel) =>
    kernel.rtnl(ns).policerSet(link, { ...policer, key: `${kernel.runDir} ${policer.key}` }),
  "policer-del": ({ ns, link }, kernel) => kernel.rtnl(ns).policerDel(link),
  "redirect-add": ({ ns, link, to }, kernel) => kernel.rtnl(ns).redirectAdd(link, to),
  "redirect-del": ({ ns, link }, kernel) => kernel.rtnl(ns).redirectDel(link),
  "stamp-set": ({ ns, link }, kernel) => {
    kernel.rtnl(ns).stampAdd(link);
    kernel.rtnl(ns).linkSet(link, { group: STAMPED_GROUP });
  },
  "stamp-del": ({ ns, link }, kernel) => {
    kernel.rtnl(ns).linkSet(link, { group: LINK_GROUP });
    kernel.rtnl(ns).stampDel(link);
  },
  "dns-filter-set": ({ ns }, kernel) => kernel.rtnl(ns).dnsFilterSet(),
  "tunnel-filters-set": ({ ns, link, filters }, kernel) => kernel.rtnl(ns).tunnelFiltersSet(link, filters),
  "addr-add": ({ ns, link, address }, kernel) => kernel.rtnl(ns).addrAdd({ link, cidr: address }),
  "addr-del": ({ ns, link, address }, kernel) => kernel.rtnl(ns).addrDel({ link, cidr: address }),
  "route-restore": (op, kernel) => kernel.rtnl(op.ns).routeAppend(kernelRouteOf(op)),
  "route-set": (op, kernel) =>
    kernel.rtnl(op.ns).routeReplace({ ...routeOf(op), type: op.link ? "unicast" : "unreachable" }),
  "route-del": (op, kernel) => kernel.rtnl(op.ns).routeDel(routeOf(op)),
  "rule-add": (op, kernel) => kernel.rtnl(op.ns).ruleAdd(ruleOf(op)),
  "rule-del": (op, kernel) => kernel.rtnl(op.ns).ruleDel(ruleOf(op)),
  "esp-state-add": (op, kernel) => kernel.xfrm(op.ns).stateAdd({ ...op, ...STATE_LIMITS }),
  "esp-state-del": (op, kernel) => kernel.xfrm(op.ns).stateDel(op),
  "esp-port-open": (op, kernel) => kernel.espPorts.open(op),
  "esp-port-close": (op, kernel) => kernel.espPorts.close(op),
  "esp-policy-set": (op, kernel) => kernel.xfrm(op.ns).policySet(policyOf(op)),
  "esp-policy-del": (op, kernel) => kernel.xfrm(op.ns).policyDel(policyOf(op)),
  "neigh-set": changeEntry,
  "neigh-del": changeEntry,
  "fdb-set": changeEntry,
  "fdb-del": changeEntry,
  "nft-set": writeTables,
  "nft-backends": changeBackends,
  "nft-senders": changeSenders,
  "nft-nodes": changeNodes,
  "nft-del": removeTables,
};

const RTPROT_KERNEL = 2;
const IP6_RT_PRIO_ADDRCONF = 256;

/** With the kernel's own attributes, so that it deletes the route together with the address. */
function kernelRouteOf({ table, destination, link, address }: Op<"route-restore">): RouteSpec {
  const route = { table, destination, link, protocol: RTPROT_KERNEL };
  if (familyOf(address) === 6) return { ...route, metric: IP6_RT_PRIO_ADDRCONF };
  return { ...route, source: splitPrefix(address).address, type: table === LOCAL_TABLE ? "local" : "unicast" };
}

function routeOf({ table, destination, via, link, metric }: RouteState): RouteSpec {
  return {
    table,
    destination,
    protocol: ROUTE_PROTOCOL,
    ...(link !== "" && { link }),
    ...(via !== "" && { gateway: via }),
    ...(metric !== undefined && { metric }),
  };
}

function ruleOf({ family, priority, from, mark, mask, table, to, tos, inputName, outputName }: RuleState): Rule {
  return {
    family: family === 4 ? "inet" : "inet6",
    priority,
    table,
    protocol: mask === undefined && tos === undefined ? ROUTE_PROTOCOL : MASKED_RULE_PROTOCOL,
    ...(from !== "" && { from }),
    ...(mark !== 0 && { mark }),
    ...(mask !== undefined && { mark, mask }),
    ...(to !== undefined && { to }),
    ...(tos !== undefined && { tos }),
    ...(inputName !== undefined && { inputName }),
    ...(outputName !== undefined && { outputName }),
  };
}

const STATE_LIMITS = {
  /** Packets may overtake each other on hosts with several queues. This is the most that the kernel remembers. */
  replayWindow: 4096,
  /**
   * When a key has been used for so many packets, the cluster changes its keys. AES-GCM could encrypt far more: 2^32 is
   * the limit for random nonces (NIST SP 800-38D section 8.3), and ESP counts them.
   */
  softPacketLimit: 2n ** 32n,
} as const;

const policyOf = ({ family, requires, ...rest }: EspPolicy): Policy => ({
  ...rest,
  family: family === 4 ? "inet" : "inet6",
  requires,
  priority: requires === undefined ? POLICY_PRIORITY.otherwise : POLICY_PRIORITY.peer,
});

type EntryOp = Op<"neigh-set" | "neigh-del" | "fdb-set" | "fdb-del">;

const isEntry = (op: NetOp): op is EntryOp =>
  op.op === "neigh-set" || op.op === "neigh-del" || op.op === "fdb-set" || op.op === "fdb-del";

const entryOf = (op: EntryOp): NeighOp => {
  const { link, mac } = op;
  if ("ip" in op) return { op: op.op === "neigh-set" ? "neigh-replace" : op.op, link, mac, address: op.ip };
  const entry = { link, mac, ...(op.vtep !== "" && { destination: op.vtep }) };
  if (op.op === "fdb-del") return { op: op.op, ...entry };
  return { op: isGroupMac(mac) ? "fdb-append" : "fdb-replace", ...entry };
};

function changeEntry(op: EntryOp, kernel: Kernel): void {
  const [error] = kernel.rtnl(op.ns).neighBatch([entryOf(op)]);
  if (error) throw error;
}

/** Called after each operation. `error`: null when it succeeded. */
export type Outcome = (op: NetOp, error: TswarmError | null) => void;

/**
 * Executes all operations and reports the outcome of each, in order. A failure does not stop the others. Operations on
 * a link that could not be created fail too, because a foreign link may have its name.
 */
export const execute = (ops: readonly NetOp[], kernel: Kernel, outcome: Outcome): void => {
  const notMade = new Set<string>();
  for (let i = 0; i < ops.length;) {
    const run = entriesFrom(ops, i);
    if (run.length > 1) {
      const errors = batch(run, kernel);
      for (const [j, op] of run.entries()) outcome(op, tolerated(op, errors[j]!));
      i += run.length;
      continue;
    }
    const op = ops[i]!;
    const missing = linksOf(op).find((link) => notMade.has(link));
    const error = missing === undefined ? tolerated(op, attempt(op, kernel)) : refusedFor(missing);
    if (error !== null && op.op === "link-add") notMade.add(`${op.ns}/${op.name}`);
    // Without the policy that drops unencrypted packets, there must be no link that sends and accepts them.
    if (error !== null && op.op === "esp-policy-set" && op.requires === undefined) notMade.add(policyFor(op.port));
    outcome(op, error);
    i++;
  }
};

const policyFor = (port: number): string => `/IPsec policy for port ${port}`;

/** The links that an operation needs, as "ns/name". A VXLAN device also needs the IPsec policies for its port. */
const linksOf = (op: NetOp): string[] => {
  switch (op.op) {
    case "link-add": {
      const master = "master" in op.link ? [`${op.ns}/${op.link.master}`] : [];
      return op.link.kind === "vxlan" ? [...master, policyFor(op.link.vxlan.port)] : master;
    }
    case "link-set":
      return [`${op.ns}/${op.name}`, `${op.ns}/${op.change.master ?? ""}`];
    case "link-up":
      return [`${op.ns}/${op.name}`];
    case "redirect-add":
      return [`${op.ns}/${op.link}`, `${op.ns}/${op.to}`];
    case "tunnel-filters-set":
    case "stamp-set":
    case "policer-set":
    case "queue-set":
    case "addr-add":
    case "route-set":
      return [`${op.ns}/${op.link}`];
    default:
      return [];
  }
};

const refusedFor = (link: string): TswarmError =>
  new TswarmError("unavailable", `${link.slice(link.indexOf("/") + 1)} could not be created`);

/**
 * The run of operations from index `from` on that change forwarding or neighbour entries of one namespace. They are
 * sent together.
 */
const entriesFrom = (ops: readonly NetOp[], from: number): EntryOp[] => {
  const run: EntryOp[] = [];
  for (let i = from; i < ops.length; i++) {
    const op = ops[i]!;
    if (!isEntry(op) || op.ns !== ops[from]!.ns) break;
    run.push(op);
  }
  return run;
};

const batch = (run: readonly EntryOp[], kernel: Kernel): (TswarmError | null)[] => {
  try {
    return kernel.rtnl(run[0]!.ns).neighBatch(run.map(entryOf));
  } catch (error) {
    const failed = TswarmError.from(error);
    return run.map(() => failed);
  }
};

const attempt = (op: NetOp, kernel: Kernel): TswarmError | null => {
  try {
    (EXECUTORS[op.op] as (op: NetOp, kernel: Kernel) => void)(op, kernel);
    return null;
  } catch (error) {
    return TswarmError.from(error);
  }
};

/**
 * Deleting an object that no longer exists counts as success: the kernel deletes a veth, for example, with the other
 * end's namespace.
 */
const tolerated = (op: NetOp, error: TswarmError | null): TswarmError | null =>
  error?.code === "not_found" && op.op.endsWith("-del") ? null : error;
