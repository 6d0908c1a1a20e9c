// Explains a packet that a tc filter, or the statement `fwd` of nftables, has passed to another link. A trace shows neither.

import { shellWord } from "#base/text/shell-word.ts";
import { reworded } from "#diagnosis/paths/causes/cause.ts";
import { fullQueue, tcFilter } from "#diagnosis/paths/causes/packets/links.ts";
import { foreignTranslation } from "#diagnosis/paths/causes/packets/rules.ts";
import type { Namespace } from "#diagnosis/paths/model/namespace.ts";
import { hasReason, type PacketEvent, type PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import type { TracedFlow } from "#diagnosis/paths/model/traced-flow.ts";
import { FAULT_LINK_PREFIX } from "#net/model/fault-names.ts";
import { ProbeKind } from "#proto/gen/control.ts";

const readFwdRules = async (flow: TracedFlow, at: Namespace, side: string, link: string): Promise<string[]> => {
  const { rules } = await flow.read(
    at,
    ProbeKind.PROBE_FIREWALL,
    side === "ingress" ? { inLink: link } : { links: [link] },
  );
  return rules;
};

/** The link at which filters take the packet next. */
const nextLink = ({ sighting, hook }: PacketEvent): string | undefined =>
  sighting?.outgoing === false ? sighting.link : hook?.outLink;

/** The packet was next seen on the link `other`, to which a rule with `fwd` leads from this position. */
export const divertedByRule = async (
  flow: TracedFlow,
  { text }: PacketTrace,
  position: PacketEvent,
  other = "",
): Promise<Problem | undefined> => {
  const [{ at, hook }, link] = [position, nextLink(position)];
  if (!link || !other || (hook && link === other)) return undefined;
  const all = await readFwdRules(flow, at, hook ? "egress" : "ingress", link);
  const rules = all.filter((rule) => rule.includes(`"${other}"`)).join("; ");
  const reason = `the link ${link} ${at.where} diverts ${text} to ${other}, and has a rule that does so: ${rules}`;
  const remedy = `Correct or delete the rule ${at.where}: see \`nft -a list ruleset netdev\``;
  return rules ? foreignTranslation.report(at.problem(link, reason, remedy)) : undefined;
};

/** Unless the kernel names tc, a rule with `fwd` on the same link is as likely to have taken the packet. */
export const orFwdRule = async (
  flow: TracedFlow,
  { last, drop, text }: PacketTrace,
  filter: Problem,
): Promise<Problem> => {
  const { at, hook, sighting } = last;
  const link = hook?.outLink || sighting?.link;
  if (!link || (drop && hasReason(drop, /^TC_/))) return filter;
  const side = sighting?.outgoing === false ? "ingress" : "egress";
  const rules = (await readFwdRules(flow, at, side, link)).join("; ");
  const reason = `${text} was last seen at the link ${link} ${at.where}, before both a tc filter and a rule that diverts packets (${rules})`;
  const remedy = `See \`nft list ruleset netdev\` and \`tc -s filter show dev ${shellWord(link)} ${side}\` ${at.where}`;
  return rules ? at.problem("", reason, remedy) : filter;
};

/** The packet was passed to another link, from which it did not come back. */
export const diverted = async (flow: TracedFlow, trace: PacketTrace): Promise<Problem | undefined> => {
  for (const hop of trace.hops()) {
    const positions = hop.filter(({ sighting, hook }) => sighting ?? hook);
    const lastHook = positions.findLastIndex(({ hook }) => hook);
    const [before, ...later] = positions.slice(Math.max(0, lastHook));
    const [name, next] = [before && nextLink(before), later[0]?.sighting];
    if (!name || !next || (before!.hook && later.some(({ sighting }) => sighting?.link === name))) continue;
    const state = await flow.stateAt(hop);
    const link = state?.link(name);
    const masterOf = (other: string | undefined): string | undefined => state?.link(other)?.master;
    if (!link || (next.link !== name && [name, link.master].includes(masterOf(next.link) || next.link))) continue;
    // A VLAN or macvlan takes its frames from its parent. Behind a mirror, the original goes on.
    const isStacked = !next.outgoing && /vlan$/.test(next.linkKind);
    const isBridged =
      link.master && later.some(({ sighting }) => masterOf(sighting?.link) === link.master && sighting?.link !== name);
    if (isStacked || isBridged || next.link.startsWith(FAULT_LINK_PREFIX)) continue;
    if (hop.some(({ drop }) => drop?.link === name && hasReason(drop, /QDISC/))) return fullQueue(link, trace.text);
    const filter = tcFilter(link, before!.hook ? "egress" : "ingress", trace.text);
    const found =
      (await divertedByRule(flow, trace, before!, next.link)) ??
      reworded(filter, (why) => `${why}: it is redirected to ${next.link}`);
    if (found !== undefined) return found;
    const { at, master, kind } = link;
    if (master !== "" || kind === "bridge" || !next.outgoing || !flow.fullyTraced(at)?.hasRules) continue;
    const reason = `a rule or BPF program of the link ${name} ${at.where} diverts ${trace.text} to ${next.link}`;
    const remedy = `Unless \`tsctl net fault ls\` shows a fault, look for \`fwd\` in \`nft list ruleset netdev\`, and see \`bpftool net\` ${at.where}`;
    return foreignTranslation.report(at.problem(name, reason, remedy));
  }
  return undefined;
};
