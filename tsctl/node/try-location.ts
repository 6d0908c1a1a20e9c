// A node's site and public address decide where others dial it. Only a trial shows whether it is there.

import { fieldError } from "#base/errors.ts";
import { hostText } from "#base/text/host-port.ts";
import { someOf } from "#base/text/some-of.ts";
import type { TunnelPath, TunnelPeer } from "#proto/gen/tunnel.ts";
import type { Node, NodeSpec } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { dialledAddress } from "#proto/model/tunnel.ts";
import { tunnelPeerOf } from "#specs/network/tunnels.ts";
import type { Cli } from "#tsctl/cli.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { measureTunnels } from "#tsctl/node/tunnel.ts";

/** With the pings, the attempts last longer than two handshakes of WireGuard. */
const ATTEMPTS = 3;
const PAUSE_MS = 2_000;
const MOST_NAMED = 3;

const answeredPaths = async (cli: Cli, from: Node): Promise<TunnelPath[]> =>
  (await measureTunnels(cli, from.id)).flatMap(({ tunnels }) => tunnels).filter(({ rttUs }) => rttUs !== undefined);

const namesOf = (nodes: readonly Node[]): string => someOf(nodes.map(nodeName), MOST_NAMED);

/** A link follows the source of its peer's packets, so a tunnel can outlast a wrong address. Empty if nothing speaks against it. */
const addressProblem = async (cli: Cli, node: Node, peers: readonly Node[]): Promise<string> => {
  const [self, address] = [tunnelPeerOf(node), node.spec?.publicAddr];
  if (!self || !address || node.description?.addresses.some((own) => own.startsWith(`${address}/`))) return "";
  const dials = (peer: TunnelPeer): boolean =>
    (self.hasTunnel || peer.hasTunnel) && dialledAddress(peer, self) === address;
  const diallers = peers.filter((peer) => dials(tunnelPeerOf(peer)!)).slice(0, MOST_NAMED);
  const paths = (await Promise.all(diallers.map((peer) => answeredPaths(cli, peer)))).flat();
  const isSeen = paths.some(
    ({ nodeId, endpoint }) => nodeId === node.id && endpoint.startsWith(`${hostText(address)}:`),
  );
  return isSeen || diallers.length === 0 ? "" : `does not answer ${namesOf(diallers)} from ${address}`;
};

/** Empty if the node still reaches all of `peers`, and they find it at its public address. */
const locationProblem = async (cli: Cli, node: Node, peers: readonly Node[]): Promise<string> => {
  let silent = peers;
  for (let attempt = 1; ; attempt++) {
    await cli.sleep(PAUSE_MS);
    const [report] = await measureTunnels(cli, node.id);
    // The report omits a peer to which the node no longer needs a tunnel.
    const missed = new Set(report?.tunnels.flatMap(({ nodeId, rttUs }) => (rttUs === undefined ? nodeId : [])));
    if (report?.error === "") silent = silent.filter(({ id }) => missed.has(id));
    const problem =
      silent.length > 0
        ? `gets no answer from ${namesOf(silent)} in the tunnel`
        : await addressProblem(cli, node, peers);
    if (problem === "" || attempt === ATTEMPTS) return problem;
  }
};

const isSameLocation = (one: NodeSpec, other: NodeSpec): boolean =>
  (one.site ?? "") === (other.site ?? "") && (one.publicAddr ?? "") === (other.publicAddr ?? "");

/** Call it before the change, and its result afterwards. That undoes the change and throws, if the node is not at its new location. */
export const tryLocation = async (cli: Cli, ref: string, flag: string): Promise<() => Promise<void>> => {
  const control = await cli.control();
  const before = (await control.getNode({ ref: await resolveSelf(cli, ref) })).node!.node!;
  const paths = before.tunnel && isReady(before) ? await answeredPaths(cli, before) : [];
  const reached = new Set(paths.map(({ nodeId }) => nodeId));
  return async () => {
    if (reached.size === 0) return;
    const nodes = (await control.listNodes({ filters: [] })).nodes.flatMap(({ node }) =>
      tunnelPeerOf(node) ? node! : [],
    );
    const node = nodes.find(({ id }) => id === before.id);
    if (node === undefined) return;
    const problem = await locationProblem(
      cli,
      node,
      nodes.filter(({ id }) => reached.has(id)),
    );
    if (problem === "") return;
    const { site = "", publicAddr = "" } = before.spec!;
    // Another user may have changed it in the meantime.
    await changeNode(cli, node.id, (spec) => (isSameLocation(spec, node.spec!) ? { ...spec, site, publicAddr } : spec));
    throw fieldError(
      "conflict",
      flag,
      `with it, ${nodeName(node)} ${problem}, so it has its former site and public address again`,
      `Nodes of one site must share a LAN, and a public address must pass UDP port ${node.tunnel!.port} to its node. If it will soon, add --force`,
    );
  };
};
