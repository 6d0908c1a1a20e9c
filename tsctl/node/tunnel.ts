import { fieldError } from "#base/errors.ts";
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

const CONNECT_MS = 60_000;

/** Throws unless a node that has just joined has the tunnel that it needs. */
export const requireTunnel = (flags: JoinFlags, { tunnel, tunnelError, nodeId }: JoinResponse): void => {
  if (tunnelError)
    throw fieldError(
      "unavailable",
      "tunnel",
      tunnelError,
      "The node keeps trying, and gets no tasks until it succeeds",
    );
  if (flags.tunnel && !tunnel)
    throw fieldError(
      "conflict",
      "--tunnel",
      "joining has not changed it",
      `Run \`tsctl node update --tunnel ${nodeId}\``,
    );
};

/** Afterwards, the managers also know which nodes have WireGuard now. @param node empty: all */
export const measureTunnels = async (cli: Cli, node = ""): Promise<DoctorResponse[]> =>
  Array.fromAsync(examineNodes(await cli.control(), { node, repair: false, watch: false, tunnels: true }));

/** Waits until a node that was given a tunnel uses it. */
export const untilTunnelWorks = async (
  cli: Cli,
  ref: string,
  { timeout = CONNECT_MS }: TimeoutOption,
): Promise<void> => {
  const resolved = await resolveSelf(cli, ref);
  const read = async (): Promise<Node> => (await (await cli.control()).getNode({ ref: resolved })).node!.node!;
  let node = await read();
  const waiting = startWaiting(cli, { timeout });
  try {
    const selectors = [{ table: "node", id: node.id }];
    for await (const _ of followChanges(cli, { selectors }, waiting.signal)) {
      node = await read();
      if (node.tunnel?.hasConnected) return;
      if (!node.spec?.tunnel)
        throw fieldError(
          "conflict",
          "--tunnel",
          "another change has turned it off",
          "Repeat the command if the node needs a tunnel",
        );
    }
    waiting.reportEarlyEnd(`answers to ${nodeName(node)} in the tunnel, before it uses it`, "tsctl net tunnels");
  } finally {
    waiting.stop();
  }
};
