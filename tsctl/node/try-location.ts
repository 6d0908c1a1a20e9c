// A node's site and public address decide where others dial it. Only a trial shows whether it is there.

import { fieldError } from "#base/errors.ts";
import { someOf } from "#diagnosis/records/text.ts";
import { isReady } from "#proto/model/node.ts";
import { nodeName } from "#proto/model/object-names.ts";
import type { Cli } from "#tsctl/cli.ts";
import { changeNode } from "#tsctl/node/change.ts";
import { resolveSelf } from "#tsctl/node/self.ts";
import { measureTunnels } from "#tsctl/node/tunnel.ts";

/** With the pings, the attempts last longer than two handshakes of WireGuard. */
const ATTEMPTS = 3;
const PAUSE_MS = 2_000;
const MOST_NAMED = 3;

/** Call it before the change, and its result afterwards. That undoes the change and throws, if it has broken a tunnel. */
export const tryLocation = async (cli: Cli, ref: string, flag: string): Promise<() => Promise<void>> => {
  const control = await cli.control();
  const node = (await control.getNode({ ref: await resolveSelf(cli, ref) })).node!.node!;
  const peersThat = async (answer: boolean): Promise<string[]> => {
    const paths = (await measureTunnels(cli, node.id)).flatMap(({ tunnels }) => tunnels);
    return paths.filter(({ rttUs }) => (rttUs !== undefined) === answer).map(({ nodeId }) => nodeId);
  };
  let unconfirmed = node.tunnel && isReady(node) ? await peersThat(true) : [];
  return async () => {
    for (let attempt = 0; attempt < ATTEMPTS && unconfirmed.length > 0; attempt++) {
      await cli.sleep(PAUSE_MS);
      const silent = new Set(await peersThat(false));
      unconfirmed = unconfirmed.filter((id) => silent.has(id));
    }
    if (unconfirmed.length === 0) return;
    const { site = "", publicAddr = "" } = node.spec!;
    await changeNode(cli, node.id, (spec) => ({ ...spec, site, publicAddr }));
    const { nodes } = await control.listNodes({ filters: [] });
    const names = nodes.flatMap((view) => (unconfirmed.includes(view.node!.id) ? nodeName(view.node!) : []));
    throw fieldError(
      "conflict",
      flag,
      `with it, ${nodeName(node)} gets no answer from ${someOf(names, MOST_NAMED)} in the tunnel, so it keeps its former site and public address`,
      `Nodes of one site must share a LAN, and a public address must pass UDP port ${node.tunnel!.port} to its node`,
    );
  };
};
