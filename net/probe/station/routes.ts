// Finds the route of a packet. The kernel's look-up decides. If it fails, it returns only an errno, so the rules and tables are
// also evaluated here to find the route or rule behind that.
import { errnoOf } from "#base/linux/errno.ts";
import { addressBytes, familyNumber, familyOf } from "#net/codec/address.ts";
import { message, NLM_F } from "#net/codec/nlmsg.ts";
import { decodeRoute, encodeRouteDump, type ReportedRoute, RTM_F, RTM_ROUTE } from "#net/codec/route.ts";
import { encodeRuleDump } from "#net/codec/rule.ts";
import { contains, splitPrefix } from "#net/model/cidr.ts";
import { MAIN_TABLE, MASKED_RULE_PROTOCOL, ROUTE_PROTOCOL } from "#net/model/host-state.ts";
import type { Ask } from "#net/probe/station/netlink.ts";
import { type Packet, protocolNumber } from "#net/probe/station/packet.ts";
import { evaluateRule, type PolicyRule, tableName } from "#net/probe/station/policy-rules.ts";

const RTA = { DST: 1, SRC: 2, IIF: 3, MARK: 16, UID: 25, IP_PROTO: 27, SPORT: 28, DPORT: 29 } as const;
const RTN_THROW = "9";
const ORIGINS: Readonly<Record<number, string>> = {
  2: "kernel",
  [ROUTE_PROTOCOL]: "tswarm",
  [MASKED_RULE_PROTOCOL]: "tswarm",
};

/** Docs: RouteChoice in proto/v1/station.proto. */
export type RouteChoice = Partial<
  Record<"error" | "type" | "text" | "prefix" | "link" | "gateway" | "source" | "origin" | "rule", string>
> & { shadowed?: RouteChoice | undefined };

/** The names of links by their indexes. */
export type LinkNames = ReadonlyMap<number | undefined, string>;

const encodeLookUp = (packet: Packet, names: LinkNames, flags: number): Uint8Array =>
  message(RTM_ROUTE.GET, NLM_F.REQUEST | NLM_F.ACK, (w) => {
    const { source, destination, protocol } = packet;
    const bits = addressBytes(destination).length * 8;
    const family = familyOf(destination);
    w.u8(familyNumber(family)).u8(bits);
    w.u8(source === "" ? 0 : bits).zeros(5);
    w.u32(family === "inet" ? flags | RTM_F.LOOKUP_TABLE : flags);
    w.attr(RTA.DST, addressBytes(destination)).attrU32(RTA.MARK, packet.mark).attrU32(RTA.UID, packet.uid);
    if (source !== "") w.attr(RTA.SRC, addressBytes(source));
    for (const [index = 0, name] of names) if (name === packet.inLink) w.attrU32(RTA.IIF, index);
    if (["tcp", "udp", "icmp"].includes(protocol)) w.attrU8(RTA.IP_PROTO, protocolNumber(packet));
    if (packet.port > 0) w.attrU16be(RTA.SPORT, packet.sourcePort).attrU16be(RTA.DPORT, packet.port);
  });

const lengthOf = ({ destination }: ReportedRoute): number =>
  destination === "default" ? 0 : splitPrefix(destination).length;

const describe = (route: ReportedRoute, names: LinkNames): RouteChoice => {
  const { destination, gateway = "", table, metric, protocol } = route;
  const type = route.type === RTN_THROW ? "throw" : route.type;
  const link = ["unicast", "local"].includes(type) ? (names.get(route.linkIndex) ?? "") : "";
  const words = type === "unicast" ? [destination] : [type, destination];
  if (gateway !== "") words.push("via", gateway);
  if (link !== "") words.push("dev", link);
  if (table !== MAIN_TABLE) words.push("table", tableName(table));
  if (metric > 0) words.push("metric", String(metric));
  return { type, text: words.join(" "), prefix: destination, link, gateway, origin: ORIGINS[protocol] ?? "other" };
};

type Evaluated = { readonly rule?: PolicyRule; readonly route?: ReportedRoute | undefined };

/** `routes`: those that contain the destination, the best first. */
const evaluate = (rules: readonly PolicyRule[], routes: readonly ReportedRoute[]): Evaluated => {
  let firstPriority = 0;
  let thrown: ReportedRoute | undefined;
  for (const rule of rules) {
    if (!rule.matches || rule.priority < firstPriority || rule.action === "nop") continue;
    if (rule.action === "goto") {
      firstPriority = rule.target;
      continue;
    }
    if (rule.action !== "lookup") return { rule };
    const route = routes.find(({ table }) => table === rule.target);
    if (route?.type === RTN_THROW) thrown = route;
    else if (route !== undefined && lengthOf(route) > rule.suppressedLength) return { rule, route };
  }
  return { route: thrown };
};

/** Reads the rules and routes of the address's family, and returns a function that finds the route of a packet. */
export const readRouting = (ask: Ask, names: LinkNames, address: string): ((packet: Packet) => RouteChoice) => {
  const rules = ask(encodeRuleDump(familyOf(address)), "routing rules");
  const all = ask(encodeRouteDump(familyOf(address)), "routes").map(decodeRoute);
  return (packet) => {
    const routes = all
      .filter(({ destination }) => destination === "default" || contains(destination, packet.destination))
      .sort((a, b) => lengthOf(b) - lengthOf(a) || a.metric - b.metric);
    const { rule, route } = evaluate(
      rules.map((payload) => evaluateRule(payload, packet)),
      routes,
    );
    const lookUp = (flags: number): ReportedRoute =>
      decodeRoute(ask(encodeLookUp(packet, names, flags), "a route")[0]!);
    const shadowed = routes.find((other) => other !== route && other.table === MAIN_TABLE);
    const evaluated: RouteChoice = {
      ...(route === undefined ? { type: rule?.action ?? "" } : describe(route, names)),
      rule: rule === undefined || rule.protocol in ORIGINS ? "" : rule.text,
      shadowed: shadowed && describe(shadowed, names),
    };
    try {
      const matched = describe(lookUp(RTM_F.FIB_MATCH), names);
      const { linkIndex, gateway = "", source = "" } = lookUp(0);
      const agrees = matched.prefix === evaluated.prefix && matched.link === evaluated.link;
      const chosen = agrees ? evaluated : matched;
      // A route can have several next hops.
      return { ...chosen, link: chosen.link || (names.get(linkIndex) ?? ""), gateway, source };
    } catch (thrown) {
      const error = errnoOf(thrown);
      if (error === undefined) throw thrown;
      return { ...evaluated, error };
    }
  };
};
