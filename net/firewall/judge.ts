// Turns the fates of probes into what the doctor reports. Pure.
//
// A firewall that drops what tswarm needs is a problem. One that looks deliberate is only a notice: it accepts the same traffic from
// or to some other address, or it treats containers like every other client of the node.
import type { Probe, Traffic } from "#net/firewall/probes.ts";
import { type Drop, describeChain, type RemedyContext, remedyFor } from "#net/firewall/remedies.ts";
import type { Fate } from "#net/firewall/trace.ts";
import { familyOf } from "#net/model/cidr.ts";

export type FirewallFinding = {
  /** A notice does not count as a difference. */
  readonly isNotice: boolean;
  /** Undefined if no traffic is blocked. */
  readonly traffic: Traffic | undefined;
  /** Such as "chain FORWARD of table ip filter (ufw)", or "port 8080/tcp". */
  readonly object: string;
  readonly expected: string;
  readonly found: string;
  readonly action: string;
};

export type Result = { readonly probe: Probe; readonly fate: Fate };
type Dropped = { readonly probe: Probe; readonly fate: Drop };

const GUIDE = "docs/guides/firewalls.md";

const isDropped = (result: Result): result is Dropped => result.fate.is === "dropped";
const hasPassed = ({ fate }: Result): boolean => fate.is === "passed";
const portOf = ({ port, protocol }: Probe): string => `port ${port}/${protocol}`;

const packetsOf = ({ traffic, protocol, port }: Probe): string => {
  if (traffic === "tunnel") return `packets of tunnels (UDP port ${port})`;
  if (traffic === "vpn") return `packets of VPN clients (UDP port ${port})`;
  if (traffic === "overlay") return `packets of overlays (${protocol === "esp" ? "ESP" : `UDP port ${port}`})`;
  if (traffic === "manager") return `connections of nodes to the manager (TCP port ${port})`;
  if (traffic === "node") return `${protocol === "icmp" ? "pings" : "connections"} of containers to this node`;
  return traffic === "published" ? "connections to published ports" : "packets of containers";
};

const describeDrop = ({ rule }: Drop): string => {
  if (rule === undefined) return "dropped";
  return rule.handle === undefined ? "policy drop" : `dropped by the rule with handle ${rule.handle}`;
};

const blocked = ({ probe, fate }: Dropped, isNotice: boolean, context: RemedyContext): FirewallFinding => ({
  isNotice,
  traffic: probe.traffic,
  object: describeChain(probe, fate, context),
  expected: `accept ${packetsOf(probe)}`,
  found: describeDrop(fate),
  action: `${isNotice ? "if they should pass, " : ""}${remedyFor(probe, fate, context)}`,
});

/** The results for the same traffic as this one, apart from the other machine. */
const alike = ({ probe }: Result, results: readonly Result[]): Result[] =>
  results.filter(
    ({ probe: other }) =>
      other.traffic === probe.traffic &&
      other.port === probe.port &&
      other.protocol === probe.protocol &&
      familyOf(other.source) === familyOf(probe.source) &&
      (probe.traffic !== "outgoing" || other.link === probe.link),
  );

const judgePublished = (result: Dropped, results: readonly Result[], context: RemedyContext): FirewallFinding[] => {
  const { probe, fate } = result;
  // The port is not translated, as on a routed bridge.
  if (fate.hook === "input") return [];
  if (fate.hook === "forward" && !alike(result, results).some(hasPassed)) return [blocked(result, false, context)];
  const found = `closed for ${probe.source} by ${describeChain(probe, fate, context)}`;
  const action = "remove that rule if the port should be open to all clients";
  return [{ isNotice: true, traffic: "published", object: portOf(probe), expected: "open", found, action }];
};

/** The input rules deny a published port. That misleads if the same client reaches the port. */
const judgeInput = (
  { probe, fate }: Dropped,
  results: readonly Result[],
  context: RemedyContext,
): FirewallFinding[] => {
  const isOpen = results.some(
    ({ probe: other, fate: its }) =>
      other.traffic === "published" &&
      other.source === probe.source &&
      portOf(other) === portOf(probe) &&
      its.is === "passed" &&
      its.hook === "forward",
  );
  if (!isOpen || fate.hook !== "input") return [];
  return [
    {
      isNotice: true,
      traffic: undefined,
      object: portOf(probe),
      expected: `closed by ${describeChain(probe, fate, context)}`,
      found: "open, because published ports don't pass input rules",
      action: `to restrict the port, see ${GUIDE}`,
    },
  ];
};

const judgeDrop = (result: Dropped, results: readonly Result[], context: RemedyContext): FirewallFinding[] => {
  const { probe } = result;
  switch (probe.traffic) {
    case "outgoing":
    case "vpn":
      return [blocked(result, alike(result, results).some(hasPassed), context)];
    case "published":
      return judgePublished(result, results, context);
    case "input":
      return judgeInput(result, results, context);
    case "node": {
      const pings = results.filter((other) => other.probe.traffic === "input" && other.probe.protocol === "icmp");
      const othersMayPing = pings.some(hasPassed);
      if (probe.protocol === "icmp") return othersMayPing ? [blocked(result, false, context)] : [];
      return [blocked(result, true, context)];
    }
    default:
      return [blocked(result, false, context)];
  }
};

/** Each finding is listed once, however many probes show it. */
export const judge = (results: readonly Result[], context: RemedyContext): FirewallFinding[] => {
  const findings = results.filter(isDropped).flatMap((result) => judgeDrop(result, results, context));
  const byKey = Map.groupBy(findings, ({ object, expected, action, traffic }) =>
    traffic === undefined ? object : `${object} ${expected} ${action}`,
  );
  return [...byKey.values()].map(([first]) => first!);
};
