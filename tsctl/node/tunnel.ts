import { fieldError } from "#base/errors.ts";
import { checkJoinedTunnel } from "#client/joined-tunnel.ts";
import { examineNodes } from "#client/streams.ts";
import { followChanges } from "#client/watch.ts";
import type { DoctorResponse } from "#proto/gen/control.ts";
import type { JoinResponse } from "#proto/gen/node.ts";
import type { Node } from "#proto/gen/types.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Cli } from "#tsctl/cli.ts";
import type { JoinFlags } from "#tsctl/flags/tunnels.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { startWaiting, type TimeoutOption } from "#tsctl/waiting.ts";

export const CONNECT_MS = 60_000;

/** The only node of a cluster has no link, so there is nothing to wait for. */
export const hasWorkingTunnel = ({ spec, tunnel }: Node): boolean =>
  spec?.tunnel === true && (tunnel === undefined || tunnel.hasConnected);

/** Throws unless a node that has just joined has the tunnel that it needs, and firewalls pass its overlays. */
export const requireTunnel = (flags: JoinFlags, joined: JoinResponse): void => {
  checkJoinedTunnel(joined);
  if (flags.tunnel && !joined.tunnel)
    throw fieldError(
      "conflict",
      "--tunnel",
      "joining has not changed it",
      `Run \`tsctl node update --tunnel ${joined.nodeId}\``,
    );
};

/** Afterwards, the managers also know which nodes have WireGuard now. @param node empty: all */
export const measureTunnels = async (cli: Cli, node = ""): Promise<DoctorResponse[]> =>
  Array.fromAsync(examineNodes(await cli.control(), { node, repair: false, watch: false, tunnels: true }));

/** Waits until a node that was given a tunnel uses it. Returns false if the waiting has ended before. */
export const untilTunnelWorks = async (
  cli: Cli,
  ref: string,
  { timeout = CONNECT_MS }: TimeoutOption,
): Promise<boolean> => {
  const resolved = await resolveSelf(cli, ref);
  const read = async (): Promise<Node> => (await (await cli.control()).getNode({ ref: resolved })).node!.node!;
  let node = await read();
  const waiting = startWaiting(cli, { timeout });
  try {
    const selectors = [{ table: "node", id: node.id }];
    for await (const _ of followChanges(cli, { selectors }, waiting.signal)) {
      node = await read();
      if (hasWorkingTunnel(node)) return true;
      if (!node.spec?.tunnel)
        throw fieldError(
          "conflict",
          "--tunnel",
          "another change has turned it off",
          "Repeat the command if the node needs a tunnel",
        );
    }
    const what = `answers to ${nodeName(node)} in the tunnel, which needs UDP port ${node.tunnel?.port}`;
    waiting.reportEarlyEnd(what, "tsctl net tunnels");
    return false;
  } finally {
    waiting.stop();
  }
};
