// Which backends a client gets if the service does not choose at random. The others can't be why it fails. Pure.

import { affinityKey, clientKey, rendezvous, withCanary } from "#net/model/balancing.ts";
import type { Node, Service, Task } from "#proto/gen/types.ts";
import { canaryShare, shareOfTask } from "#proto/model/canary.ts";

/** `nodeIds`: the nodes that may choose the backend. One without a task uses all. */
const localFirst = (tasks: readonly Task[], nodeIds: readonly string[]): readonly Task[] =>
  nodeIds.every((id) => tasks.some(({ nodeId }) => nodeId === id))
    ? tasks.filter(({ nodeId }) => nodeIds.includes(nodeId))
    : tasks;

const siteFirst = (tasks: readonly Task[], nodeIds: readonly string[], nodes: readonly Node[]): readonly Task[] => {
  const sites = new Map(nodes.map(({ id, spec }) => [id, spec?.site]));
  const near = nodeIds.map((id) => tasks.filter(({ nodeId }) => sites.get(nodeId) === sites.get(id)));
  return near.every(({ length }) => length > 0) ? [...new Set(near.flat())] : tasks;
};

const PREFERENCES = new Map<string | undefined, typeof siteFirst>([
  ["local-first", localFirst],
  ["site-first", siteFirst],
]);

const keyOf = ({ slot, name }: Task): string => affinityKey(slot, name);

/** The tasks of the former version and those of a canary, unless it gets no traffic. */
const versionsOf = (service: Service, tasks: readonly Task[]): [former: Task[], canary: Task[]] => [
  tasks.filter((task) => shareOfTask(service, task) === undefined),
  tasks.filter((task) => shareOfTask(service, task)),
];

/** Those of `tasks` to which the virtual IPs of their service lead a container. */
export const behindVirtualIps = (
  service: Service,
  tasks: readonly Task[],
  client: Task,
  nodes: readonly Node[] = [],
): readonly Task[] => {
  const { spec, vips } = service;
  if (tasks.length < 2) return tasks;
  const versions = versionsOf(service, tasks);
  const clientKeys = vips.flatMap(({ networkId }) => clientKey(client.attachments, networkId) || []);
  if (spec?.loadBalancing === undefined || clientKeys.length === 0) return versions.flat();
  const prefer = PREFERENCES.get(spec.loadBalancing);
  if (prefer) return versions.flatMap((same) => prefer(same, [client.nodeId], nodes));
  const choose = withCanary(rendezvous(versions[0], keyOf), rendezvous(versions[1], keyOf), canaryShare(service));
  const chosen = clientKeys.flatMap((key) => choose(key) ?? []).map(keyOf);
  return tasks.filter((task) => chosen.includes(keyOf(task)));
};

/** Those to which a published port of a node may lead. Under a policy, a container chooses the backend itself. */
export const behindPort = (
  service: Service,
  tasks: readonly Task[],
  nodeId: string,
  client?: Task,
  nodes: readonly Node[] = [],
): readonly Task[] =>
  versionsOf(service, tasks).flatMap(
    (same) => PREFERENCES.get(service.spec?.loadBalancing)?.(same, [nodeId, client?.nodeId ?? nodeId], nodes) ?? same,
  );

/** Says why probes have not reached all backends. */
export const balancingAdvice = (service: Service | undefined, backends: number): string[] => {
  if (backends < 2) return [];
  if (service?.spec?.loadBalancing === "client-ip")
    return [
      `With load balancing client-ip, each client reaches one of the ${backends} backends. Others may fare differently`,
    ];
  if (service?.spec?.loadBalancing === "local-first")
    return ["With load balancing local-first, a node uses the backends of other nodes only while it has none"];
  if (service?.spec?.loadBalancing === "site-first")
    return ["With load balancing site-first, a node uses the backends of other sites only while its own has none"];
  return [];
};
