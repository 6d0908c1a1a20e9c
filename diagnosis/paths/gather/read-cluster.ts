import type { Control } from "#client/connection.ts";
import type { ClusterView } from "#diagnosis/paths/model/cluster-view.ts";

export const readCluster = async (control: Control): Promise<ClusterView> => {
  const all = { filters: [] };
  const [{ nodes }, { networks }, { services }, { tasks }, { view }] = await Promise.all([
    control.listNodes(all),
    control.listNetworks(all),
    control.listServices(all),
    control.listTasks(all),
    control.getCluster({}),
  ]);
  return {
    nodes: nodes.flatMap(({ node }) => node ?? []),
    networks,
    services: services.flatMap(({ service }) => service ?? []),
    tasks,
    dataPathPort: view?.cluster?.spec?.dataPathPort ?? 0,
    trustedProxies: view?.cluster?.spec?.trustedProxies,
  };
};
