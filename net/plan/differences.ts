// Turns the operations of a plan into differences that a person can read: which object differs, what was expected and
// what was found. One difference may need several operations. An operation that only follows from another one is not a
// difference.

import { ESP_LINK } from "#net/model/encryption.ts";
import {
  addressKey,
  espPolicyKey,
  espPortKey,
  espStateKey,
  fdbKey,
  type HostState,
  type LinkState,
  linkOfSysctl,
  markText,
  NO_PORT_FLAGS,
  neighbourKey,
  type RouteState,
  routeKey,
} from "#net/model/host-state.ts";
import { isOverlayNs, peerNsOfMark } from "#net/model/ifname.ts";
import { backendsOf } from "#net/plan/nat/backend-sets.ts";
import type { NetOp } from "#net/plan/op.ts";
import { render, renderQueue, renderRequirement, renderWireGuard } from "#net/plan/render.ts";
import type { Target, TargetLink } from "#net/plan/target.ts";

export type DifferenceKind =
  | "namespace"
  | "link"
  | "bandwidth"
  | "policy"
  | "address"
  | "route"
  | "rule"
  | "ipsec"
  | "wireguard"
  | "neighbour"
  | "fdb"
  | "nftables"
  | "sysctl";

export type Difference = {
  readonly kind: DifferenceKind;
  /** "": the host's namespace. */
  readonly namespace: string;
  /** For example "br0" or "10.0.0.2/24 on eth0". */
  readonly object: string;
  readonly problem: "missing" | "differs" | "unexpected";
  readonly expected: string;
  readonly found: string;
  /** The operation that repairs it: its kind, its text and its link. Absent if there is none. */
  readonly op?: NetOp["op"];
  readonly operation?: string;
  readonly link?: string;
};

export const linkOf = (op: NetOp): string => {
  if (op.op.startsWith("esp-")) return ESP_LINK;
  if ("name" in op) return op.name;
  if ("link" in op) return op.link;
  return op.op === "sysctl-set" ? (linkOfSysctl(op.key) ?? "") : "";
};

/** The differences between a target and the observed state. `ops`: the plan for these two. */
export const differencesOf = (ops: readonly NetOp[], target: Target, observed: HostState): readonly Difference[] => {
  const missing = new Set(ops.flatMap((op) => (op.op === "netns-add" ? [op.ns] : [])));
  const found: Difference[] = [];
  for (const op of ops) {
    if (op.op !== "netns-add" && missing.has(op.ns)) continue;
    const difference = differenceOf(op, target, observed);
    if (difference !== undefined)
      found.push({ namespace: op.ns, op: op.op, operation: render(op), link: linkOf(op), ...difference });
  }
  return found;
};

/** A difference as one line, for logs. */
export const renderDifference = ({ kind, namespace, object, problem, expected, found }: Difference): string => {
  const where = namespace === "" ? "host" : namespace;
  const what = `${where}: ${kind} ${object}`;
  if (problem === "differs") return `${what}: ${found || "nothing"} instead of ${expected}`;
  return `${what}: ${problem}${expected || found ? ` (${expected || found})` : ""}`;
};

/** How many objects a target consists of. */
export const countObjects = (target: Target): number => {
  let count = 0;
  for (const { ruleset, hasDnsFilter, senders: _, ...objects } of target.values()) {
    count += 1 + (ruleset === undefined ? 0 : 1) + (hasDnsFilter ? 1 : 0);
    for (const { size } of Object.values(objects)) count += size;
  }
  return count;
};

type Found = Omit<Difference, "namespace">;

const missing = (kind: DifferenceKind, object: string, expected = ""): Found => ({
  kind,
  object,
  problem: "missing",
  expected,
  found: "",
});
const unexpected = (kind: DifferenceKind, object: string, found = ""): Found => ({
  kind,
  object,
  problem: "unexpected",
  expected: "",
  found,
});
const differs = (kind: DifferenceKind, object: string, expected: string, found: string): Found => ({
  kind,
  object,
  problem: "differs",
  expected,
  found,
});

const changedElements = (object: string, expected: string, found: string): Found => {
  if (found === "") return missing("nftables", object, expected);
  return expected === "" ? unexpected("nftables", object, found) : differs("nftables", object, expected, found);
};

const differenceOf = (op: NetOp, target: Target, observed: HostState): Found | undefined => {
  const want = target.get(op.ns);
  const have = observed.namespaces.get(op.ns);
  switch (op.op) {
    case "netns-add":
      return missing("namespace", op.ns);
    case "netns-del":
      return unexpected("namespace", op.ns);
    case "sysctl-set": {
      const value = have?.sysctls.get(op.key);
      // The setting belongs to a link that is created again. The link's own difference covers it.
      if (value === op.value || (value === undefined && linkOfSysctl(op.key) !== undefined)) return undefined;
      return differs("sysctl", op.key.replaceAll("/", "."), op.value, value ?? "");
    }
    case "link-add": {
      const existing = have?.links.get(op.name);
      const wanted = describe(want!.links.get(op.name)!);
      return existing === undefined
        ? missing("link", op.name, wanted)
        : differs("link", op.name, wanted, describe(existing));
    }
    case "wireguard-set":
      return have?.links.has(op.link)
        ? differs("wireguard", op.link, renderWireGuard(op), "other settings")
        : undefined;
    case "link-del": {
      const link = have?.links.get(op.name);
      if (want?.links.has(op.name) || link === undefined || isBeingRemoved(link, target, observed)) return undefined;
      return unexpected("link", op.name, describe(link));
    }
    case "link-set":
      return changedLink(op, want?.links.get(op.name), have?.links.get(op.name));
    case "link-up": {
      const link = have?.links.get(op.name);
      return link === undefined || link.up ? undefined : differs("link", op.name, "up", "down");
    }
    case "stamp-set":
      return have?.links.has(op.link) ? missing("link", `stamp filter of ${op.link}`) : undefined;
    case "tunnel-filters-set":
      return missing("link", `filters of ${op.link}`);
    case "dns-filter-set":
      return missing("link", `DNS filter of ${op.link}`);
    case "stamp-del":
      return unexpected("link", `stamp filter of ${op.link}`);
    case "policer-set":
      return have?.links.has(op.link)
        ? missing("bandwidth", `policer of ${op.link}`, `${op.policer.rateBits}bit`)
        : undefined;
    case "policer-del":
      return unexpected("bandwidth", `policer of ${op.link}`);
    case "queue-set":
    case "queue-del":
    case "redirect-add":
    case "redirect-del":
      return changedLimit(op, have?.links.get(op.link));
    case "addr-add":
      return have?.addresses.has(addressKey(op)) ? undefined : missing("address", `${op.address} on ${op.link}`);
    case "addr-del":
      return unexpected("address", `${op.address} on ${op.link}`);
    case "route-restore":
      return missing("route", op.destination, way({ via: "", link: op.link, table: op.table }));
    case "route-set": {
      const existing = have?.routes.get(routeKey(op));
      if (existing === undefined) return missing("route", op.destination, way(op));
      return way(existing) === way(op) ? undefined : differs("route", op.destination, way(op), way(existing));
    }
    case "route-del":
      return unexpected("route", op.destination, way(op));
    case "rule-add":
      return missing("rule", describeRule(op));
    case "rule-del":
      return unexpected("rule", describeRule(op));
    case "esp-state-add":
      return missing("ipsec", `state ${espStateKey(op)}`);
    case "esp-state-del":
      return unexpected("ipsec", `state ${espStateKey(op)}`);
    case "esp-port-open":
      return missing("ipsec", `UDP ${espPortKey(op)}`);
    case "esp-port-close":
      return unexpected("ipsec", `UDP ${espPortKey(op)}`);
    case "esp-policy-set": {
      const existing = have?.espPolicies.get(espPolicyKey(op));
      const object = `policy ${espPolicyKey(op)}`;
      if (existing === undefined) return missing("ipsec", object, renderRequirement(op));
      return differs("ipsec", object, renderRequirement(op), renderRequirement(existing));
    }
    case "esp-policy-del":
      return unexpected("ipsec", `policy ${espPolicyKey(op)}`, renderRequirement(op));
    case "neigh-set": {
      const existing = have?.neighbours.get(neighbourKey(op));
      if (existing === undefined) return missing("neighbour", `${op.ip} on ${op.link}`, op.mac);
      return existing.mac === op.mac ? undefined : differs("neighbour", `${op.ip} on ${op.link}`, op.mac, existing.mac);
    }
    case "neigh-del":
      return unexpected("neighbour", `${op.ip} on ${op.link}`, op.mac);
    case "fdb-set": {
      const existing = have?.fdb.get(fdbKey(op));
      if (existing === undefined) return missing("fdb", `${op.mac} on ${op.link}`, op.vtep);
      return existing.vtep === op.vtep ? undefined : differs("fdb", `${op.mac} on ${op.link}`, op.vtep, existing.vtep);
    }
    case "fdb-del":
      return unexpected("fdb", `${op.mac} on ${op.link}`, op.vtep);
    case "nft-set":
      if (!op.replaces) return missing("nftables", "table inet tswarm", `ruleset ${op.digest}`);
      return differs(
        "nftables",
        "table inet tswarm",
        `ruleset ${op.digest}`,
        have?.nftDigest === "damaged" ? "something else" : `ruleset ${have?.nftDigest}`,
      );
    case "nft-backends": {
      const changed = op.changes.map((change) => ({ name: change.set.name, vip: change.vip, ...backendsOf(change) }));
      const list = (key: "added" | "removed"): string =>
        changed
          .flatMap((each) => {
            if (each[key].length > 0) return `${each[key].join(", ")} in ${each.name}`;
            return each.vip === key ? each.name : [];
          })
          .join("; ");
      const [expected, found] = [list("added"), list("removed")];
      const object = "backends in table inet tswarm";
      if (expected === "" && found === "")
        return differs("nftables", object, "the clients of each backend", `others in ${changed[0]!.name}`);
      return changedElements(object, expected, found);
    }
    case "nft-senders":
      return changedElements("senders in table bridge tswarm", op.added.join(", "), op.removed.join(", "));
    case "nft-nodes":
      return changedElements("nodes in the tables tswarm", op.added.join(", "), op.removed.join(", "));
    case "nft-del":
      return unexpected("nftables", "table inet tswarm");
  }
};

/**
 * Whether this is the outer end for a container that has just been removed: the kernel deletes it some time after the
 * namespace.
 */
const isBeingRemoved = (link: LinkState, target: Target, observed: HostState): boolean => {
  const peer = peerNsOfMark(link.alias);
  return peer !== undefined && !target.has(peer) && !isOverlayNs(peer) && !observed.namespaces.has(peer);
};

type Described = Partial<Pick<LinkState, "kind" | "mtuBytes" | "mac" | "master" | "vxlan" | "upper">>;

const describe = ({ kind, mtuBytes, mac, master, vxlan, upper }: Described): string =>
  [
    kind,
    mtuBytes !== undefined && `mtu ${mtuBytes}`,
    mac && `mac ${mac}`,
    master && `port of ${master}`,
    vxlan && `VNI ${vxlan.vni} from ${vxlan.local}:${vxlan.port}`,
    upper && `${upper.mode} on ${upper.lower}`,
  ]
    .filter(Boolean)
    .join(", ");

const changedLimit = (
  op: Extract<NetOp, { op: `${"queue" | "redirect"}-${string}` }>,
  have: LinkState | undefined,
): Found | undefined => {
  // The link is created, which is a difference of its own.
  if (have === undefined) return undefined;
  if (op.op === "redirect-add") return missing("bandwidth", `filter of ${op.link}`, `redirect to ${op.to}`);
  if (op.op === "redirect-del")
    return have.redirect ? unexpected("bandwidth", `filter of ${op.link}`, `redirect to ${have.redirect}`) : undefined;
  const object = `queue of ${op.link}`;
  const found = have.queue && renderQueue(have.queue);
  if (op.op === "queue-del") return unexpected("bandwidth", object, found);
  const expected = renderQueue(op.queue);
  if (found === undefined) return missing("bandwidth", object, expected);
  return found === expected ? undefined : differs("bandwidth", object, expected, found);
};

const changedLink = (
  { name, change }: Extract<NetOp, { op: "link-set" }>,
  want: TargetLink | undefined,
  have: LinkState | undefined,
): Found | undefined => {
  // The link is created (again), which is a difference of its own.
  if (want === undefined || have === undefined) return undefined;
  const expected: string[] = [];
  const found: string[] = [];
  for (const key of Object.keys(change) as (keyof typeof change)[]) {
    const [to, is] = [change[key], have[key]];
    // A port gets new settings whenever it moves to another bridge. Only the move is a difference.
    if (to === is || (change.master !== undefined && key in NO_PORT_FLAGS)) continue;
    expected.push(describeSetting(key, to));
    found.push(describeSetting(key, is));
  }
  return expected.length === 0 ? undefined : differs("link", name, expected.join(", "), found.join(", "));
};

const describeSetting = (key: string, value: string | number | boolean | undefined): string => {
  const negated = /^no([A-Z])(.*)$/.exec(key);
  if (negated !== null) return `${negated[1]!.toLowerCase()}${negated[2]} ${!value}`;
  const word = { mtuBytes: "mtu", master: "port of" }[key] ?? key;
  return `${word} ${value === "" ? "none" : value}`;
};

const way = ({ via, link, table, metric }: Omit<RouteState, "destination">): string =>
  [
    via && `via ${via}`,
    link && `on ${link}`,
    table !== 254 && `in table ${table}`,
    metric !== undefined && `metric ${metric}`,
  ]
    .filter(Boolean)
    .join(" ");

const describeRule = (op: Extract<NetOp, { op: "rule-add" | "rule-del" }>): string =>
  [
    `IPv${op.family} ${op.priority}:`,
    op.from && `from ${op.from}`,
    op.to && `to ${op.to}`,
    op.mark !== 0 && `mark ${markText(op)}`,
    op.tos && `tos 0x${op.tos.toString(16)}`,
    op.inputName && `in ${op.inputName}`,
    op.outputName && `out ${op.outputName}`,
    `table ${op.table}`,
  ]
    .filter(Boolean)
    .join(" ");
