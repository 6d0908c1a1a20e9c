// The connections between the nodes of an encrypted network, as `network inspect --verbose` shows them.

import type { Control } from "#client/connection.ts";
import { examineNodes } from "#client/streams.ts";
import type { DoctorResponse, NetworkView, NodeView } from "#proto/gen/control.ts";
import { isEncrypted } from "#specs/network/encrypted-network.ts";

/** In the output, times are text and unknown ones are left out. */
const timeOf = (ms: number): string | undefined => (ms === 0 ? undefined : new Date(ms).toISOString());

/**
 * Asks the nodes with tasks on the network for the state of their connections. Returns no fields for a network that is
 * not encrypted.
 */
export const encryptionDetails = async (
  control: Control,
  view: NetworkView,
  nodes: readonly NodeView[],
): Promise<object> => {
  if (!isEncrypted(view.network!)) return {};
  const hostname = new Map(nodes.map(({ node }) => [node?.id ?? "", node?.description?.hostname ?? ""]));
  const attached = new Set(view.tasks.map(({ nodeId }) => nodeId).filter((id) => id !== ""));
  const cipher = view.network!.spec!.options.encrypted!;
  const answers: DoctorResponse[] = [];
  if (attached.size > 0)
    for await (const answer of examineNodes(control, { node: "", repair: false, watch: false }))
      if (attached.has(answer.nodeId)) answers.push(answer);
  const { active = 1, next = 0, former = 0 } = (await control.getCluster({})).view?.cluster?.encryption ?? {};
  const connections = answers.flatMap(({ nodeId, encrypted, error }) => {
    const from = hostname.get(nodeId);
    if (error !== "") return [{ from, state: `unknown: ${error}` }];
    return encrypted
      .filter((connection) => connection.cipher === cipher && attached.has(connection.nodeId))
      .map(({ nodeId: peer, hasKey, since, lastReceived, sentBytes, receivedBytes, rejected }) => ({
        from,
        to: hostname.get(peer),
        state: hasKey ? "encrypted" : "closed: the node has no key yet",
        keySince: timeOf(since),
        sentBytes,
        receivedBytes,
        lastReceived: timeOf(lastReceived),
        rejected,
      }));
  });
  const dropped = answers.flatMap(({ nodeId, ipsecErrors }) =>
    Object.keys(ipsecErrors).length === 0 ? [] : [[hostname.get(nodeId), ipsecErrors]],
  );
  return {
    encryption: {
      cipher,
      epoch: active,
      rekeying: next + former !== 0,
      connections,
      dropped: Object.fromEntries(dropped),
    },
  };
};
