// Summarizes the trace of a packet for people: one station for each namespace that it has passed.

import { networkNamed } from "#diagnosis/paths/model/cluster-view.ts";
import type { Station } from "#diagnosis/paths/model/diagnosis.ts";
import { hopsOf, isSpecified, type PacketTrace } from "#diagnosis/paths/model/packet-trace.ts";
import { chainText } from "#diagnosis/paths/model/rule-text.ts";
import { tunnelWayOf } from "#diagnosis/paths/model/tunnel.ts";
import { nodeName } from "#proto/model/object-names.ts";

const VERDICTS: Readonly<Record<string, string>> = { drop: "dropped", reject: "rejected", queue: "queued" };
/** A packet in a routing loop has many more. */
const MOST_STATIONS = 16;

const eventsOf = (hop: PacketTrace): string[] => {
  const events = hop.flatMap(({ packet, header, target, sighting, hook }, i) => {
    const before = hop[i - 1];
    const texts: string[] = [];
    if (before === undefined) {
      if (hook?.hook === "output") texts.push(`sent ${packet.tunnel ? "in VXLAN " : ""}to ${target}`);
    } else if (before.packet.tunnel?.kind !== packet.tunnel?.kind) {
      if (packet.tunnel?.kind === "esp") texts.push("encrypted");
      if (before.packet.tunnel?.kind === "esp") texts.push("decrypted");
    } else {
      if (before.target !== target) texts.push(`translated to ${target}`);
      if (before.header.source !== header.source) texts.push(`source translated to ${header.source}`);
    }
    if (sighting !== undefined && sighting.linkKind !== "bridge")
      texts.push(`${sighting.outgoing ? "out" : "in"} by ${sighting.link}`);
    if (hook?.hook === "input" && hook.passed && packet.tunnel === undefined) texts.push("received");
    return texts;
  });
  return [...new Set(events)];
};

const endText = ({ isHeldBack, verdict, drop, last: { hook, packet } }: PacketTrace): string => {
  if (isHeldBack) return "about to leave the node (the probe is not sent on)";
  if (verdict?.rule !== undefined) return `${VERDICTS[verdict.rule.action]} in ${chainText(verdict.rule)}`;
  if (drop !== undefined) return `dropped by the kernel${isSpecified(drop) ? ` (${drop.reason})` : ""}`;
  return hook?.hook === "input" && hook.passed && !packet.tunnel ? "not answered" : "not seen again";
};

/** `isLost`: the last station is the one at which the flow has failed. */
export const stationsOf = (trace: PacketTrace, isLost: boolean): Station[] => {
  const direction = trace.isAnswer ? "answer" : "request";
  const stations = hopsOf(trace.slice(0, trace.indexOf(trace.last) + 1)).flatMap((hop, i, all): Station[] => {
    const { at, header, traffic } = hop.last;
    const end = isLost && i === all.length - 1 ? [endText(trace)] : [];
    const network = at.kind === "overlay" ? `network ${networkNamed(at.cluster, at.id)}: ` : "";
    const station = (place: Station["place"], texts: string[], ending: string[]): Station => ({
      direction,
      place,
      what: network + [...texts, ...ending].join(", "),
      ok: ending.length === 0,
    });
    const way = tunnelWayOf(hop);
    if (way !== undefined) {
      const [next, relay] = [
        nodeName(way.relay ?? way.to),
        way.relay && { node: nodeName(way.relay), peerNode: nodeName(way.to) },
      ];
      const tunnel = station(
        { ...at.place, peerNode: next },
        [`in WireGuard to ${relay ? "the relay " : ""}${next}`],
        end,
      );
      // Nothing shows that a lost packet has reached the relay.
      const relayed = relay && end.length === 0 && all[i + 1]?.last.at.nodeId !== way.relay!.id;
      const onward = relayed ? [station(relay, [`relayed in WireGuard to ${relay.peerNode}`], [])] : [];
      return [station(at.place, eventsOf(hop), []), tunnel, ...onward];
    }
    if (!hop.hasLeft) return [station(at.place, eventsOf(hop), end)];
    const owner = at.ownerOf(header.destination);
    const peer = owner && owner.nodeId !== at.nodeId ? { peerNode: owner.place.node } : {};
    const wire = station({ ...at.place, ...peer }, [`${traffic} to ${header.destination}`], end);
    return [station(at.place, eventsOf(hop), []), wire];
  });
  return [...stations.slice(0, -1).slice(0, MOST_STATIONS - 1), stations.at(-1)!];
};
