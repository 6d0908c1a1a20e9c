// Turns the tunnels of all nodes on or off. It uses only calls that 0.4.0 has too, because an upgrade begins with it.

import { fieldError, type TswarmError } from "#base/errors.ts";
import { someOf } from "#base/text/some-of.ts";
import { retried, retryConflicts } from "#client/retry.ts";
import type { ClusterSpec, Node } from "#proto/gen/types.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import { isBehindNat } from "#proto/model/tunnel.ts";
import type { Cli } from "#tsctl/cli.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { requireOpenOverlays } from "#tsctl/node/open-overlays.ts";
import { CONNECT_MS, hasWorkingTunnel, measureTunnels } from "#tsctl/node/tunnel.ts";

const POLL_MS = 500;
const MAX_NAMES = 5;

/** Whether no two nodes exchange plain text, now or after further ones have joined. */
export const hasAllTunnels = (cluster: ClusterSpec | undefined, nodes: readonly Node[]): boolean =>
  cluster?.tunnel === true && nodes.every((node) => (isReady(node) ? hasWorkingTunnel(node) : node.spec?.tunnel));

const readNodes = (cli: Cli): Promise<Node[]> =>
  retried(cli, async () => (await (await cli.control()).listNodes({ filters: [] })).nodes.map(({ node }) => node!));

/** Sets whether nodes that join get a tunnel. Returns whether that is a change. */
const setForNewNodes = (cli: Cli, tunnel: boolean): Promise<boolean> =>
  retryConflicts(async () => {
    const control = await cli.control();
    const { meta, spec } = (await control.getCluster({})).view!.cluster!;
    if (Boolean(spec!.tunnel) === tunnel) return false;
    await control.updateCluster({ version: meta!.version, spec: { ...spec!, tunnel } });
    return true;
  });

const setForNodes = async (cli: Cli, nodes: readonly Node[], tunnel: boolean): Promise<void> => {
  for (const { id } of nodes) await changeNode(cli, id, (spec) => ({ ...spec, tunnel }));
};

const canLoseTunnel = (node: Node): boolean => node.spec?.tunnel === true && !isBehindNat(node);

/** Names the node that misses the most others, which is the likeliest to be behind the firewall. */
const noAnswers = (waiting: readonly Node[], nodes: readonly Node[]): TswarmError => {
  const missedBy = ({ description }: Node): Node[] =>
    nodes.filter((other) => isReady(other) && description?.tunnel?.silentNodes.includes(other.id));
  const node = waiting.toSorted((a, b) => missedBy(b).length - missedBy(a).length)[0]!;
  const others = someOf(missedBy(node).map(nodeName), MAX_NAMES) || "other nodes";
  return fieldError(
    "unavailable",
    "--tunnel",
    `${nodeName(node)} gets no answer from ${others} on UDP port ${node.tunnel?.port}, so the nodes keep their former paths`,
    "Open that port in the provider's firewall, and on the hosts: in your own rules together with the link tswg0, or with `tswarm-firewall update --tunnels`. Then repeat the command",
  );
};

const untilAllWork = async (cli: Cli): Promise<void> => {
  for (let waitedMs = 0; ; waitedMs += POLL_MS) {
    const nodes = await readNodes(cli);
    const waiting = nodes.filter((node) => isReady(node) && !hasWorkingTunnel(node));
    if (waiting.length === 0) return;
    if (waitedMs >= CONNECT_MS) throw noAnswers(waiting, nodes);
    await cli.sleep(POLL_MS);
  }
};

/** Each node keeps its path until all others answer it in the tunnel. If one never does, or drops the overlays there, the change is undone. */
export const turnTunnelsOn = async (cli: Cli): Promise<void> => {
  cli.out.write("Turning the tunnels on\n");
  await measureTunnels(cli);
  const isNewSetting = await setForNewNodes(cli, true);
  const plain = (await readNodes(cli)).filter(({ spec }) => !spec?.tunnel);
  try {
    await setForNodes(cli, plain, true);
    await untilAllWork(cli);
    await requireOpenOverlays(cli, { field: "--tunnel", outcome: "the nodes keep their former paths" });
  } catch (error) {
    const ids = new Set(plain.map(({ id }) => id));
    const changed = (await readNodes(cli)).filter((node) => ids.has(node.id) && canLoseTunnel(node));
    await setForNodes(cli, changed, false);
    if (isNewSetting) await setForNewNodes(cli, false);
    throw error;
  }
  const absent = someOf((await readNodes(cli)).filter((node) => !hasWorkingTunnel(node)).map(nodeName), MAX_NAMES);
  cli.out.write(
    absent ? `These nodes get their tunnel when they are ready: ${absent}\n` : "All nodes have a tunnel.\n",
  );
};

/** If a firewall drops plain VXLAN, the change is undone. */
export const turnTunnelsOff = async (cli: Cli): Promise<void> => {
  const isNewSetting = await setForNewNodes(cli, false);
  const nodes = await readNodes(cli);
  const changed = nodes.filter(canLoseTunnel);
  await setForNodes(cli, changed, false);
  const undo = async (): Promise<void> => {
    await setForNodes(cli, changed, true);
    if (isNewSetting) await setForNewNodes(cli, true);
  };
  if (changed.length > 0)
    await requireOpenOverlays(cli, { field: "--trusted-network", outcome: "the tunnels stay", undo });
  const kept = nodes.filter(isBehindNat).map(nodeName);
  if (kept.length > 0) cli.out.write(`Nodes behind NAT keep their tunnels: ${someOf(kept, MAX_NAMES)}\n`);
};
