import type { ReadTx } from "#control-plane/state/types.ts";
import type { Assignment, Assignments } from "#proto/gen/dispatcher.ts";
import { isGone } from "#proto/model/node.ts";
import { isForAgent } from "#proto/model/task.ts";
import type { ViewItem, ViewKey } from "#proto/node-view/keys.ts";
import { changesOf, completeItem } from "#proto/node-view/network-items.ts";
import {
  clusterItems,
  endpointItem,
  fileItem,
  filesOfTask,
  memberItem,
  meshOf,
  networkItem,
  networksOfTask,
  peerItem,
  publishItem,
  senderItem,
  serviceItem,
  TUNNEL_TABLE,
  taskItem,
  taskNameItem,
  tunnelItem,
} from "../items.ts";
import { PolicyIndex } from "../policy-index.ts";
import { guardedItem, nodeItem, ownerItem, POLICY_TABLE, portsItem, workloadItem } from "../policy-items.ts";
import { certificateItem, certificatesOf, proxyItem, routesItem } from "../route-items.ts";

/** The complete view of a node by key, computed from scratch. `NodeViews` must always give the same result. */
export const nodeView = (state: ReadTx, nodeId: string): Map<ViewKey, Assignment> => {
  const view = new Map<ViewKey, Assignment>();
  const add = (item: ViewItem | undefined): void => void (item !== undefined && view.set(item.key, item));
  clusterItems(state).forEach(add);
  for (const { id } of state.all("node"))
    for (const item of [tunnelItem(state, id), senderItem(state, id)]) add(item && completeItem(TUNNEL_TABLE, item));
  const tasks = state.tasksOfNode(nodeId).filter(isForAgent);
  for (const task of tasks) add(taskItem(state, task));
  for (const id of tasks.flatMap(filesOfTask)) add(fileItem(state, id));
  const policies = new PolicyIndex(state);
  if (policies.isActive) {
    const items = [
      ...[...state.all("node")].map(({ id }) => nodeItem(state, id)),
      ...[...state.all("task")].map(({ id }) => portsItem(state, id)),
      ...[...policies.workloadIds()].map((id) => workloadItem(policies, id)),
    ];
    for (const item of items) add(item && completeItem(POLICY_TABLE, item));
  }
  const mesh = isGone(state.get("node", nodeId)) ? undefined : meshOf(state, policies.hasAddresses);
  for (const networkId of new Set([...tasks.flatMap(networksOfTask), ...(mesh === undefined ? [] : [mesh])])) {
    const addShared = (item: Assignment | undefined): void => add(item && completeItem(networkId, item));
    addShared(networkItem(state, networkId));
    addShared(guardedItem(policies, networkId));
    for (const task of state.tasksOfNetwork(networkId)) {
      if (policies.isGuarded(networkId)) addShared(ownerItem(state, networkId, task.id));
      addShared(endpointItem(state, networkId, task.id));
      addShared(taskNameItem(state, networkId, task.id));
    }
    for (const node of state.all("node")) {
      addShared(memberItem(state, networkId, node.id));
      addShared(proxyItem(state, networkId, node.id));
      addShared(peerItem(state, networkId, node.id));
    }
    for (const service of state.servicesOfNetwork(networkId)) addShared(serviceItem(state, networkId, service.id));
    for (const service of state.all("service")) {
      addShared(routesItem(state, networkId, service.id));
      for (const id of certificatesOf(service)) addShared(certificateItem(state, networkId, id));
    }
    for (const service of state.publishedServices()) addShared(publishItem(state, networkId, service.id));
  }
  return view;
};

/** Applies changes to the items of a view, like an agent. */
export const applyChanges = (
  view: Map<ViewKey, Assignment>,
  changes: Pick<Assignments, "put" | "remove" | "networks">,
): void => {
  const { put, remove } = changesOf(view, changes);
  for (const key of remove) view.delete(key);
  for (const item of put) view.set(item.key, item);
};
