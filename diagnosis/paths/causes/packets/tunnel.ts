// Explains a packet that was last seen on its way into the tunnel between nodes.

import { causesIn } from "#diagnosis/paths/causes/cause.ts";
import { reaches } from "#diagnosis/paths/causes/packets/control-probes.ts";
import { namespaceOf } from "#diagnosis/paths/model/namespace.ts";
import type { Problem } from "#diagnosis/paths/model/problem.ts";
import type { TracedFlow } from "#diagnosis/paths/model/traced-flow.ts";
import type { TunnelWay } from "#diagnosis/paths/model/tunnel.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";

const declareCause = causesIn("Between the nodes and beyond");

const tunnelDown = declareCause({
  code: "tunnel_down",
  meaning: "The WireGuard tunnel between two nodes carries nothing, for example because its UDP port is blocked.",
  isObstacle: true,
});

const relayFails = declareCause({
  code: "relay_fails",
  meaning: "Two nodes reach their relay, but not each other.",
  isObstacle: true,
});

/** Undefined if the tunnel carries other packets. @param leaves says where the packet was last seen */
export const lostInTunnel = async (
  flow: TracedFlow,
  { from, to, relay }: TunnelWay,
  leaves: string,
): Promise<Problem | undefined> => {
  const legs: [Node, Node][] = relay
    ? [
        [from, relay],
        [to, relay],
        [from, to],
      ]
    : [[from, to]];
  const results = await Promise.all(
    legs.map(([near, far]) => reaches(flow, namespaceOf(flow.cluster, near.id), far.tunnel!.address)),
  );
  if (results.at(-1) !== false) return undefined;
  const [near, far] = legs[results.indexOf(false)]!;
  const place = { node: nodeName(near), peerNode: nodeName(far) };
  if (relay && results[0] && results[1]) {
    const name = nodeName(relay);
    const reason = `${leaves}. ${place.node} and ${place.peerNode} both reach the relay ${name}, which forwards nothing between them`;
    return relayFails({
      place: { node: name },
      reason,
      remedy: `Run \`tswarm-firewall add --tunnels\` on ${name}, and \`tsctl net doctor\``,
    });
  }
  const reason = `${leaves}, and the tunnel from ${place.node} to ${far === relay ? "the relay " : ""}${place.peerNode} carries nothing`;
  const remedy = `Check that both are online, that UDP port ${far.tunnel!.port} is open between them, and that their --site and --public-addr are true. \`tsctl net tunnels\` shows their last handshake`;
  return tunnelDown({ place, reason, remedy });
};
