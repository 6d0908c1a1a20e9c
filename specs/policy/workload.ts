// Services and standalone containers as network policies see them.
import { type Policy, PolicyMode, type Workload } from "#proto/gen/policy.ts";
import type { Network, Service, Task, TaskSpec } from "#proto/gen/types.ts";
import { STACK_LABEL, specName, stackOfContainer } from "#proto/model/object-names.ts";

/** Finds the network that a spec or an attachment refers to. */
export type NetworkOf = (target: string) => Pick<Network, "spec"> | undefined;

export const workloadIdOf = ({ id, serviceId, runsAs }: Pick<Task, "id" | "serviceId" | "runsAs">): string =>
  serviceId || runsAs || id;

/** On the ingress network, a task reaches only the tasks of its stack. Without a stack, it reaches those of its service. */
export const ingressGroupOf = (task: Task): string => stackOfContainer(task) || workloadIdOf(task);

export const deniesByDefault = (network: Pick<Network, "spec"> | undefined): boolean =>
  network?.spec?.policyDefault === "deny";

/** A mode alone restricts nothing. */
export const restricts = (policy: Policy | undefined): boolean =>
  policy?.allowFrom !== undefined || policy?.allowTo !== undefined;

export const enforcesAllowFrom = (policy: Policy | undefined): boolean =>
  policy?.allowFrom !== undefined && policy.mode !== PolicyMode.POLICY_AUDIT;

const onNetworks = (
  spec: TaskSpec | undefined,
  attached: Iterable<string>,
  networkOf: NetworkOf,
): Pick<Workload, "networks" | "denyingNetworks" | "policy"> => {
  const targets = new Set([...(spec?.networks ?? []).map(({ target }) => target), ...attached]);
  const networks = [...targets].flatMap((target) => networkOf(target) ?? []).filter((one) => !one.spec?.ingress);
  const names = (list: typeof networks): string[] => list.map((one) => specName(one.spec)).sort();
  const denyingNetworks = names(networks.filter(deniesByDefault));
  const own = spec?.policy;
  const policy =
    denyingNetworks.length === 0
      ? own
      : { mode: PolicyMode.POLICY_ENFORCE, ...own, allowFrom: own?.allowFrom ?? { rules: [] } };
  return { networks: names(networks), denyingNetworks, policy: restricts(policy) ? policy : undefined };
};

/**
 * All tasks of a service follow its present spec, also those that an update is about to replace.
 * @param attached the networks of its tasks. They differ from the spec during an update, and after `network connect`
 */
export const workloadOfService = (
  { id, spec }: Pick<Service, "id" | "spec">,
  networkOf: NetworkOf,
  attached: Iterable<string> = [],
): Workload => ({
  id,
  name: specName(spec),
  stack: spec?.annotations?.labels[STACK_LABEL] ?? "",
  labels: { ...spec?.task?.container?.labels, ...spec?.annotations?.labels },
  ...onNetworks(spec?.task, attached, networkOf),
});

export const workloadOfContainer = ({ id, name, stack, spec, attachments }: Task, networkOf: NetworkOf): Workload => {
  const labels = spec?.container?.labels ?? {};
  const attached = attachments.map(({ networkId }) => networkId);
  return {
    id,
    name,
    stack: stackOfContainer({ stack, spec }),
    labels,
    ...onNetworks(spec, attached, networkOf),
  };
};
