// Explains a packet whose TTL has run out.
import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { blameUnnamed, passagesOf, rewritingRule } from "#diagnosis/paths/causes/packets/rules.ts";
import type { PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import { blameRule } from "#diagnosis/paths/model/rule-text.ts";
import type { TracedFlow } from "#diagnosis/paths/model/traced-flow.ts";
import { familyOf } from "#net/model/cidr.ts";

/** No path inside a cluster has this many hops, and no system has a smaller default. */
const LOW_TTL = 30;

export const ttl = causesIn("Routing")({
  code: "ttl",
  meaning: "The packet starts with too small a TTL, or a rule lowers it.",
  isObstacle: true,
  /** `where`: the place at which the TTL has run out. */
  async find(flow: TracedFlow, trace: PacketTrace, where: string) {
    const low = trace.findIndex(({ packet }) => packet.ttl < LOW_TTL);
    if (low < 0) return undefined;
    const { at, packet, sighting, isOnWire } = trace[low]!;
    const passages = trace.hops().flatMap(passagesOf);
    const passage = passages.findLast(({ before, after }) => after.packet.ttl < Math.min(LOW_TTL, before.packet.ttl));
    // The chains of links and bridges are outside of the hooks of IP.
    const since = trace.findLastIndex((event, i) => i < low && (event.hook ?? event.sighting));
    const rewriting = rewritingRule(passage?.rules ?? trace.slice(since + 1, low + 1), "ttl");
    const effect = `sets the TTL to ${(passage?.after.packet ?? packet).ttl}, which runs out ${where}`;
    if (rewriting !== undefined) return blameRule(rewriting, effect);
    if (passage !== undefined) return blameUnnamed(flow, passage, effect);
    // In a loop, the TTL falls step by step.
    const isSudden = low === 0 || trace[low - 1]!.packet.ttl - packet.ttl > LOW_TTL;
    if (isSudden && sighting?.outgoing === false && isOnWire)
      return at.problem(
        packet.source,
        `the ${packet.isAnswer ? "answer" : "request"} from ${packet.source} arrives at ${at.name} by ${sighting.link} with a TTL of ${packet.ttl}, which runs out ${where}`,
        `Raise the TTL (hop limit) at ${packet.source}, or at the router that lowers it: a container is one hop behind its node`,
      );
    if (low > 0 || sighting?.outgoing === false) return undefined;
    const state = await flow.stateAt(trace.hops()[0]!);
    const ofLink = familyOf(packet.source) === 6 ? state?.setting(6, state.route?.link ?? "", "hop_limit") : undefined;
    const name = ofLink?.name ?? "net.ipv4.ip_default_ttl";
    const isSetting = state?.sysctls[name] === String(packet.ttl);
    const reason = `${at.name} sends with a TTL of ${packet.ttl}${isSetting ? ` (${name})` : ""}, which runs out ${where}`;
    return at.problem(
      "",
      reason,
      `${isSetting ? `Set ${name} to 64` : "Look for a hoplimit in `ip route`"} ${at.where}`,
    );
  },
});
