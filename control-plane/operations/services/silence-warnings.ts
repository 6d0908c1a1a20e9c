// Warns about a deployment whose new tasks a silent node can't talk to. It is accepted: the agent may be away for long.

import { listNodes } from "#control-plane/operations/nodes/ca-rotation.ts";
import type { ReadTx } from "#control-plane/state/types.ts";
import type { Node, ServiceSpec } from "#proto/gen/types.ts";
import { isLive } from "#proto/model/task.ts";
import { ingressPorts } from "#specs/network/ports.ts";

export const silenceWarnings = (tx: ReadTx, specs: readonly (ServiceSpec | undefined)[]): string[] => {
  const networks = new Set(specs.flatMap((spec) => spec?.task?.networks.map(({ target }) => target) ?? []));
  const isPublished = specs.some(
    (spec) => spec !== undefined && ingressPorts(spec.ports).length + spec.routes.length > 0,
  );
  if (networks.size === 0 && !isPublished) return [];
  const sharesNetwork = ({ id }: Node): boolean =>
    tx
      .tasksOfNode(id)
      .some((task) => isLive(task) && task.attachments.some(({ networkId }) => networks.has(networkId)));
  const silent = [...tx.all("node")].filter(
    (node) => node.status?.silence?.hostAnswers && (isPublished || sharesNetwork(node)),
  );
  if (silent.length === 0) return [];
  return [
    `the agent is silent on ${listNodes(silent)}. Containers, published ports and routes there can't talk to new tasks ` +
      "until it is back. See `tsctl status`",
  ];
};
